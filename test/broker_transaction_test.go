package pocketmq_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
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

// checkedProducer starts a producer of the group "shop" and counts its checks.
func checkedProducer(t *testing.T, c *pocketmq.Cluster, state pocketmq.TransactionState) *atomic.Int64 {
	checks := new(atomic.Int64)
	rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		checks.Add(1)
		return state, nil
	}})
	return checks
}

func TestFirstDecisionOfATransactionIsFinal(t *testing.T) {
	const commit, rollback = protocol.TransactionCommit, protocol.TransactionRollback
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Trio()})
		yes, no := rig.PrepareRaw(t, c, "T", "yes", message.PropUniqKey, "same"), rig.PrepareRaw(t, c, "T", "no", message.PropUniqKey, "same")
		assert.Equal(t, []int64{0, 1}, []int64{yes.TableIndex, no.TableIndex})
		require.NoError(t, rig.EndRaw(t, c, yes, protocol.TransactionUnknown))
		assert.Empty(t, rig.ContentAt(t, c, 0))
		for id := range int64(3) {
			require.NoError(t, c.Elect(t.Context(), "broker-a", id))
			_, err := c.WaitInSync(t.Context(), "broker-a")
			require.NoError(t, err)
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() { assert.NoError(t, rig.EndRaw(t, c, yes, commit)) })
				wg.Go(func() { assert.NoError(t, rig.EndRaw(t, c, no, rollback)) })
			}
			wg.Wait()
			assert.ErrorIs(t, rig.EndRaw(t, c, yes, rollback), pocketmq.ErrIllegalOperation)
			assert.ErrorIs(t, rig.EndRaw(t, c, no, commit), pocketmq.ErrIllegalOperation)
			assert.Equal(t, []string{"yes"}, rig.ContentAt(t, c, id))
			assert.Equal(t, 2+id, rig.PrepareRaw(t, c, "T", "open").TableIndex)
		}
	})
}

func TestForeignEndTransactionChangesNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		lost := rig.PrepareRaw(t, c, "T", "lost")
		require.NoError(t, c.PowerOff("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		open := rig.PrepareRaw(t, c, "T", "open")
		require.Equal(t, lost.Position, open.Position)
		sendPlain(t, c, rig.Text("filler", "plain"))
		sendPlain(t, c, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour})
		refused := func(remark string, change func(*protocol.EndTransactionRequest)) {
			q := open
			change(&q)
			assert.ErrorContains(t, rig.EndRaw(t, c, q, protocol.TransactionCommit), remark)
		}
		refused("The producer group wrong", func(q *protocol.EndTransactionRequest) { q.ProducerGroup = "other" })
		refused("state table offset wrong", func(q *protocol.EndTransactionRequest) { q.TableIndex++ })
		refused("The commit log offset wrong", func(q *protocol.EndTransactionRequest) { *q = lost })
		for _, delta := range []int64{-100, 1, 2, 100} {
			refused("Find prepared transaction message failed", func(q *protocol.EndTransactionRequest) { q.Position += delta })
		}
		assert.Empty(t, rig.ContentAt(t, c, 0))
		assert.Equal(t, 1, c.Master("broker-a").Status().OpenTransactions)
	})
}

func TestUnresolvedTransactionIsDiscardedAndCanBeResumed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, OnEvent: events.Add})
		q := rig.PrepareRaw(t, c, "T", "x")
		time.Sleep(20*time.Minute + time.Second) // scans without a producer do not count
		a, b := checkedProducer(t, c, pocketmq.TransactionUnknown), checkedProducer(t, c, pocketmq.TransactionUnknown)
		time.Sleep(15 * time.Minute)
		open, err := protocol.Call(t.Context(), rig.MasterConn(t, c), &protocol.ListTransactionsRequest{})
		require.NoError(t, err)
		require.Len(t, open.Transactions, 1)
		assert.Equal(t, 15, open.Transactions[0].Checks)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, int64(15), a.Load()+b.Load())
		discarded := rig.EventsOf[pocketmq.TransactionDiscarded](&events)
		require.Len(t, discarded, 1)
		assert.Equal(t, pocketmq.TransactionDiscarded{EventBase: discarded[0].EventBase, Topic: "T", ProducerGroup: "shop", TransactionID: q.MsgID, Reason: "checks"}, discarded[0])
		require.ErrorIs(t, rig.EndRaw(t, c, q, protocol.TransactionCommit), pocketmq.ErrIllegalOperation)

		m, err := c.Admin().MessageByUniqueKey(t.Context(), message.DiscardedTransactionTopic, q.MsgID)
		require.NoError(t, err)
		_, err = protocol.Call(t.Context(), rig.MasterConn(t, c), &protocol.ResumeCheckHalfMessageRequest{MsgID: m.OffsetMsgID})
		require.NoError(t, err)
		q.TableIndex, q.Position = 1, c.Master("broker-a").Status().PinnedPosition
		require.NoError(t, rig.EndRaw(t, c, q, protocol.TransactionCommit))
		assert.Equal(t, []string{"x"}, rig.ContentAt(t, c, 0))
	})
}

func TestTransactionOfAnAbsentGroupIsDiscardedForAgeButNotForSpace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1}, OnEvent: events.Add, Groups: rig.Pair(0, pocketmq.BrokerConfig{
			CommitLogFileSize: 4 << 10, MinFreeBytes: 1 << 20, FreeBytes: func(string) (int64, error) { return 4<<20 - 100, nil },
		})}
		c := rig.Run(t, cfg)
		rig.PrepareRaw(t, c, "T", "x")
		rig.FillLog(t, c)
		time.Sleep(20 * time.Minute)
		require.Empty(t, rig.EventsOf[pocketmq.TransactionDiscarded](&events))
		rig.Stop(t, c)
		time.Sleep(72 * time.Hour)
		c = rig.Run(t, cfg)
		time.Sleep(16*time.Minute + time.Second)
		discarded := rig.EventsOf[pocketmq.TransactionDiscarded](&events)
		require.Len(t, discarded, 1)
		assert.Equal(t, "age", discarded[0].Reason)
		assert.Equal(t, []string{"x"}, rig.BodiesOf(rig.QueueContent(t, c, rig.Queue(message.DiscardedTransactionTopic, "broker-a", 0))))
	})
}

func TestAMessageMayShortenItsImmunity(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Timings: pocketmq.Timings{TransactionScan: time.Second}})
		checkedProducer(t, c, pocketmq.TransactionCommit)
		rig.PrepareRaw(t, c, "T", "short", message.PropCheckImmunityTime, "5")
		rig.PrepareRaw(t, c, "T", "unset", message.PropCheckImmunityTime, "-1")
		time.Sleep(4 * time.Second)
		assert.Empty(t, rig.ContentAt(t, c, 0))
		time.Sleep(3 * time.Second)
		assert.Equal(t, []string{"short"}, rig.ContentAt(t, c, 0))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"short", "unset"}, rig.ContentAt(t, c, 0))
	})
}

func TestImmunityUsesNoChecks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{TransactionMaxChecks: 5})
		checks := checkedProducer(t, c, pocketmq.TransactionCommit)
		rig.PrepareRaw(t, c, "T", "immune", message.PropCheckImmunityTime, "1200")
		rig.PrepareRaw(t, c, "T", "old")
		time.Sleep(time.Millisecond)
		rig.PrepareRaw(t, c, "T", "young")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"old"}, rig.ContentAt(t, c, 0))
		time.Sleep(18 * time.Minute)
		assert.Equal(t, []string{"old", "young"}, rig.ContentAt(t, c, 0))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"old", "young", "immune"}, rig.ContentAt(t, c, 0))
		assert.Equal(t, int64(3), checks.Load())
	})
}

func TestOneScanResolvesABacklogWithoutLosingChecks(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		const n = 2500
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		a, b := checkedProducer(t, c, pocketmq.TransactionCommit), checkedProducer(t, c, pocketmq.TransactionCommit)
		conn := rig.MasterConn(t, c)
		for range n {
			_, err := protocol.Call(t.Context(), conn, rig.RawPrepare("T", strings.Repeat("x", 1000)))
			require.NoError(t, err)
		}
		time.Sleep(70 * time.Second)
		assert.Len(t, rig.ContentAt(t, c, 0), n)
		assert.Equal(t, int64(n), a.Load()+b.Load())
		assert.Positive(t, min(a.Load(), b.Load()), "each producer of the group is checked")
	})
}

func TestClientCannotForgeOrCombineMessageKinds(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{MaxDelay: time.Hour})
		for remark, q := range map[string]*protocol.SendMessageRequest{
			"can't be delayed":       rig.RawPrepare("T", "x", message.PropDelay, "1"),
			"transactional message":  rig.RawPrepare("T", "x", message.PropTimerDelayMs, "1"),
			"at most 259200":         rig.RawPrepare("T", "x", message.PropCheckImmunityTime, "259201"),
			"PGROUP":                 rig.RawMessage("T", "x", message.PropTransactionPrepared, "true"),
			"by its handle":          rig.RawMessage("T", "x", message.PropTimerDelUniqKey, "T+key"),
			"64-bit integer":         rig.RawMessage("T", "x", message.PropTimerDelayMs, "soon"),
			"maximum of 1h0m0s":      rig.RawMessage("T", "x", message.PropTimerDelayMs, "3600001"),
			"(BrokerConfig.MaxDelay": rig.RawMessage("T", "x", message.PropTimerDelaySec, "9223372036854775807"),
		} {
			_, err := protocol.Call(t.Context(), rig.MasterConn(t, c), q)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
			assert.ErrorContains(t, err, remark)
		}
		rig.PrepareRaw(t, c, "T", "open")
		for _, flag := range []int32{4, 8, 12} {
			q := rig.RawMessage("T", fmt.Sprint(flag), message.PropTransactionPreparedQueueOffset, "0")
			q.SysFlag = flag
			_, err := protocol.Call(t.Context(), rig.MasterConn(t, c), q)
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, []string{"4", "8", "12"}, rig.ContentAt(t, c, 0))
		assert.Equal(t, 1, c.Master("broker-a").Status().OpenTransactions)
	})
}
