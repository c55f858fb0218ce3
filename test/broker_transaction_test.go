package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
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
)

func masterConn(t *testing.T, c *pocketmq.Cluster) protocol.Conn {
	return protocol.FromBrokerConn(dialMember(t, c, "broker-a", c.Master("broker-a").ID()))
}

// rawMessage builds a send from pairs of property names and values.
func rawMessage(topic, body string, props ...string) *protocol.SendMessageRequest {
	var text []byte
	for p := range slices.Chunk(props, 2) {
		text = message.AppendProperty(text, p[0], p[1])
	}
	return &protocol.SendMessageRequest{Topic: topic, QueueID: -1, BornTime: time.Now(), Body: []byte(body), Properties: string(text)}
}

func rawPrepare(topic, body string, props ...string) *protocol.SendMessageRequest {
	return rawMessage(topic, body, append(props, message.PropTransactionPrepared, "true", message.PropProducerGroup, "shop")...)
}

// prepareRaw opens a transaction of the group "shop" and returns its commit request.
func prepareRaw(t *testing.T, c *pocketmq.Cluster, topic, body string, props ...string) protocol.EndTransactionRequest {
	resp, err := protocol.Call(t.Context(), masterConn(t, c), rawPrepare(topic, body, props...))
	require.NoError(t, err)
	_, position, err := message.ParseOffsetMsgID(resp.MsgID)
	require.NoError(t, err)
	return protocol.EndTransactionRequest{ProducerGroup: "shop", TableIndex: resp.QueueOffset, Position: position, MsgID: resp.TransactionID, State: protocol.TransactionCommit}
}

func endRaw(t *testing.T, c *pocketmq.Cluster, q protocol.EndTransactionRequest, state protocol.TransactionState) error {
	q.State = state
	_, err := protocol.Call(t.Context(), masterConn(t, c), &q)
	return err
}

// checkedProducer starts a producer of the group "shop" and counts its checks.
func checkedProducer(t *testing.T, c *pocketmq.Cluster, state pocketmq.TransactionState) *atomic.Int64 {
	checks := new(atomic.Int64)
	producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		checks.Add(1)
		return state, nil
	}})
	return checks
}

func TestFirstDecisionOfATransactionIsFinal(t *testing.T) {
	const commit, rollback = protocol.TransactionCommit, protocol.TransactionRollback
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: trio()})
		yes, no := prepareRaw(t, c, "T", "yes", message.PropUniqKey, "same"), prepareRaw(t, c, "T", "no", message.PropUniqKey, "same")
		assert.Equal(t, []int64{0, 1}, []int64{yes.TableIndex, no.TableIndex})
		require.NoError(t, endRaw(t, c, yes, protocol.TransactionUnknown))
		assert.Empty(t, contentAt(t, c, 0))
		for id := range int64(3) {
			require.NoError(t, c.Elect(t.Context(), "broker-a", id))
			_, err := c.WaitInSync(t.Context(), "broker-a")
			require.NoError(t, err)
			var wg sync.WaitGroup
			for range 8 {
				wg.Go(func() { assert.NoError(t, endRaw(t, c, yes, commit)) })
				wg.Go(func() { assert.NoError(t, endRaw(t, c, no, rollback)) })
			}
			wg.Wait()
			assert.ErrorIs(t, endRaw(t, c, yes, rollback), pocketmq.ErrIllegalOperation)
			assert.ErrorIs(t, endRaw(t, c, no, commit), pocketmq.ErrIllegalOperation)
			assert.Equal(t, []string{"yes"}, contentAt(t, c, id))
			assert.Equal(t, 2+id, prepareRaw(t, c, "T", "open").TableIndex)
		}
	})
}

func TestForeignEndTransactionChangesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{})
		lost := prepareRaw(t, c, "T", "lost")
		require.NoError(t, c.PowerOff("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		open := prepareRaw(t, c, "T", "open")
		require.Equal(t, lost.Position, open.Position)
		sendPlain(t, c, text("filler", "plain"))
		sendPlain(t, c, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Hour})
		refused := func(remark string, change func(*protocol.EndTransactionRequest)) {
			q := open
			change(&q)
			assert.ErrorContains(t, endRaw(t, c, q, protocol.TransactionCommit), remark)
		}
		refused("The producer group wrong", func(q *protocol.EndTransactionRequest) { q.ProducerGroup = "other" })
		refused("state table offset wrong", func(q *protocol.EndTransactionRequest) { q.TableIndex++ })
		refused("The commit log offset wrong", func(q *protocol.EndTransactionRequest) { *q = lost })
		for _, delta := range []int64{-100, 1, 2, 100} {
			refused("Find prepared transaction message failed", func(q *protocol.EndTransactionRequest) { q.Position += delta })
		}
		assert.Empty(t, contentAt(t, c, 0))
		assert.Equal(t, 1, c.Master("broker-a").Status().OpenTransactions)
	})
}

func TestUnresolvedTransactionIsDiscardedAndCanBeResumed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, OnEvent: events.add})
		q := prepareRaw(t, c, "T", "x")
		time.Sleep(20*time.Minute + time.Second) // scans without a producer do not count
		a, b := checkedProducer(t, c, pocketmq.TransactionUnknown), checkedProducer(t, c, pocketmq.TransactionUnknown)
		time.Sleep(15 * time.Minute)
		open, err := protocol.Call(t.Context(), masterConn(t, c), &protocol.ListTransactionsRequest{})
		require.NoError(t, err)
		require.Len(t, open.Transactions, 1)
		assert.Equal(t, 15, open.Transactions[0].Checks)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, int64(15), a.Load()+b.Load())
		discarded := eventsOf[pocketmq.TransactionDiscarded](&events)
		require.Len(t, discarded, 1)
		assert.Equal(t, pocketmq.TransactionDiscarded{EventBase: discarded[0].EventBase, Topic: "T", ProducerGroup: "shop", TransactionID: q.MsgID, Reason: "checks"}, discarded[0])
		require.ErrorIs(t, endRaw(t, c, q, protocol.TransactionCommit), pocketmq.ErrIllegalOperation)

		m, err := c.Admin().MessageByUniqueKey(t.Context(), message.DiscardedTransactionTopic, q.MsgID)
		require.NoError(t, err)
		_, err = protocol.Call(t.Context(), masterConn(t, c), &protocol.ResumeCheckHalfMessageRequest{MsgID: m.OffsetMsgID})
		require.NoError(t, err)
		q.TableIndex, q.Position = 1, c.Master("broker-a").Status().PinnedPosition
		require.NoError(t, endRaw(t, c, q, protocol.TransactionCommit))
		assert.Equal(t, []string{"x"}, contentAt(t, c, 0))
	})
}

func TestTransactionOfAnAbsentGroupIsDiscardedForAgeButNotForSpace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1}, OnEvent: events.add, Groups: pair(0, pocketmq.BrokerConfig{
			CommitLogFileSize: 4 << 10, MinFreeBytes: 1 << 20, FreeBytes: func(string) (int64, error) { return 4<<20 - 100, nil },
		})}
		c := run(t, cfg)
		prepareRaw(t, c, "T", "x")
		fillLog(t, c)
		time.Sleep(20 * time.Minute)
		require.Empty(t, eventsOf[pocketmq.TransactionDiscarded](&events))
		stop(t, c)
		time.Sleep(72 * time.Hour)
		c = run(t, cfg)
		time.Sleep(16*time.Minute + time.Second)
		discarded := eventsOf[pocketmq.TransactionDiscarded](&events)
		require.Len(t, discarded, 1)
		assert.Equal(t, "age", discarded[0].Reason)
		assert.Equal(t, []string{"x"}, bodiesOf(queueContent(t, c, queue(message.DiscardedTransactionTopic, "broker-a", 0))))
	})
}

func TestAMessageMayShortenItsImmunity(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{Timings: pocketmq.Timings{TransactionScan: time.Second}})
		checkedProducer(t, c, pocketmq.TransactionCommit)
		prepareRaw(t, c, "T", "short", message.PropCheckImmunityTime, "5")
		prepareRaw(t, c, "T", "unset", message.PropCheckImmunityTime, "-1")
		time.Sleep(4 * time.Second)
		assert.Empty(t, contentAt(t, c, 0))
		time.Sleep(3 * time.Second)
		assert.Equal(t, []string{"short"}, contentAt(t, c, 0))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"short", "unset"}, contentAt(t, c, 0))
	})
}

func TestImmunityUsesNoChecks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{TransactionMaxChecks: 5})
		checks := checkedProducer(t, c, pocketmq.TransactionCommit)
		prepareRaw(t, c, "T", "immune", message.PropCheckImmunityTime, "1200")
		prepareRaw(t, c, "T", "old")
		time.Sleep(time.Millisecond)
		prepareRaw(t, c, "T", "young")
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"old"}, contentAt(t, c, 0))
		time.Sleep(18 * time.Minute)
		assert.Equal(t, []string{"old", "young"}, contentAt(t, c, 0))
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"old", "young", "immune"}, contentAt(t, c, 0))
		assert.Equal(t, int64(3), checks.Load())
	})
}

func TestOneScanResolvesABacklogWithoutLosingChecks(t *testing.T) {
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		const n = 2500
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over})
		a, b := checkedProducer(t, c, pocketmq.TransactionCommit), checkedProducer(t, c, pocketmq.TransactionCommit)
		conn := masterConn(t, c)
		for range n {
			_, err := protocol.Call(t.Context(), conn, rawPrepare("T", strings.Repeat("x", 1000)))
			require.NoError(t, err)
		}
		time.Sleep(70 * time.Second)
		assert.Len(t, contentAt(t, c, 0), n)
		assert.Equal(t, int64(n), a.Load()+b.Load())
		assert.Positive(t, min(a.Load(), b.Load()), "each producer of the group is checked")
	})
}

func TestClientCannotForgeOrCombineMessageKinds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, "", pocketmq.BrokerConfig{MaxDelay: time.Hour})
		for remark, q := range map[string]*protocol.SendMessageRequest{
			"can't be delayed":       rawPrepare("T", "x", message.PropDelay, "1"),
			"transactional message":  rawPrepare("T", "x", message.PropTimerDelayMs, "1"),
			"at most 259200":         rawPrepare("T", "x", message.PropCheckImmunityTime, "259201"),
			"PGROUP":                 rawMessage("T", "x", message.PropTransactionPrepared, "true"),
			"by its handle":          rawMessage("T", "x", message.PropTimerDelUniqKey, "T+key"),
			"64-bit integer":         rawMessage("T", "x", message.PropTimerDelayMs, "soon"),
			"maximum of 1h0m0s":      rawMessage("T", "x", message.PropTimerDelayMs, "3600001"),
			"(BrokerConfig.MaxDelay": rawMessage("T", "x", message.PropTimerDelaySec, "9223372036854775807"),
		} {
			_, err := protocol.Call(t.Context(), masterConn(t, c), q)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
			assert.ErrorContains(t, err, remark)
		}
		prepareRaw(t, c, "T", "open")
		for _, flag := range []int32{4, 8, 12} {
			q := rawMessage("T", fmt.Sprint(flag), message.PropTransactionPreparedQueueOffset, "0")
			q.SysFlag = flag
			_, err := protocol.Call(t.Context(), masterConn(t, c), q)
			require.NoError(t, err)
		}
		synctest.Wait()
		assert.Equal(t, []string{"4", "8", "12"}, contentAt(t, c, 0))
		assert.Equal(t, 1, c.Master("broker-a").Status().OpenTransactions)
	})
}
