package size

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestMiBHasOneDecimalForSmallSizes(t *testing.T) {
	for bytes, want := range map[int64]string{0: "0 MiB", 1: "0.1 MiB", 4 << 20: "4 MiB", 54626 << 10: "53.3 MiB", 201<<20 + 1<<19: "201 MiB"} {
		assert.Equal(t, want, MiB(bytes))
	}
}
