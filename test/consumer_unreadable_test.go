package pocketmq_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// withLargeBody starts a cluster whose queue holds "0", 64 KiB compressed, and "1".
func withLargeBody(t *testing.T, events *rig.EventLog) *pocketmq.Cluster {
	c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, OnEvent: events.Add})
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for _, body := range [][]byte{[]byte("0"), make([]byte, 64<<10), []byte("1")} {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})
		require.NoError(t, err)
	}
	return c
}

func TestUndecodableMessageIsADeadLetterBeforeTheCommit(t *testing.T) {
	t.Parallel()
	for kind, start := range rig.ReaderKinds {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				var in rig.Inbox
				c := withLargeBody(t, &events)
				committed := func() int64 {
					resp, err := rig.Dial(t, c, "broker-a").QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T"})
					require.NoError(t, err)
					return resp.Offset
				}
				back := c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: errFails})
				send := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: errFails})
				start(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, InflateLimit: 1 << 10}, &in)
				time.Sleep(20 * time.Second)
				if kind == "broadcasting" {
					assert.Equal(t, rig.Numbers(2), in.Bodies())
					assert.Equal(t, []string{"1 false"}, rig.UnreadableAt(t, &events))
					return
				}
				assert.LessOrEqual(t, committed(), int64(1), "no broker has the dead letter yet")
				assert.Empty(t, rig.UnreadableAt(t, &events))

				back.Remove()
				send.Remove()
				time.Sleep(time.Minute)
				assert.Equal(t, rig.Numbers(2), in.Bodies())
				assert.Equal(t, []string{"1 true"}, rig.UnreadableAt(t, &events))
				assert.Equal(t, int64(3), committed())
				dead := rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0))
				require.Len(t, dead, 1)
				assert.Len(t, dead[0].Body, 64<<10)
			})
		})
	}
}

func TestUndecodableDeadLetterIsNotStoredAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := withLargeBody(t, &events)
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T", "%DLQ%g"), InflateLimit: 1 << 10, Handler: new(rig.Inbox).Handler("")})
		time.Sleep(time.Minute)
		assert.Len(t, rig.QueueContent(t, c, rig.Queue("%DLQ%g", "broker-a", 0)), 1)
		assert.Equal(t, int64(2), co.Status().Undecodable)
	})
}

func TestPullNamesAnUndecodableMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := withLargeBody(t, new(rig.EventLog))
		n, unreadable := rig.PullAround(t, c, 1<<10)
		assert.Equal(t, []any{2, []int64{1}}, []any{n, unreadable})
		n, unreadable = rig.PullAround(t, c, 64<<10)
		assert.Equal(t, []any{3, []int64(nil)}, []any{n, unreadable})
	})
}

func TestCorruptRecordIsReportedAndSkipped(t *testing.T) {
	t.Parallel()
	filters := map[string]pocketmq.Filter{"concurrent": pocketmq.Tags("x"), "orderly": pocketmq.SQL("TAGS = 'x'")}
	for kind, start := range rig.ReaderKinds {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				var in rig.Inbox
				c := rig.WithCorruptRecords(t, &events, pocketmq.BrokerGroup{}, map[int64][]int{0: {10, 11}})
				start(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": filters[kind]}, From: pocketmq.FromFirstOffset}, &in)
				time.Sleep(time.Second)
				assert.Equal(t, slices.Delete(rig.NumberedBodies(0, 100), 10, 12), in.Bodies())
				assert.Equal(t, []string{"10 false", "11 false"}, rig.UnreadableAt(t, &events))
				n, unreadable := rig.PullAround(t, c, 0)
				assert.Equal(t, []any{98, []int64{10, 11}}, []any{n, unreadable})
			})
		})
	}
}

func TestCorruptRecordIsReadFromAnotherReplica(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		group   pocketmq.BrokerGroup
		corrupt map[int64][]int // -1 is the elected master
	}{
		"failover":      {pocketmq.BrokerGroup{Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}, map[int64][]int{-1: {10, 50}}},
		"other records": {pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11}, 1: {10, 12}, 2: {11, 12}}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				var in rig.Inbox
				cluster := rig.WithCorruptRecords(t, &events, c.group, c.corrupt)
				rig.ReaderKinds["orderly"](t, cluster, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T")}, &in)
				time.Sleep(time.Second)
				assert.Equal(t, rig.NumberedBodies(0, 100), in.Bodies())
				assert.Empty(t, rig.UnreadableAt(t, &events))
				assert.NotEmpty(t, rig.EventsOf[pocketmq.DamageFound](&events))
				n, unreadable := rig.PullAround(t, cluster, 0)
				assert.Equal(t, []any{100, []int64(nil)}, []any{n, unreadable})
			})
		})
	}
}

func TestSearchReadsCorruptRecordsFromASlaveOrSkipsThem(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		a := rig.WithCorruptRecords(t, new(rig.EventLog), pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10, 11}, 1: {11}}).Admin()
		for _, tags := range []string{"", "x"} {
			found, err := a.Search(t.Context(), "T", pocketmq.Query{Tags: tags, OldestFirst: true, Max: -1})
			assert.ErrorIs(t, err, pocketmq.ErrUnreadable)
			var got []string
			for _, m := range found {
				got = append(got, string(m.Body))
			}
			assert.Equal(t, slices.Delete(rig.NumberedBodies(0, 100), 11, 12), got)
		}
		m, err := a.MessageAt(t.Context(), rig.Queue("T", "broker-a", 0), 10)
		require.NoError(t, err)
		assert.Equal(t, rig.NumberedBodies(10, 1)[0], string(m.Body))
		_, err = a.MessageAt(t.Context(), rig.Queue("T", "broker-a", 0), 11)
		assert.ErrorIs(t, err, pocketmq.ErrUnreadable)
	})
}

func TestCorruptRecordWaitsForAReplicaThatIsDown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		var in rig.Inbox
		c := rig.WithCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10}})
		require.NoError(t, c.Kill("broker-a", 1))
		rig.ReaderKinds["concurrent"](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T")}, &in)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, rig.NumberedBodies(0, 10), in.Bodies())
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Second)
		assert.Equal(t, rig.NumberedBodies(0, 100), in.Bodies())
		assert.Empty(t, rig.UnreadableAt(t, &events))
	})
}

func TestRecordThatIsCorruptOnEveryReplicaIsSkippedAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		var in rig.Inbox
		c := rig.WithCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10}, 1: {10}})
		rig.ReaderKinds["concurrent"](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T")}, &in)
		time.Sleep(time.Second)
		assert.Equal(t, slices.Delete(rig.NumberedBodies(0, 100), 10, 11), in.Bodies())
		assert.Equal(t, []string{"10 false"}, rig.UnreadableAt(t, &events))
	})
}
