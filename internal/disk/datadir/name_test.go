package datadir

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOnlyWindowsEscapesNames(t *testing.T) {
	for name, onWindows := range map[string]string{"ns%a_b-1": "ns%a_b-1", "a|b|": "a^7Cb^7C", "::1@one": "^3A^3A1@one"} {
		for goos, file := range map[string]string{"windows": onWindows, "linux": name, "darwin": name} {
			assert.Equal(t, file, fileName(goos, name))
			assert.Equal(t, name, nameOf(goos, file))
		}
	}
}
