package pocketmq_test

import (
	"context"
	"errors"
	"strings"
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

// untilChecked covers the default immunity and the scan after it.
const untilChecked = 2*time.Minute + time.Second

type (
	localFunc = func(context.Context) (pocketmq.TransactionState, error)
	checkFunc = func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error)
)

func localReturns(state pocketmq.TransactionState) localFunc {
	return func(context.Context) (pocketmq.TransactionState, error) { return state, nil }
}

// clientLab is a cluster with the topic T and a consumer of it.
type clientLab struct {
	*pocketmq.Cluster
	t                  *testing.T
	delivered, checked rig.Inbox
}

func newClientLab(t *testing.T, cfg pocketmq.ClusterConfig) *clientLab {
	cfg.Topics = map[string]int{"T": 1}
	l := &clientLab{Cluster: rig.Run(t, cfg), t: t}
	rig.Consumer(t, l.Cluster, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: l.delivered.Handler("")})
	return l
}

func (l *clientLab) producerWith(check checkFunc) *pocketmq.Producer {
	return rig.Producer(l.t, l.Cluster, pocketmq.ProducerConfig{Group: "P", CheckTransaction: func(ctx context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		l.checked.Put("", []*pocketmq.MessageExt{m})
		return check(ctx, m)
	}})
}

// producer starts a producer whose checks all return state.
func (l *clientLab) producer(state pocketmq.TransactionState) *pocketmq.Producer {
	return l.producerWith(func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) { return state, nil })
}

func (l *clientLab) send(p *pocketmq.Producer, body string, state pocketmq.TransactionState) *pocketmq.SendResult {
	l.t.Helper()
	res, err := p.SendInTransaction(l.t.Context(), rig.Text("T", "%s", body), localReturns(state))
	require.NoError(l.t, err)
	require.Equal(l.t, state, res.TransactionState)
	return res
}

func (l *clientLab) mustNotRun(context.Context) (pocketmq.TransactionState, error) {
	l.t.Error("the local transaction ran")
	return pocketmq.TransactionCommit, nil
}

func (l *clientLab) open(topic, group string) []pocketmq.OpenTransaction {
	l.t.Helper()
	open, err := l.Admin().OpenTransactions(l.t.Context(), topic, group)
	require.NoError(l.t, err)
	return open
}

// settles asserts that after wait no transaction is open and exactly bodies are delivered.
func (l *clientLab) settles(wait time.Duration, bodies ...string) {
	l.t.Helper()
	time.Sleep(wait)
	synctest.Wait()
	assert.Empty(l.t, l.open("", ""))
	assert.Equal(l.t, bodies, l.delivered.Bodies())
}

func TestSendInTransactionDeliversOnlyAfterACommit(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		l := newClientLab(t, pocketmq.ClusterConfig{Transport: over})
		p := l.producer(pocketmq.TransactionUnknown)
		l.send(p, "rolled back", pocketmq.TransactionRollback)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		res, err := p.SendInTransaction(ctx, rig.Text("T", "committed"), func(context.Context) (pocketmq.TransactionState, error) {
			time.Sleep(10 * time.Second) // longer than SendTimeout
			assert.Empty(t, l.delivered.Bodies())
			cancel() // the commit is still sent
			return pocketmq.TransactionCommit, nil
		})
		require.NoError(t, err)
		l.settles(time.Second, "committed")
		m := l.delivered.Arrivals()[0].Msg
		assert.Equal(t, []any{res.MsgID, res.TransactionID, res.Queue}, []any{m.MsgID, m.TransactionID, m.Queue})
		assert.Equal(t, pocketmq.ProducerStatus{Sent: 2}, p.Status())
	})
}

func TestCheckTransactionSeesTheMessageAsSent(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		l := newClientLab(t, pocketmq.ClusterConfig{Transport: over})
		body := strings.Repeat("compressed ", 1000)
		m := pocketmq.Message{Topic: "T", Tag: "t", Keys: []string{"k"}, ShardingKey: "s", Flag: 7, Properties: map[string]string{"a": "b"}, Body: []byte(body)}
		res, err := l.producer(pocketmq.TransactionCommit).SendInTransaction(t.Context(), &m, localReturns(pocketmq.TransactionUnknown))
		require.NoError(t, err)
		l.settles(untilChecked, body)
		require.Len(t, l.checked.Arrivals(), 1)
		for _, a := range append(l.checked.Arrivals(), l.delivered.Arrivals()...) {
			assert.Equal(t, []any{m, res.TransactionID, res.Queue}, []any{a.Msg.Message, a.Msg.TransactionID, a.Msg.Queue})
			assert.Less(t, a.Msg.StoreSize, len(body))
		}
	})
}

func TestSendInTransactionRefusesBadInputBeforeItSends(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		sends := l.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage})
		refused := func(want error, p *pocketmq.Producer, m *pocketmq.Message, local localFunc) {
			t.Helper()
			res, err := p.SendInTransaction(t.Context(), m, local)
			assert.Nil(t, res)
			assert.ErrorIs(t, err, want)
		}
		refused(pocketmq.ErrInvalidConfig, rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{}), rig.Text("T", "x"), l.mustNotRun)
		p := l.producer(pocketmq.TransactionCommit)
		refused(pocketmq.ErrIllegalMessage, p, rig.Text("T", "x"), nil)
		refused(pocketmq.ErrIllegalMessage, p, nil, l.mustNotRun)
		for _, m := range []pocketmq.Message{
			{DelayLevel: 1}, {Delay: 1}, {DeliverAt: time.Now()}, {Tag: strings.Repeat("x", message.MaxPropertiesLength-100)},
		} {
			m.Topic, m.Body = "T", []byte("x")
			refused(pocketmq.ErrIllegalMessage, p, &m, l.mustNotRun)
		}
		require.NoError(t, p.Close())
		refused(pocketmq.ErrClosed, p, rig.Text("T", "x"), l.mustNotRun)
		assert.Zero(t, sends.Hits())
	})
}

func TestAFailingTransactionCallbackDecidesNothing(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for want, fail := range map[string]localFunc{
		"failed: broken":      func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionRollback, broken },
		"panicked: broken":    func(context.Context) (pocketmq.TransactionState, error) { panic("broken") },
		"TransactionState(8)": localReturns(8),
	} {
		t.Run(want, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				l := newClientLab(t, pocketmq.ClusterConfig{})
				p := l.producerWith(func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
					if len(l.checked.Arrivals()) == 1 {
						return fail(ctx)
					}
					return pocketmq.TransactionCommit, nil
				})
				res, err := p.SendInTransaction(t.Context(), rig.Text("T", "x"), fail)
				assert.ErrorContains(t, err, want)
				assert.Equal(t, want == "failed: broken", errors.Is(err, broken))
				require.NotNil(t, res)
				assert.Equal(t, pocketmq.TransactionUnknown, res.TransactionState)
				l.settles(untilChecked+time.Minute, "x")
				assert.Len(t, l.checked.Arrivals(), 2)
			})
		})
	}
}

func TestAnEndIsRetriedOnlyIfItHadNoEffectAndOtherwiseReported(t *testing.T) {
	t.Parallel()
	response := func(code protocol.Code, remark string) pocketmq.Fault {
		return pocketmq.Fault{Err: &pocketmq.Error{Code: code, Remark: remark}}
	}
	for name, row := range map[string]struct {
		fault pocketmq.Fault
		want  error // nil: retried
	}{
		"busy":             {response(protocol.SystemBusy, "x"), nil},
		"slave":            {response(protocol.ServiceNotAvailable, protocol.RemarkRole), nil},
		"RocketMQ's slave": {response(protocol.SlaveNotAvailable, ""), nil},
		"lease lost":       {response(protocol.ServiceNotAvailable, "x"), pocketmq.ErrNotMaster},
		"not replicated":   {response(protocol.SlaveNotAvailable, "x"), pocketmq.ErrSlaveNotAvailable},
		"request lost":     {pocketmq.Fault{Drop: true}, pocketmq.ErrUnknownOutcome},
		"response lost":    {pocketmq.Fault{DropReply: true}, pocketmq.ErrUnknownOutcome},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				l := newClientLab(t, pocketmq.ClusterConfig{})
				row.fault.Code, row.fault.Times = protocol.CodeEndTransaction, 1
				l.Inject(row.fault)
				retries := l.Inject(pocketmq.Fault{Code: protocol.CodeEndTransaction})
				res, err := l.producer(pocketmq.TransactionCommit).SendInTransaction(t.Context(), rig.Text("T", "x"), localReturns(pocketmq.TransactionCommit))
				assert.ErrorIs(t, err, row.want)
				assert.Equal(t, row.want == nil, retries.Hits() > 0)
				require.NotNil(t, res)
				assert.Equal(t, pocketmq.SendOK, res.Status)
				assert.Equal(t, pocketmq.TransactionCommit, res.TransactionState)
				l.settles(untilChecked, "x")
			})
		})
	}
}

func TestACommitAtAStoppedBrokerFailsAndACheckCompletesIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		begin := time.Now()
		res, err := l.producer(pocketmq.TransactionCommit).SendInTransaction(t.Context(), rig.Text("T", "x"), func(context.Context) (pocketmq.TransactionState, error) {
			defer synctest.Wait()
			return pocketmq.TransactionCommit, l.Kill("broker-a", 0)
		})
		assert.NotNil(t, res)
		assert.ErrorIs(t, err, pocketmq.ErrUnreachable)
		assert.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Equal(t, 3*time.Second, time.Since(begin))
		require.NoError(t, l.Restart(t.Context(), "broker-a", 0))
		l.settles(untilChecked, "x")
	})
}

func TestACommitAndARecallFollowANewMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		rig.AwaitInSync(t, l.Cluster, 2)
		p := l.producer(pocketmq.TransactionRollback)
		timer, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("recalled"), Delay: 30 * time.Second})
		require.NoError(t, err)
		_, err = p.SendInTransaction(t.Context(), rig.Text("T", "x"), func(ctx context.Context) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionCommit, l.Elect(ctx, "broker-a", 1)
		})
		require.NoError(t, err)
		rig.AwaitInSync(t, l.Cluster, 2)
		require.NoError(t, l.Elect(t.Context(), "broker-a", 2))
		_, err = p.Recall(t.Context(), "T", timer.RecallHandle)
		require.NoError(t, err)
		time.Sleep(40 * time.Second)
		assert.Equal(t, []string{"x"}, rig.ContentAt(t, l.Cluster, 2))
	})
}

func TestAPrepareThatMayBeStoredIsNotRetriedAndNeverCommitted(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b")})
		p := l.producer(pocketmq.TransactionCommit)
		l.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, DropReply: true, Times: 1})
		res, err := p.SendInTransaction(t.Context(), rig.Text("T", "x"), l.mustNotRun)
		assert.Nil(t, res)
		assert.ErrorIs(t, err, pocketmq.ErrUnknownOutcome)
		assert.Len(t, l.open("", ""), 1)

		// The caller repeats it. A refusal is retried, and a slow broker gets all the time.
		l.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: &pocketmq.Error{Code: protocol.SystemBusy}, Times: 1})
		l.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 2500 * time.Millisecond})
		l.send(p, "x", pocketmq.TransactionCommit)
		l.settles(untilChecked, "x")
		assert.Empty(t, l.checked.Bodies())
	})
}

func TestAnUnreplicatedPrepareIsRolledBackWithoutTheLocalTransaction(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication})})
		require.NoError(t, l.Kill("broker-a", 1))
		synctest.Wait()
		res, err := l.producer(pocketmq.TransactionCommit).SendInTransaction(t.Context(), rig.Text("T", "x"), l.mustNotRun)
		assert.ErrorIs(t, err, pocketmq.ErrSlaveNotAvailable)
		require.NotNil(t, res)
		assert.Equal(t, pocketmq.SendSlaveNotAvailable, res.Status)
		assert.Equal(t, pocketmq.TransactionRollback, res.TransactionState)
		l.settles(time.Second)
	})
}

func TestAProducerIgnoresChecksOfItsRunningTransaction(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		_, err := l.producer(pocketmq.TransactionRollback).SendInTransaction(t.Context(), rig.Text("T", "x"), func(context.Context) (pocketmq.TransactionState, error) {
			time.Sleep(untilChecked)
			assert.Positive(t, l.open("", "")[0].Checks)
			return pocketmq.TransactionCommit, nil
		})
		require.NoError(t, err)
		l.settles(time.Second, "x")
		assert.Empty(t, l.checked.Bodies())
	})
}

func TestAProducerThatHasSentNothingIsCheckedByEveryMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: append(rig.Trio(), groups("broker-b", "broker-c")...)})
		rig.AwaitInSync(t, l.Cluster, 2)
		crashed := l.producer(pocketmq.TransactionUnknown)
		for _, body := range rig.Numbers(3) { // one per broker group
			l.send(crashed, body, pocketmq.TransactionUnknown)
		}
		require.NoError(t, crashed.Close())
		require.NoError(t, l.Kill("broker-c", 0))
		l.producer(pocketmq.TransactionCommit)
		time.Sleep(time.Second)
		require.NoError(t, l.Kill("broker-a", 0))
		require.NoError(t, l.Kill("broker-b", 0))
		require.NoError(t, l.Restart(t.Context(), "broker-b", 0))
		require.NoError(t, l.Restart(t.Context(), "broker-c", 0))
		l.settles(untilChecked, rig.Numbers(3)...)
	})
}

func TestAHungCheckIsNotRepeatedAndHoldsUpNoOther(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		release := make(chan struct{})
		p := l.producerWith(func(ctx context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			if string(m.Body) == "hung" {
				<-release
				assert.ErrorIs(t, ctx.Err(), context.DeadlineExceeded)
			}
			return pocketmq.TransactionCommit, nil
		})
		l.send(p, "hung", pocketmq.TransactionUnknown)
		l.send(p, "other", pocketmq.TransactionUnknown)
		time.Sleep(2 * untilChecked)
		assert.Equal(t, []string{"hung", "other"}, l.checked.Bodies())
		assert.Equal(t, []string{"other"}, l.delivered.Bodies())
		close(release)
		l.settles(time.Second, "hung", "other")
	})
}

func TestEndingAProducerDuringATransactionCallback(t *testing.T) {
	t.Parallel()
	// Each start makes a producer call f for the message "x".
	for name, start := range map[string]func(*clientLab, func(*pocketmq.Producer)){
		"local": func(l *clientLab, f func(*pocketmq.Producer)) {
			p := l.producer(pocketmq.TransactionUnknown)
			_, _ = p.SendInTransaction(l.t.Context(), rig.Text("T", "x"), func(context.Context) (pocketmq.TransactionState, error) {
				f(p)
				return pocketmq.TransactionCommit, nil
			}) // the cases check the broker's state
		},
		"check": func(l *clientLab, f func(*pocketmq.Producer)) {
			var p atomic.Pointer[pocketmq.Producer]
			p.Store(l.producerWith(func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				f(p.Load())
				return pocketmq.TransactionCommit, nil
			}))
			l.send(p.Load(), "x", pocketmq.TransactionUnknown)
		},
	} {
		t.Run(name+"/Shutdown waits for the commit", func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				l, done := newClientLab(t, pocketmq.ClusterConfig{}), make(chan error, 1)
				start(l, func(p *pocketmq.Producer) {
					go func() { done <- p.Shutdown(t.Context()) }()
					time.Sleep(20 * time.Second)
				})
				assert.NoError(t, <-done)
				l.settles(time.Second, "x")
			})
		})
		t.Run(name+"/Close inside it returns", func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				l, closed := newClientLab(t, pocketmq.ClusterConfig{}), make(chan *pocketmq.Producer, 1)
				start(l, func(p *pocketmq.Producer) {
					assert.ErrorIs(t, p.Close(), pocketmq.ErrHandlersRunning)
					closed <- p
				})
				assert.NoError(t, (<-closed).Close())
				assert.Len(t, l.open("", ""), 1)
			})
		})
	}
}

func TestAdminListsOpenTransactionsOfAllMastersAndPages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b")})
		p := l.producer(pocketmq.TransactionUnknown)
		var want []pocketmq.OpenTransaction
		for range 4 {
			res := l.send(p, "x", pocketmq.TransactionUnknown)
			want = append(want, pocketmq.OpenTransaction{
				Queue: res.Queue, ProducerGroup: "P", TransactionID: res.TransactionID, OffsetMsgID: res.OffsetMsgID, StoreTime: time.UnixMilli(time.Now().UnixMilli()),
			})
			time.Sleep(time.Second)
		}
		require.NoError(t, l.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "U", Brokers: []string{"broker-a"}}))
		for range 1100 {
			_, err := p.SendInTransaction(t.Context(), rig.Text("U", "x"), localReturns(pocketmq.TransactionUnknown))
			require.NoError(t, err)
		}
		pages := l.Inject(pocketmq.Fault{Code: protocol.CodeListTransactions})
		assert.Len(t, l.open("", "P"), 1104)
		assert.Greater(t, pages.Hits(), 2)
		pages.Remove()
		assert.Equal(t, want, l.open("T", ""))
		assert.Empty(t, l.open("T", "other"))

		l.Inject(pocketmq.Fault{Code: protocol.CodeListTransactions, Node: "broker-b/0", Err: errors.New("broken")})
		partial, err := l.Admin().OpenTransactions(t.Context(), "T", "")
		assert.ErrorContains(t, err, "broker-b")
		assert.Len(t, partial, 2)
	})
}

func TestAdminResumesATransactionThatCommittedTooLate(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		l := newClientLab(t, pocketmq.ClusterConfig{Transport: over, Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		_, err := l.producer(pocketmq.TransactionCommit).SendInTransaction(t.Context(), rig.Text("T", "x"), func(context.Context) (pocketmq.TransactionState, error) {
			time.Sleep(untilChecked + time.Minute)
			return pocketmq.TransactionCommit, nil
		})
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
		var discarded rig.Inbox
		rig.Consumer(t, l.Cluster, pocketmq.ConsumerConfig{Group: "ops", Subscriptions: rig.All(message.DiscardedTransactionTopic), From: pocketmq.FromFirstOffset, Handler: discarded.Handler("")})
		l.settles(time.Second)
		require.Equal(t, []string{"x"}, discarded.Bodies())
		require.NoError(t, l.Admin().ResumeTransaction(t.Context(), discarded.Arrivals()[0].Msg))
		l.settles(untilChecked, "x")
		for _, other := range []*pocketmq.MessageExt{nil, l.delivered.Arrivals()[0].Msg} {
			assert.ErrorIs(t, l.Admin().ResumeTransaction(t.Context(), other), pocketmq.ErrInvalidConfig)
		}
	})
}

func TestPlainProducersOfTheDefaultGroupGetNoChecks(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		for range 9 {
			_, err := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("U", "x"))
			require.NoError(t, err)
		}
		p := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionCommit, nil
		}})
		for _, body := range rig.Numbers(10) {
			l.send(p, body, pocketmq.TransactionUnknown)
		}
		l.settles(121*time.Second, rig.Numbers(10)...)
	})
}

func TestDowntimeAloneDiscardsNoTransaction(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Timings: pocketmq.Timings{BrokerScan: time.Hour}})
		l := &clientLab{Cluster: c, t: t}
		p := l.producer(pocketmq.TransactionUnknown)
		l.send(p, "x", pocketmq.TransactionUnknown)
		require.NoError(t, p.Close())
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(96 * time.Hour)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(10 * time.Minute)
		l.producer(pocketmq.TransactionCommit)
		time.Sleep(2 * time.Minute)
		assert.Equal(t, []string{"x"}, rig.ContentAt(t, c, 0))
	})
}

func TestUndecidedTransactionsDoNotBlockTheChecksOfNewerOnes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		p := l.producerWith(func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			if string(m.Body) == "last" {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		})
		for range 1100 {
			l.send(p, "undecided", pocketmq.TransactionUnknown)
		}
		l.send(p, "last", pocketmq.TransactionUnknown)
		time.Sleep(2*pocketmq.DefaultTimings().TransactionScan + 10*time.Second)
		assert.Equal(t, []string{"last"}, l.delivered.Bodies())
		open := l.open("", "")
		assert.Equal(t, []int{2, 1}, []int{open[0].Checks, open[1099].Checks}, "the second scan wraps around")
	})
}
