package conf

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// It replaces the process's resolver, so it needs a package without parallel tests.
func TestAnUnresponsiveDNSServerDelaysABrokerByASecond(t *testing.T) {
	system := net.DefaultResolver
	defer func() { net.DefaultResolver = system }()
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}}
	file := filepath.Join(t.TempDir(), "broker.conf")
	require.NoError(t, os.WriteFile(file, []byte("brokerIP1=broker.invalid"), 0o600))

	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		f, err := Script{Broker: true, File: file}.Flags(t.Context(), map[string]string{"HOME": t.TempDir()})
		require.NoError(t, err)
		assert.LessOrEqual(t, time.Since(begun), time.Second)
		assert.Equal(t, "broker.invalid", f.RouteHost)
	})
}
