package grpcproxy_test

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

// The Go SDK v5.1.4 does not set AutoRenew, although it retries a failed message itself.
func TestLitePushConsumerKeepsItsMessagesWithoutAutoRenew(t *testing.T) {
	beat := func(c *client) {
		c.is(pb.Code_OK, must(c.stub.Heartbeat(c.ctx, &pb.HeartbeatRequest{Group: named("G"), ClientType: pb.ClientType_LITE_PUSH_CONSUMER})))
	}
	declare := func(c *client) { must(c.settings(litePush())) }
	for name, tc := range map[string]struct {
		begin    func(*client)
		strict   bool
		repeated []string
	}{
		"settings":                         {begin: declare},
		"only a heartbeat after a restart": {begin: beat},
		"strict":                           {begin: declare, strict: true, repeated: []string{"a1"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{Strict: tc.strict}, func(c *client) {
				c.setUpLite(pocketmq.LiteGroup{})
				tc.begin(c)
				c.sync(subscribe, "a")
				c.sendLite("a1")
				c.receiveOne(invisible(30 * time.Second))
				var repeated []string
				for end := time.Now().Add(90 * time.Second); time.Now().Before(end); beat(c) {
					repeated = append(repeated, c.receive(waiting(10*time.Second), invisible(time.Hour)).bodies()...)
				}
				assert.Equal(c, tc.repeated, repeated)
			})
		})
	}
}
