package replication_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// crashBehindCheckpoint kills members of broker-a and removes their checkpoints. They
// restart with confirmed records that are not dispatched, like any broker whose
// checkpoint is older than its log.
func crashBehindCheckpoint(t *testing.T, c *pocketmq.Cluster, ids ...int64) {
	t.Helper()
	for _, id := range ids {
		dir := c.Broker("broker-a", id).Dir()
		require.NoError(t, c.Kill("broker-a", id))
		require.NoError(t, os.Remove(filepath.Join(dir, "checkpoint")))
	}
}

// committedAtMember returns the offset of group g in queue 0 of T.
func committedAtMember(t *testing.T, c *pocketmq.Cluster, id int64) int64 {
	t.Helper()
	resp, err := rig.DialMember(t, c, "broker-a", id).QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T", CommittedOnly: true})
	require.NoError(t, err)
	return resp.Offset
}

func TestFailoverCrashKeepsStoredProgress(t *testing.T) {
	t.Parallel()
	for name, recreate := range map[string]bool{"plain": false, "recreated topic": true} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				ctx, q := t.Context(), rig.Queue("T", "broker-a", 0)
				cfg := pocketmq.ClusterConfig{Groups: rig.Trio(), Dir: t.TempDir()}
				c := rig.Run(t, cfg)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				topic := pocketmq.TopicConfig{Name: "T", ReadQueues: 3}
				require.NoError(t, c.Admin().CreateTopic(ctx, topic))
				if recreate {
					rig.SendNumbers(t, p, 0, 3)
					require.NoError(t, c.Admin().DeleteTopic(ctx, "T"))
					require.NoError(t, c.Admin().CreateTopic(ctx, topic))
				}
				rig.SendNumbers(t, p, 0, 19)
				_, err := p.SendTo(ctx, q, &pocketmq.Message{Topic: "T", Body: []byte("19"), DelayLevel: 1})
				require.NoError(t, err)
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("c")})
				time.Sleep(time.Minute)
				require.NoError(t, co.Close())
				require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "reset"}))
				require.NoError(t, c.Admin().SetOffset(ctx, "reset", q, 7))
				time.Sleep(time.Minute)
				crashBehindCheckpoint(t, c, 0, 1, 2)
				require.NoError(t, c.Close())

				c = rig.Run(t, cfg)
				time.Sleep(time.Minute)
				for id := range int64(3) {
					assert.EqualValues(t, 20, committedAtMember(t, c, id), "member %d", id)
				}
				reset, err := c.Admin().Offsets(ctx, "reset", "T")
				require.NoError(t, err)
				assert.EqualValues(t, 7, reset[q])
				assert.Equal(t, rig.NumbersInOrder(20), rig.ContentAt(t, c, rig.MasterOf(c)), "the delayed message is delivered once")
				stats, err := c.Admin().TopicStats(ctx, "T")
				require.NoError(t, err)
				assert.Len(t, stats, 3)
			})
		})
	}
}

func TestTruncationAfterACrashKeepsStoredOffsets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 20)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Admin().SetOffset(t.Context(), "g", rig.Queue("T", "broker-a", 0), 20))
		time.Sleep(time.Minute)
		end := c.Broker("broker-a", 0).Status().WrittenPosition
		require.NoError(t, c.Pause("broker-a", 1))
		require.NoError(t, c.Pause("broker-a", 2))
		require.NoError(t, p.SendOneway(t.Context(), rig.Text("T", "only at the old master")))
		time.Sleep(time.Millisecond)
		require.Equal(t, end+1, c.Broker("broker-a", 0).Status().WrittenPosition)
		crashBehindCheckpoint(t, c, 0)
		require.NoError(t, c.Kill("broker-a", 1))
		require.NoError(t, c.Kill("broker-a", 2))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 2))
		rig.AwaitInSync(t, c, 1)

		c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Delay: time.Hour}) // a copy would hide the loss
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.AwaitInSync(t, c, 2)
		require.Equal(t, end, c.Broker("broker-a", 0).Status().WrittenPosition)
		assert.EqualValues(t, 20, committedAtMember(t, c, 0))
	})
}

// A slave can dispatch a record, and take a commit for it, before its master has.
func TestMasterKeepsASlavesOffsetOfUndispatchedRecords(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 5)
		require.NoError(t, c.Pause("broker-a", 2))
		require.NoError(t, p.SendOneway(t.Context(), rig.Text("T", "5")))
		time.Sleep(time.Millisecond)
		require.EqualValues(t, 5, c.Broker("broker-a", 0).Status().DispatchedPosition)
		own := []protocol.OwnOffset{{GroupOffset: groupOffset("g", "T", 0, 6)}}
		_, err := rig.Dial(t, c, "broker-a").GetAllConsumerOffset(t.Context(), &protocol.GetAllConsumerOffsetRequest{Own: own})
		require.NoError(t, err)
		assert.EqualValues(t, 6, committedAtMember(t, c, 0))
		require.NoError(t, c.Resume("broker-a", 2))
	})
}

func TestSlaveServesConfirmedMessagesAfterACrash(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 20)
		time.Sleep(time.Minute)
		crashBehindCheckpoint(t, c, 1)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Second)
		assert.Equal(t, rig.NumbersInOrder(20), rig.ContentAt(t, c, 1))
	})
}

func TestACrashRightAfterATopicIsRecreatedKeepsIt(t *testing.T) {
	t.Run("with failover", func(t *testing.T) { crashAfterRecreating(t, rig.Trio()[0]) })
	t.Run("lone broker, then failover", func(t *testing.T) { crashAfterRecreating(t, pocketmq.BrokerGroup{Name: "broker-a"}) })
	t.Run("slaves, then failover", func(t *testing.T) { crashAfterRecreating(t, pocketmq.BrokerGroup{Name: "broker-a", Slaves: 2}) })
}

// crashAfterRecreating crashes a group and starts it again with failover.
func crashAfterRecreating(t *testing.T, before pocketmq.BrokerGroup) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		cfg := pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{before}, Dir: t.TempDir(), Timings: pocketmq.Timings{OffsetPersist: time.Hour}}
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		topic := pocketmq.TopicConfig{Name: "T", ReadQueues: 3}
		require.NoError(t, c.Admin().CreateTopic(ctx, topic))
		rig.SendNumbers(t, p, 0, 3)
		require.NoError(t, c.Admin().DeleteTopic(ctx, "T"))
		require.NoError(t, c.Admin().CreateTopic(ctx, topic))
		rig.SendNumbers(t, p, 0, 10)
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, c.Admin().SetOffset(ctx, "g", rig.Queue("T", "broker-a", 0), 7))
		time.Sleep(time.Minute) // the slaves sync, but the periodic save does not run
		crashBehindCheckpoint(t, c, []int64{0, 1, 2}[:1+before.Slaves]...)
		require.NoError(t, c.Close())

		cfg.Groups = rig.Trio()
		c = rig.Run(t, cfg)
		time.Sleep(time.Minute)
		stats, err := c.Admin().TopicStats(ctx, "T")
		require.NoError(t, err)
		assert.Len(t, stats, 3)
		for id := range int64(3) {
			assert.EqualValues(t, 7, committedAtMember(t, c, id), "member %d", id)
		}
	})
}
