package replication_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// pairWithLostTail starts a pair whose slave has messages 0 to 99, and whose master is down and
// has lost the last ten with its power.
func pairWithLostTail(t *testing.T, over pocketmq.Transport) *pocketmq.Cluster {
	c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Transport: over})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	rig.SendNumbers(t, p, 0, 90)
	time.Sleep(10100 * time.Millisecond) // just after a flush
	rig.SendNumbers(t, p, 90, 10)
	time.Sleep(10 * time.Millisecond)
	require.NoError(t, c.PowerOff("broker-a", 0))
	return c
}

// refill brings the master back, and has it store messages 100 to 119 at offsets 90 to 109.
func refill(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	require.Len(t, rig.ContentAt(t, c, 0), 90)
	rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 100, 20)
}

func TestAConsumerThatHasReadALostTailGetsItsReplacement(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"clustering": {}, "broadcasting": {Model: pocketmq.Broadcasting}} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c, cfg := pairWithLostTail(t, over), cfg
				var in rig.Inbox
				cfg.Group, cfg.Subscriptions, cfg.From, cfg.Handler = "g", rig.All("T"), pocketmq.FromFirstOffset, in.Handler("c")
				rig.Consumer(t, c, cfg)
				time.Sleep(time.Minute)
				refill(t, c)
				time.Sleep(time.Minute)
				assert.ElementsMatch(t, rig.NumbersInOrder(120), in.Bodies())
			})
		})
	}
}

func TestAPollerThatHasReadALostTailGetsItsReplacement(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := pairWithLostTail(t, over)
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		var got []string
		for m, err := range co.Messages(t.Context()) {
			require.NoError(t, err)
			got = append(got, string(m.Body))
			if len(got) == 100 {
				refill(t, c)
			}
			if string(m.Body) == "119" {
				break
			}
		}
		assert.Equal(t, rig.NumbersInOrder(120), got)
	})
}

func TestAnOffsetCommittedInALostTailSkipsNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := pairWithLostTail(t, pocketmq.InMemory())
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")}
		co := rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		c.Links().Cut("broker-a/0", "broker-a/1")
		refill(t, c)
		time.Sleep(10 * time.Second) // the slave's offsets come to the master before its log does
		c.Links().HealAll()
		time.Sleep(time.Minute)
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		assert.ElementsMatch(t, rig.NumbersInOrder(120), in.Bodies())
	})
}

func TestConsumerThatStartedAfterALostTailGetsItsReplacement(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := pairWithLostTail(t, over)
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")}
		co := rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		require.NoError(t, co.Close())
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Second)
		refill(t, c)
		time.Sleep(time.Minute)
		assert.ElementsMatch(t, rig.NumbersInOrder(120), in.Bodies())
	})
}

func TestAConsumerThatStartsBeyondTheEndOfASlaveGetsWhatReplacesALostTail(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")}
		co, p := rig.Consumer(t, c, cfg), rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 90)
		time.Sleep(10100 * time.Millisecond) // just after a flush
		rig.Links(t, c).Cut("broker-a/0", "broker-a/1")
		rig.SendNumbers(t, p, 90, 10)
		time.Sleep(10 * time.Millisecond)
		require.NoError(t, c.PowerOff("broker-a", 0))
		rig.Links(t, c).HealAll()
		time.Sleep(time.Minute)
		require.NoError(t, co.Close()) // 100 is committed at a slave that has 90
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		refill(t, c)
		time.Sleep(time.Minute)
		assert.ElementsMatch(t, rig.NumbersInOrder(120), in.Bodies())
	})
}

func TestAMemberThatTakesAQueueWhilePausedGetsWhatReplacesALostTail(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := pairWithLostTail(t, over)
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")}
		owner, heir := rig.Consumer(t, c, cfg), rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		if len(owner.Assignment()) == 0 {
			owner, heir = heir, owner
		}
		heir.Pause()
		require.NoError(t, owner.Close())
		time.Sleep(time.Minute)
		refill(t, c)
		time.Sleep(time.Minute)
		heir.Resume()
		time.Sleep(time.Minute)
		assert.Subset(t, in.Bodies(), rig.NumbersInOrder(120))
	})
}

// commitInEpoch commits an offset of queue 0 for group g at a member, and returns what that has then.
func commitInEpoch(t *testing.T, c *pocketmq.Cluster, id, offset, epoch int64) int64 {
	conn := rig.DialMember(t, c, "broker-a", id)
	_, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: "T", MaxMessages: 1, HasExpression: true}) // creates the group
	require.NoError(t, err)
	_, err = conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: offset, Epoch: epoch})
	require.NoError(t, err)
	g, _ := c.Broker("broker-a", id).Group("g")
	return g.Queues[0].Committed
}

func TestCommitIsCappedAtTheEndOfItsEpoch(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := pairWithLostTail(t, over)
		refill(t, c)
		assert.Equal(t, int64(80), commitInEpoch(t, c, 0, 80, 1))
		assert.Equal(t, int64(90), commitInEpoch(t, c, 0, 100, 1))
		assert.Equal(t, int64(100), commitInEpoch(t, c, 0, 100, 2))
	})
}

func TestASlaveBeginsNoEpochBeforeItsLoweredOffsetsAreSaved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 90)
		rig.AwaitCaughtUp(t, c, 1)
		require.NoError(t, c.Kill("broker-a", 0))
		require.Equal(t, int64(100), commitInEpoch(t, c, 1, 100, 1), "by a consumer that has read ten that only the master had")
		time.Sleep(11 * time.Second) // it is saved, and no save is in progress
		slave := c.Broker("broker-a", 1)
		inTheWay := filepath.Join(slave.Dir(), "config", "consumerOffset.json.tmp")
		require.NoError(t, os.MkdirAll(filepath.Join(inTheWay, "full"), 0o755))
		c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Err: errors.New("the log comes first")})
		refill(t, c)
		time.Sleep(time.Minute)
		assert.Equal(t, int64(90), slave.Status().WrittenPosition)

		synctest.Wait()
		require.NoError(t, os.RemoveAll(inTheWay))
		time.Sleep(time.Minute)
		rig.AwaitCaughtUp(t, c, 1)
		g, _ := slave.Group("g")
		assert.Equal(t, int64(90), g.Queues[0].Committed)
	})
}

func TestAnElectedSlaveNamesNoOldOffsetWithItsNewEpoch(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Duo(pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 90)
		rig.AwaitCaughtUp(t, c, 1)
		rig.Links(t, c).Delay("controller/broker-a", "broker-a/1", 100*time.Millisecond) // between its epoch and the start of its role goroutines
		require.NoError(t, c.Kill("broker-a", 0))
		require.Equal(t, int64(100), commitInEpoch(t, c, 1, 100, 1))
		conn := rig.DialMember(t, c, "broker-a", 1)
		var answers []protocol.QueryConsumerOffsetResponse
		for range 200 {
			if got, err := conn.QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T"}); err == nil {
				answers = append(answers, *got)
			}
			time.Sleep(50 * time.Millisecond)
			synctest.Wait()
		}
		assert.Equal(t, []protocol.QueryConsumerOffsetResponse{{Offset: 100, Epoch: 1}, {Offset: 90, Epoch: 2}}, slices.Compact(answers))
	})
}
