package grpc

import (
	"net/netip"
	"regexp"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/differential"
	"github.com/pocketmq/pocketmq/internal/differential/rpc"
)

func TestDifferentialGRPC(t *testing.T) {
	needInstalled(t)
	a := startApache(t, acl.Credentials{}, append([]string{"-Xmx1g"}, quickJVM...))
	conn, err := grpc.NewClient("passthrough:///"+a.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	require.NoError(t, err)
	defer conn.Close()
	at := netip.MustParseAddrPort(a.endpoint)
	outcomes, err := rpc.Run(t.Context(), rpc.Server{
		Conn: conn, Endpoint: &pb.Endpoints{Scheme: pb.AddressScheme_IPv4, Addresses: []*pb.Address{{Host: at.Addr().String(), Port: int32(at.Port())}}},
		Transport: pocketmq.TCP("127.0.0.1"), Broker: a.brokerAddr, Lag: 500 * time.Millisecond, Concurrency: 48,
	}, regexp.MustCompile(*onlyScenario))
	require.NoError(t, err)
	record(t, differential.GRPC, outcomes)
}
