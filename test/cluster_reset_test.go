package pocketmq_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestClusterResetLeavesNothing(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		ctx := t.Context()
		c := mqtest.Run(t, pocketmq.ClusterConfig{
			Transport: over, NameServers: 2, Topics: map[string]int{"T": 1}, CompactedTopics: map[string]int{"C": 1},
			Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1}, {Name: "b", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}},
		})
		state := func() []string {
			topics, err := c.Admin().Topics(ctx)
			require.NoError(t, err)
			list := slices.Concat(topics, c.NameServerAddrs())
			for b := range c.Brokers() {
				_, known := b.Group("G")
				assert.False(t, known)
				list = append(list, b.Addr(), b.Role().String())
			}
			return list
		}
		initial := state()

		old := mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("now")}, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour},
			&pocketmq.Message{Topic: "T", Body: []byte("level"), DelayLevel: 18}, &pocketmq.Message{Topic: "created", Body: []byte("x")})
		p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		require.NoError(t, err)
		_, err = p.SendInTransaction(ctx, &pocketmq.Message{Topic: "T", Body: []byte("open")}, func(context.Context) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		})
		require.NoError(t, err)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "G", ConsumeDisabled: true}))
		_, err = c.Admin().ResetOffsets(ctx, "G", "T", time.Now().Add(time.Hour))
		require.NoError(t, err)
		require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "added"}))
		require.NoError(t, c.AddNameServer(ctx))
		require.NoError(t, c.Elect(ctx, "b", 1))
		for _, err := range []error{c.Kill("a", 0), c.Pause("b", 1), c.FullDisk("a", 1, true), c.SlowDisk("b", 0, time.Hour), c.KillNameServer(0), c.PauseNameServer(1), c.PauseController("b")} {
			require.NoError(t, err)
		}
		c.Inject(pocketmq.Fault{Drop: true})
		c.Links().Drop("*", "*")
		c.Links().Cut("misspelled", "*")

		began := time.Now()
		require.NoError(t, c.Reset(ctx))
		assert.Less(t, time.Since(began), 100*time.Millisecond)
		assert.Equal(t, initial, state())
		assert.Empty(t, mqtest.Messages(t, c, "T"))
		assert.Empty(t, mqtest.Scheduled(t, c))
		open, err := c.Admin().OpenTransactions(ctx, "T", "")
		assert.Equal(t, []any{0, nil}, []any{len(open), err})
		_, err = c.Admin().MessageByID(ctx, old[0].OffsetMsgID)
		assert.ErrorIs(t, err, pocketmq.ErrNotFound)
		for _, topic := range []string{"T", "T", "created"} {
			_, err = p.Send(ctx, &pocketmq.Message{Topic: topic, Body: []byte("again")})
			require.NoError(t, err)
		}
	})
}

func TestARunningConsumerSkipsNothingAfterAClusterReset(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		for _, g := range []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b", Slaves: 1}, {Name: "c", Slaves: 1, Config: pocketmq.BrokerConfig{Failover: true}}} {
			c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{g}})
			got := make(chan string, 10)
			_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
				Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": {}},
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error { got <- string(msgs[0].Body); return nil },
			})
			require.NoError(t, err)
			for resets, body := range []string{"first", "second", "third"} {
				for range resets {
					require.NoError(t, c.Reset(t.Context()))
				}
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte(body)})
				mqtest.WaitConsumed(mqtest.WithTimeout(t, 5*time.Second), c, "G")
				require.Len(t, got, 1, "%s in %s", body, g.Name)
				assert.Equal(t, body, <-got)
			}
			require.NoError(t, c.Close())
		}
	})
}

func TestClusterResetKeepsADataDirectory(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir()})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("kept")})
		assert.ErrorIs(t, c.Reset(t.Context()), pocketmq.ErrNotSupported)
		assert.Len(t, mqtest.Messages(t, c, "T"), 1)
		require.NoError(t, c.Close())
		assert.ErrorIs(t, c.Reset(t.Context()), pocketmq.ErrClosed)
	})
}

func TestAConsumerFromBeforeAResetIsReportedWhenItSharesItsGroup(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 2}, Groups: groups("a", "b")})
		start := func(group, name string) *pocketmq.Consumer {
			cfg := pocketmq.ConsumerConfig{Group: group, InstanceName: name, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler(name)}
			if group == "broadcast" {
				cfg.Model = pocketmq.Broadcasting
			}
			return rig.Consumer(t, c, cfg)
		}
		leftover, restarted := start("G", "leftover"), start("restarted", "one")
		start("listeners", "one")
		start("listeners", "two")
		start("broadcast", "one")
		for range 2 { // the consumers need not register in between
			require.NoError(t, c.Reset(t.Context()))
		}
		time.Sleep(time.Minute)
		require.NoError(t, restarted.Close())
		start("restarted", "one")
		start("restarted", "two")
		start("broadcast", "two")
		assert.Empty(t, c.Warnings())

		newer := start("G", "newer")
		require.Len(t, c.Warnings(), 1)
		assert.Contains(t, c.Warnings()[0], "group G: a consumer from before the reset")
		assert.Contains(t, c.Warnings()[0], leftover.ClientID())
		assert.NotContains(t, c.Warnings()[0], newer.ClientID())
	})
}
