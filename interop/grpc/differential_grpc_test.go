package grpc

import (
	"maps"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/internal/testutil/differential/rpc"
)

func TestDifferentialGRPC(t *testing.T) {
	needInstalled(t)
	jvm, match, outcomes := append([]string{"-Xmx1g"}, quickJVM...), regexp.MustCompile(*onlyScenario), make(differential.Outcomes)
	for _, lite := range []bool{false, true} {
		var a *apache
		if lite {
			a = startLiteApache(t, jvm)
			// A cold proxy can miss its 2 s limit for a sync. This scenario leaves no state.
			runScenarios(t, a, func(name string) bool { return name == "lite/sync-bad-names-in-other-actions" })
		} else {
			a = startApache(t, acl.Credentials{}, jvm)
		}
		maps.Copy(outcomes, runScenarios(t, a, func(name string) bool { return match.MatchString(name) && strings.HasPrefix(name, "lite/") == lite }))
		a.broker.kill()
	}
	record(t, differential.GRPC, outcomes)
}

// startLiteApache turns light queues on. Only a proxy in cluster mode delivers lite topics.
func startLiteApache(t *testing.T, jvm []string) *apache {
	a := startApache(t, acl.Credentials{}, jvm, "enableLmq=true", "enableMultiDispatch=true", "mappedFileSizeConsumeQueue=60000", "brokerFastFailureEnable=false")
	a.endpoint = a.startProxy()
	return a
}

func runScenarios(t *testing.T, a *apache, match func(name string) bool) differential.Outcomes {
	conn, err := grpc.NewClient("passthrough:///"+a.endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	require.NoError(t, err)
	defer conn.Close()
	at := netip.MustParseAddrPort(a.endpoint)
	outcomes, err := rpc.Run(t.Context(), rpc.Server{
		Conn: conn, Endpoint: &pb.Endpoints{Scheme: pb.AddressScheme_IPv4, Addresses: []*pb.Address{{Host: at.Addr().String(), Port: int32(at.Port())}}},
		Transport: pocketmq.TCP("127.0.0.1"), Broker: a.brokerAddr, Lag: 500 * time.Millisecond, Concurrency: 48,
	}, match)
	require.NoError(t, err)
	return outcomes
}
