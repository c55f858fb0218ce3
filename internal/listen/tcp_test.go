package listen

import (
	"context"
	"fmt"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// overlappingBind always succeeds, as on macOS and Windows next to a listener on another address.
func overlappingBind(context.Context, string, string) (net.Listener, error) { return nil, nil }

func TestPortThatAcceptsConnectionsIsInUse(t *testing.T) {
	other, err := TCP(t.Context(), "127.0.0.1:0")
	require.NoError(t, err)
	defer other.Close()
	port := other.Addr().(*net.TCPAddr).Port
	for _, goos := range []string{"darwin", "windows"} {
		for _, host := range []string{"127.0.0.1", "0.0.0.0", "[::]", ""} {
			_, err := listenTCP(t.Context(), goos, overlappingBind, fmt.Sprint(host, ":", port))
			assert.ErrorIs(t, err, syscall.EADDRINUSE, "%s on %s", host, goos)
		}
		_, err = listenTCP(t.Context(), goos, overlappingBind, "127.0.0.1:0")
		assert.NoError(t, err)
		_, err = listenTCP(t.Context(), goos, overlappingBind, fmt.Sprint("127.0.0.2:", port))
		assert.NoError(t, err, "another address has its own ports")
	}
	_, err = listenTCP(t.Context(), "linux", overlappingBind, other.Addr().String())
	assert.NoError(t, err, "there the bind decides")

	_, probed := listenTCP(t.Context(), "darwin", overlappingBind, other.Addr().String())
	var op *net.OpError
	require.ErrorAs(t, probed, &op, "the command explains it like a failed bind")
	assert.Equal(t, []string{"listen", other.Addr().String()}, []string{op.Op, op.Addr.String()})
}
