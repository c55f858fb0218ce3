package rpc_test

import (
	"context"
	"flag"
	"log/slog"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/testutil/differential"
	"github.com/pocketmq/pocketmq/internal/testutil/differential/rpc"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
)

var (
	update = flag.Bool("update", false, "rewrite the list of differences and docs/compatibility.md")
	only   = flag.String("scenario", "", "run the scenarios that match this `regexp`, and log their outcomes instead of checking them")
)

func TestMain(m *testing.M) { testenv.Main(m) }

// replay runs the scenarios of lite topics, which were recorded with light queues turned on, or the others.
func replay(t *testing.T, mode differential.Mode, lite bool) differential.Outcomes {
	cfg, match := pocketmq.ClusterConfig{Strict: mode == differential.Strict}, regexp.MustCompile(*only)
	if lite && cfg.Strict {
		cfg.Groups = []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{EnabledKeys: []string{"enableLmq", "enableMultiDispatch"}}}}
	}
	c, listener := mqtest.Run(t, cfg), bufconn.Listen(1<<20)
	_, err := grpcproxy.Start(t.Context(), c, grpcproxy.Config{Listener: listener, Logger: slog.New(slog.DiscardHandler)}) // the scenarios make every mistake
	require.NoError(t, err)
	conn, err := grpc.NewClient("passthrough:///memory", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
	require.NoError(t, err)
	defer conn.Close()
	outcomes, err := rpc.Run(t.Context(), rpc.Server{
		Conn: conn, Endpoint: &pb.Endpoints{Scheme: pb.AddressScheme_IPv4, Addresses: []*pb.Address{{Host: "127.0.0.1", Port: 8081}}},
		Transport: c.Transport(), Broker: c.Broker("broker-a", 0).Addr(), Concurrency: -1,
	}, func(name string) bool { return match.MatchString(name) && strings.HasPrefix(name, "lite/") == lite })
	require.NoError(t, err)
	return outcomes
}

func TestOutcomesAreApachesOrListed(t *testing.T) {
	ours := make(map[differential.Mode]differential.Outcomes)
	for _, mode := range differential.Modes() {
		ours[mode] = make(differential.Outcomes)
		for _, lite := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) { maps.Copy(ours[mode], replay(t, mode, lite)) })
		}
	}
	if *only != "" {
		recorded, err := differential.Recorded(differential.GRPC)
		require.NoError(t, err)
		for _, name := range slices.Sorted(maps.Keys(ours[differential.Default])) {
			for _, mode := range differential.Modes() {
				t.Logf("%s, %s mode (- Apache, + PocketMQ):\n%s", name, mode, differential.Diff(recorded[name], ours[mode][name]))
			}
		}
		return
	}
	if *update {
		require.NoError(t, differential.Update(differential.GRPC, ours))
	}
	if err := differential.Check(differential.GRPC, ours); err != nil {
		t.Error(err)
	}
}
