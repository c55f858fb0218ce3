package grpctest

import (
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// Endpoint starts a gRPC endpoint for c on a free port of 127.0.0.1 and returns its address.
// It is closed with c. If it does not start, Endpoint fails the test immediately. The SDKs use
// sockets, so the test must run in real time. For other settings, call grpcproxy.Start.
func Endpoint(t testing.TB, c *pocketmq.Cluster) string {
	t.Helper()
	s, err := grpcproxy.Start(t.Context(), c, grpcproxy.Config{})
	if err != nil {
		t.Fatalf("grpctest: %v", err)
	}
	return s.Addr()
}
