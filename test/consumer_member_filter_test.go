package pocketmq_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestEachMemberIsFilteredByItsOwnSubscription(t *testing.T) {
	t.Parallel()
	for name, filters := range map[string][2]pocketmq.Filter{
		"tags":         {pocketmq.Tags("old", "new"), pocketmq.Tags("old")},
		"SQL":          {pocketmq.SQL("TAGS IN ('old', 'new')"), pocketmq.SQL("TAGS = 'old'")},
		"SQL and tags": {pocketmq.SQL("TAGS = 'new'"), pocketmq.Tags("old")},
		"all and SQL":  {{}, pocketmq.SQL("TAGS = 'old'")},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}, OnEvent: events.Add})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				var in rig.Inbox
				for i, name := range []string{"x", "y"} {
					rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", InstanceName: name, Subscriptions: map[string]pocketmq.Filter{"T": filters[i]}, Handler: in.Handler(name)})
					time.Sleep(time.Second)
				}
				require.NotEmpty(t, rig.EventsOf[pocketmq.SubscriptionsDiffer](&events))
				for i := range 60 {
					for id := range 2 {
						_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", id), &pocketmq.Message{Topic: "T", Tag: "new", Body: fmt.Append(nil, i)})
						require.NoError(t, err)
					}
					time.Sleep(time.Second)
				}
				assert.Equal(t, rig.Numbers(60), in.Bodies(), "x gets those of its queue, y none")
			})
		})
	}
}

// Official clients name no filter in their pulls, and keep a long poll open when they
// subscribe again.
func TestPullsWithoutAFilterFollowTheHeartbeatsOfTheirConnection(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1, "U": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		declare := func(conn protocol.BrokerConn, id, topic, sql string, version int64) {
			_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: id, Consumers: []protocol.ConsumerData{{
				Group: "g", Subscriptions: []protocol.Subscription{{Topic: topic, Expression: sql, ExpressionType: "SQL92", Version: version}},
			}}})
			require.NoError(t, err)
		}
		pull := func(conn protocol.BrokerConn, kind string, offset, version int64) (bodies []string, err error) {
			resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
				Group: "g", Topic: "T", Offset: offset, MaxMessages: 32, Suspend: 15 * time.Second, ExpressionType: kind, SubVersion: version,
			})
			if err != nil {
				return nil, err
			}
			for _, rec := range resp.Records {
				bodies = append(bodies, string(message.View(rec).Body()))
			}
			return bodies, nil
		}
		gets := func(conn protocol.BrokerConn, kind string, offset, version int64, want ...string) {
			t.Helper()
			got, err := pull(conn, kind, offset, version)
			assert.NoError(t, err)
			assert.Equal(t, want, got)
		}
		send := func(tag string) {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: tag, Body: []byte(tag)})
			require.NoError(t, err)
		}
		send("a")
		send("b")
		x, y, reconnected := rig.Dial(t, c, "broker-a"), rig.Dial(t, c, "broker-a"), rig.Dial(t, c, "broker-a")
		declare(x, "x", "T", "TAGS = 'a'", 1)
		declare(y, "y", "T", "TAGS = 'b'", 5)
		gets(x, "SQL92", 0, 1, "a")
		gets(y, "SQL92", 0, 5, "b")

		gets(reconnected, "SQL92", 0, 5, "b")
		gets(reconnected, "TAG", 0, 1, "a", "b")
		_, err := pull(reconnected, "SQL92", 0, 1)
		assert.ErrorIs(t, err, &protocol.Error{Code: protocol.SubscriptionNotExist})

		declare(y, "y", "U", "TAGS = 'b'", 6)
		gets(x, "SQL92", 0, 1, "a")

		done := make(chan struct{})
		go func() {
			defer close(done)
			gets(x, "SQL92", 2, 1, "c")
		}()
		synctest.Wait()
		declare(x, "x", "T", "TAGS = 'c'", 2)
		send("c")
		<-done
	})
}
