//go:build !race

package pocketmq_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// The counts cover client and broker. They are repeatable because virtual time stops all
// periodic work and the test is not parallel. The race detector makes sync.Pool drop items.
func TestAllocationsPerSendAndPull(t *testing.T) {
	for name, tc := range map[string]struct {
		transport  func() pocketmq.Transport
		send, pull float64
	}{
		"memory": {func() pocketmq.Transport { return pocketmq.InMemory() }, 6, 3},
		"frames": {func() pocketmq.Transport { return remoting.NewTransport("127.0.0.1", pipenet.New()) }, 19, 24},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: tc.transport(), Topics: map[string]int{"T": 1}})
				p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
				require.NoError(t, err)
				conn, err := c.Transport().DialBroker(ctx, protocol.Dial{Node: "probe", Addr: c.Broker("broker-a", 0).Addr()})
				require.NoError(t, err)
				defer conn.Close()

				m := &pocketmq.Message{Topic: "T", Body: make([]byte, 128)}
				assert.LessOrEqual(t, testing.AllocsPerRun(2000, func() {
					if _, err := p.Send(ctx, m); err != nil {
						t.Fatal(err)
					}
				}), tc.send, "per send")

				q := &protocol.PullMessageRequest{Group: "g", Topic: "T", Offset: 1960, MaxMessages: 32, HasExpression: true, Expression: "*", OmitOrigin: true}
				assert.LessOrEqual(t, testing.AllocsPerRun(2000, func() {
					if resp, err := conn.PullMessage(ctx, q); err != nil || len(resp.Records) != 32 {
						t.Fatal(resp, err)
					}
				}), tc.pull, "per pull of 32 messages")
			})
		})
	}
}
