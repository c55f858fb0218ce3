package replication

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A machine whose boot ID cannot be read takes every process crash for a power failure.
func TestTheBootIDIsStableAndHasTheSystemsForm(t *testing.T) {
	const uuid = `^(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`
	form, known := map[string]string{"linux": uuid, "darwin": uuid, "windows": `^\d+$`}[runtime.GOOS]
	assert.NotEmpty(t, bootID)
	if id := machineBootID(); known && (id != "" || runtime.GOOS != "linux") { // a container may hide /proc
		assert.Regexp(t, form, id)
		assert.Equal(t, id, bootID)
	}
}
