package pocketmq_test

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func movingCluster(t *testing.T, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	group.Name = "broker-a"
	group.Config.CommitLogFileSize = 16 << 10
	group.Config.RetentionBytes = 64 << 10
	return pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: []pocketmq.BrokerGroup{group}, Topics: map[string]int{"T": 1, "noise": 1}}
}

// moveWaiting sends other messages until all present files are deleted.
func moveWaiting(t *testing.T, c *pocketmq.Cluster) {
	end := c.Master("broker-a").Status().WrittenPosition
	for i := 0; c.Master("broker-a").Status().MinPosition <= end; i++ {
		require.Less(t, i, 10, "the files are not deleted")
		for range 100 {
			body := make([]byte, 2<<10)
			rand.Read(body)
			mqtest.Publish(t, c, &pocketmq.Message{Topic: "noise", Body: body})
		}
		time.Sleep(20 * time.Second)
	}
}

func TestAMovedWaitingMessageKeepsItsID(t *testing.T) {
	t.Parallel()
	for layout, group := range map[string]pocketmq.BrokerGroup{"alone": {}, "failover": {Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}} {
		t.Run(layout, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := movingCluster(t, group)
				cfg.Timings.TransactionImmunity = time.Hour
				c := rig.Run(t, cfg)
				ctx := t.Context()
				p := rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: commitAlways})
				level, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("level"), DelayLevel: 17})
				require.NoError(t, err)
				timer, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour})
				require.NoError(t, err)
				undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
				open, err := p.SendInTransaction(ctx, rig.Text("T", "transaction"), undecided)
				require.NoError(t, err)
				lookUp := func() (found []*pocketmq.MessageExt) {
					for _, id := range []string{level.OffsetMsgID, timer.OffsetMsgID, open.OffsetMsgID} {
						m, err := c.Admin().MessageByID(ctx, id)
						require.NoError(t, err)
						found = append(found, m)
					}
					found[0].StoreTime = time.Time{} // a timer has that of its latest move
					found[1].StoreTime = time.Time{}
					return found
				}
				time.Sleep(time.Second) // the slaves confirm them
				before := lookUp()
				for range 2 {
					moveWaiting(t, c)
					assert.Equal(t, before, lookUp())
					if group.Slaves > 0 {
						require.NoError(t, c.Elect(ctx, "broker-a", (c.Master("broker-a").ID()+1)%3))
						time.Sleep(time.Minute)
					}
				}
			})
		})
	}
}

func TestAMovedMessageWaitsNoLongerThanItsLevelsNewDelay(t *testing.T) {
	t.Parallel()
	for name, moves := range map[string]int{"moved once": 1, "moved twice": 2} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := movingCluster(t, pocketmq.BrokerGroup{})
				cfg.Timings.DelayLevels = []time.Duration{time.Hour, time.Hour, time.Hour, time.Hour}
				c := rig.Run(t, cfg)
				failing := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error {
					return errors.New("failed")
				}})
				mqtest.Publish(t, c, rig.Text("T", "retry"))
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("first"), DelayLevel: 1})
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("unchanged level"), DelayLevel: 4})
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour})
				time.Sleep(time.Minute)
				require.NoError(t, failing.Close())
				for range moves {
					moveWaiting(t, c)
				}
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("second"), DelayLevel: 1})
				rig.Stop(t, c)

				cfg.Timings.DelayLevels = []time.Duration{10 * time.Second, time.Hour, 20 * time.Second, time.Hour}
				c = rig.Run(t, cfg)
				started := time.Now()
				var in rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Concurrency: 1, Handler: in.Handler("")})
				time.Sleep(time.Minute)
				var got []string
				for _, a := range in.Arrivals() {
					got = append(got, string(a.Msg.Body)+" "+a.At.Sub(started).Round(time.Second).String())
				}
				for _, a := range in.Arrivals() {
					assert.Empty(t, a.Msg.Property(message.PropTimerOutMs), "%s", a.Msg.Body)
				}
				assert.Equal(t, []string{"first 10s", "second 10s", "retry 20s"}, got)
			})
		})
	}
}
