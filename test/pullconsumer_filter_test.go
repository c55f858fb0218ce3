package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestOffsetsPassMessagesWithACollidingTag(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for n := range 111 {
			m := withN(n)
			m.Tag = "BB"
			if n == 100 {
				m.Tag = "Aa" // the same hash
			}
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
		}
		for group, f := range map[string]pocketmq.Filter{"tags": pocketmq.Tags("Aa"), "sql": pocketmq.SQL("TAGS = 'Aa'")} {
			var in rig.Inbox
			subs := map[string]pocketmq.Filter{"T": f}
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "push-" + group, Subscriptions: subs, Handler: in.Handler("push")})
			ctx, cancel := context.WithTimeout(t.Context(), 11*time.Second)
			for m, err := range puller(t, c, pocketmq.PullConsumerConfig{Group: "poll-" + group, Subscriptions: subs}).Messages(ctx) {
				if err == nil {
					in.Put("poll", []*pocketmq.MessageExt{m})
				}
			}
			cancel()
			assert.Equal(t, []string{"100", "100"}, in.Bodies(), group)
			for _, name := range []string{"push-" + group, "poll-" + group} {
				offset, err := puller(t, c, pocketmq.PullConsumerConfig{Group: name}).Committed(t.Context(), rig.Queue("T", "broker-a", 0))
				require.NoError(t, err)
				assert.EqualValues(t, 111, offset, name)
			}
		}
	})
}

func TestPollCommitsFilteredMessagesOnlyAfterEarlierOnes(t *testing.T) {
	t.Parallel()
	for _, manual := range []bool{false, true} {
		t.Run(fmt.Sprint("manual ", manual), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				co := puller(t, c, pocketmq.PullConsumerConfig{Group: "g", Subscriptions: bySQL("n = 15"), ManualCommit: manual})
				expect := func(want int64, why string) {
					t.Helper()
					time.Sleep(time.Minute)
					got, err := co.Committed(t.Context(), rig.Queue("T", "broker-a", 0))
					require.NoError(t, err)
					if manual {
						assert.LessOrEqual(t, got, int64(0), why)
					} else {
						assert.Equal(t, want, got, why)
					}
				}
				sendWithN(t, p, 0, 10)
				expect(10, "nothing matches")
				sendWithN(t, p, 10, 20)
				expect(15, "the match is not returned")
				_, err := co.Poll(t.Context())
				require.NoError(t, err)
				sendWithN(t, p, 20, 30)
				expect(15, "the match is not finished")
				require.NoError(t, co.Commit(t.Context()))
				got, err := co.Committed(t.Context(), rig.Queue("T", "broker-a", 0))
				require.NoError(t, err)
				assert.EqualValues(t, 30, got)
			})
		})
	}
}
