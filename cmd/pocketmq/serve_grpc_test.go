package main

import (
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

func queryRoute(t *testing.T, addr, topic string) pb.Code {
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy())
	require.NoError(t, err)
	defer conn.Close()
	resp, err := pb.NewMessagingServiceClient(conn).QueryRoute(metadata.AppendToOutgoingContext(t.Context(), "x-mq-client-id", "c"),
		&pb.QueryRouteRequest{Topic: &pb.Resource{Name: topic}, Endpoints: &pb.Endpoints{Addresses: []*pb.Address{{Host: "127.0.0.1"}}}})
	require.NoError(t, err)
	return resp.Status.Code
}

func TestServeGRPC(t *testing.T) {
	inDir(t, map[string]string{"conf": "listenPort=0\n#---\nlistenPort=0\nbrokerName=b\npocketmq.minFreeBytes=0"})
	for _, mode := range []struct {
		args []string
		want pb.Code
	}{
		{[]string{"serve", "-namesrv", "127.0.0.1:0", "-group", "a", "-grpc", "127.0.0.1:0", "-http", "127.0.0.1:0"}, pb.Code_OK},
		{[]string{"serve", "-namesrv", "127.0.0.1:0", "-group", "a", "-grpc", "127.0.0.1:0", "-grpc-strict"}, pb.Code_TOPIC_NOT_FOUND},
		{[]string{"serve", "-c", "conf", "-grpc", "127.0.0.1:0"}, pb.Code_OK}, // without a Cluster
	} {
		s := runUntilReady(t, nil, mode.args...)
		require.Equal(t, "grpc "+s.addr(2), s.ready[2])
		assert.Equal(t, mode.want, queryRoute(t, s.addr(2), "T"), mode.args)
		taken := call(t, "", "serve", "-namesrv", "127.0.0.1:0", "-group", "a", "-grpc", s.addr(2))
		assert.Contains(t, taken.err, "-grpc "+s.addr(2))
		s.stop()
	}
	assert.Contains(t, call(t, "", "serve", "-grpc-strict").err, "-grpc-strict requires -grpc")
	assert.Contains(t, call(t, "", "serve", "-grpc-jump-hash").err, "-grpc-jump-hash requires -grpc")
}

func TestCommandsSetWhatGRPCClientsUse(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		attributes := func() map[string]string {
			return decoded[operate.TopicView](o, "topic describe T").Brokers[0].Attributes
		}
		o.ok("topic create T --type FIFO")
		o.ok("topic update T --queues 9")
		assert.Equal(o, map[string]string{"message.type": "FIFO"}, attributes())
		o.ok("topic update T --type mixed")
		assert.Equal(o, map[string]string{"message.type": "MIXED"}, attributes())
		o.fails("topic update T --type heavy", command.ExitUsage, "normal")

		o.ok("group create G --fifo")
		for given, shown := range map[string]string{"1s,1m": "1s,1m0s", "exponential": "exponential:5s,2h0m0s,2", "exponential:1s,9s,3": "exponential:1s,9s,3", "default": ""} {
			o.ok("group update G --retry-policy " + given)
			o.ok("group update G --max-reconsume 3")
			assert.Equal(o, []operate.GroupView{
				{GroupSettingsView: operate.GroupSettingsView{Group: "G", Consume: true, Broadcast: true, MaxReconsume: 3, RetryQueues: 1}, FIFO: true, RetryPolicy: shown},
			}, decoded[[]operate.GroupView](o, "group list"))
		}
		assert.Contains(o, o.ok("group list"), "FIFO")
		for _, bad := range []string{"soon", "0s", "exponential:1s", "exponential:1s,2s,x"} {
			o.fails("group update G --retry-policy "+bad, command.ExitUsage, "want delays")
		}
	})
}
