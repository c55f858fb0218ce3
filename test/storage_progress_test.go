package pocketmq_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// At the full size, the records of their retries outgrow the messages. The histories seldom draw such a mix.
func TestAnOutageOfSmallMessagesDoesNotStopPop(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.Groups[0].Config.RetentionBytes = rig.SmallLimit / 4 // which alone would not justify the copying
		r := rig.NewLimitedBroker(t, cfg)
		var handled atomic.Int64
		var end atomic.Pointer[time.Time]
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
				if time.Now().Before(*end.Load()) {
					return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.Fill(testenv.Size(2000, 200))
		end.Store(new(time.Now().Add(3 * time.Minute)))
		co.Resume()
		r.RequireConsumed(&handled)
	})
}

func TestAWholeBacklogBecomesDeadLettersWithinTheLimit(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"pulls": {}, "POP": {Pop: true}, "lite": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
				if cfg.LiteTopics {
					r.Names = 8
				}
				var calls atomic.Int64
				cfg.Group, cfg.Subscriptions = "G", rig.All("T")
				cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
					calls.Add(1)
					return pocketmq.DeadLetter(rig.ErrTrial)
				})
				co := rig.Consumer(t, r.Cluster, cfg)
				co.Pause()
				_ = r.Fill(20_000)
				co.Resume()
				r.RequireConsumed(&calls)
				assert.EqualValues(t, r.Sent, calls.Load())
				want := []pocketmq.KeptMessages{{Group: "G", Topic: message.DLQTopic("G"), Messages: int64(r.Sent)}}
				assert.Equal(t, want, r.Cluster.Master("broker-a").Status().Kept)
			})
		})
	}
}

// moveAll makes retention delete every present log file of a broker with RetentionBytes.
func moveAll(t *testing.T, c *pocketmq.Cluster) {
	end := c.Master("broker-a").Status().WrittenPosition
	for rounds := 0; c.Master("broker-a").Status().MinPosition <= end; rounds++ {
		require.Less(t, rounds, 5)
		rig.FillLog(t, c)
		time.Sleep(30 * time.Second)
	}
}

func TestWaitingMessagesMoveOutOfOldFiles(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{RetentionBytes: 12 << 10})
		dir := c.Master("broker-a").Dir()
		for _, body := range rig.Numbers(3) {
			k.send(t, c, rig.Text("T", "%s", body))
		}
		began := time.Now()
		require.NoError(t, c.FastForward(t.Context(), 10*time.Minute))
		moveAll(t, c)
		rig.CrashAndRestart(t, c)
		moveAll(t, c)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, os.RemoveAll(snapshotPath(dir)))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))

		time.Sleep(time.Until(began.Add(19 * time.Minute)))
		assert.Empty(t, rig.ContentAt(t, c, 0))
		time.Sleep(3 * time.Minute)
		if k.pinnedBy == "transaction" { // their checks run concurrently
			assert.ElementsMatch(t, rig.Numbers(3), rig.ContentAt(t, c, 0))
		} else {
			assert.Equal(t, rig.Numbers(3), rig.ContentAt(t, c, 0))
		}
	})
}

func TestALevelKeepsItsOrderWhenItsFirstMessagesHaveMoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{RetentionBytes: 12 << 10})
		bodies := rig.Numbers(4)
		for i, body := range bodies {
			if i == 2 {
				moveAll(t, c)
			}
			sendPlain(t, c, &pocketmq.Message{Topic: "T", Body: []byte(body), DelayLevel: 16})
		}
		require.Equal(t, 2, c.Master("broker-a").Status().PendingTimers)
		require.NoError(t, c.Broker("broker-a", 0).Close())
		time.Sleep(time.Hour)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Second)
		assert.Equal(t, bodies, rig.ContentAt(t, c, 0))
	})
}

func TestAProducerEndsAMovedTransactionByItsFirstPosition(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		groups := rig.Trio()
		groups[0].Config.CommitLogFileSize, groups[0].Config.RetentionBytes = 4<<10, 12<<10
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1}, Groups: groups})
		yes, no := rig.PrepareRaw(t, c, "T", "yes"), rig.PrepareRaw(t, c, "T", "no")
		before, err := c.Admin().OpenTransactions(t.Context(), "T", "")
		require.NoError(t, err)
		moveAll(t, c)
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		_, err = c.WaitInSync(t.Context(), "broker-a")
		require.NoError(t, err)
		moveAll(t, c)

		after, err := c.Admin().OpenTransactions(t.Context(), "T", "")
		require.NoError(t, err)
		assert.Equal(t, before, after)
		yes.Topic = "T"
		require.NoError(t, rig.EndRaw(t, c, yes, protocol.TransactionCommit))
		require.NoError(t, rig.EndRaw(t, c, yes, protocol.TransactionCommit), "as after a lost response")
		require.ErrorIs(t, rig.EndRaw(t, c, yes, protocol.TransactionRollback), pocketmq.ErrIllegalOperation)
		require.NoError(t, rig.EndRaw(t, c, no, protocol.TransactionRollback))
		assert.Equal(t, []string{"yes"}, rig.ContentAt(t, c, 1))
		assert.Zero(t, c.Master("broker-a").Status().OpenTransactions)
	})
}

func TestDeletingThatFreesNothingStops(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const minFree, missing = 1 << 20, 20 << 10
		var snapshot atomic.Bool // keeps the blocks of deleted files
		var size atomic.Int64    // of the disk; 0 = plenty
		logSize := func(dir string) int64 { return rig.DiskUsage(filepath.Join(dir, "commitlog")) }
		var full atomic.Int64
		var log rig.WarningLines
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{MinFreeBytes: minFree, Logger: log.Logger(), FreeBytes: func(dir string) (int64, error) {
			switch {
			case size.Load() == 0:
				return 1 << 30, nil
			case snapshot.Load():
				return size.Load() - full.Load(), nil
			}
			return size.Load() - logSize(dir), nil
		}})
		for range 10 {
			rig.FillLog(t, c)
		}
		time.Sleep(time.Minute)
		dir := c.Master("broker-a").Dir()
		files := len(rig.LogFiles(t, dir))
		full.Store(logSize(dir))
		snapshot.Store(true)
		size.Store(full.Load() + 4*minFree - missing)
		time.Sleep(time.Hour)
		assert.InDelta(t, files-missing/(4<<10), len(rig.LogFiles(t, dir)), 1)
		assert.Contains(t, log.String(), "has freed no disk space")

		snapshot.Store(false)
		files = len(rig.LogFiles(t, dir))
		time.Sleep(time.Minute)
		size.Add(-10 * missing)
		time.Sleep(time.Minute)
		assert.Less(t, len(rig.LogFiles(t, dir)), files, "deleting resumes")
	})
}

func TestDeletingATopicFreesItsDelayedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		m := &pocketmq.Message{Topic: "delayed", Body: make([]byte, 4000), DelayLevel: 18}
		for refusals := 0; refusals < 2; {
			if _, err := r.Producer.Send(t.Context(), m); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				refusals++
				time.Sleep(time.Second)
			}
		}
		require.NoError(t, r.Cluster.Admin().DeleteTopic(t.Context(), "delayed"))
		time.Sleep(30 * time.Second)
		require.NoError(t, r.Send(1000))
	})
}

func TestShortRunsAddNothingToAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.Dir = t.TempDir()
		r := rig.NewLimitedBroker(t, cfg)
		r.Names = 8 // half of the free space is debt
		require.NoError(t, r.Cluster.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}))
		_ = r.Fill(20_000)
		for range 10 {
			require.NoError(t, r.Cluster.Master("broker-a").Close())
			require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
			require.ErrorIs(t, r.Send(100_000), pocketmq.ErrDiskFull)
		}
	})
}

func TestDelayedMessagesAreAdmittedWithTheirKeys(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.Subscriptions = map[string][]string{"G": {"T"}}
		r := rig.NewLimitedBroker(t, cfg)
		m := &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute, Keys: rig.Numbers(3000)}
		for ; rig.ErrorOf(r.Producer.Send(t.Context(), m)) == nil; r.Sent++ {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Minute)
		_, handled := r.Consume(pocketmq.ConsumerConfig{From: pocketmq.FromFirstOffset}, 0)
		r.RequireConsumed(handled)
	})
}

func TestAMessageThatCanNeverFitIsToldSo(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		err := rig.NewLimitedBroker(t, rig.KeepingConfig(0)).Send(rig.SmallLimit / 4)
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.ErrorContains(t, err, "also when it is empty")
	})
}

// Their errors make the dead letters larger than the messages.
func TestResendingDrainsABacklogWhoseDeadLettersDoNotFit(t *testing.T) {
	rig.SkipUnlessLong(t)
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		var handled atomic.Int64
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.DeadLetter(errors.New(strings.Repeat("x", 2000)))
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.Fill(4000)
		co.Resume()
		time.Sleep(time.Minute)
		require.ErrorContains(t, r.Send(1000), "Admin.ResendAndDeleteDeadLetters")
		for calls := 0; handled.Load() < int64(r.Sent); calls++ {
			require.Less(t, calls, 20, "%d of %d are handled", handled.Load(), r.Sent)
			_, _ = r.Cluster.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil) // it may resend only a part
			time.Sleep(20 * time.Second)
		}
	})
}

func TestOneCallResendsTheDeadLettersOfAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"),
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.DeadLetter(rig.ErrTrial) })})
		co.Pause()
		_ = r.Fill(50_000)
		co.Resume()
		time.Sleep(10 * time.Minute)
		require.NoError(t, co.Close())
		resent, err := r.Cluster.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)
		require.NoError(t, err)
		assert.Len(t, resent, r.Sent)
	})
}

// It needs the space of the last log file too.
func TestADrainedBrokerTakesItsLargestMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		for range 3 {
			require.NoError(t, r.Send(450<<10))
			time.Sleep(time.Second)
		}
		rig.RequireWithin(t, time.Minute, "the message is refused", func() error { return r.Send(780 << 10) })
	})
}

func TestAConsumerResumesTheDiscardedTransactionsOfAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		var decides atomic.Bool
		decide := func(context.Context) (pocketmq.TransactionState, error) {
			if decides.Load() {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		}
		p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return decide(ctx)
			}})
		for range 3 {
			for range 10 {
				if _, err := p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 120<<10)}, decide); err == nil {
					r.Sent++
				}
			}
			time.Sleep(200 * time.Second)
		}
		require.ErrorContains(t, r.Fill(120<<10), "discarded transactions") // the discards may have left room for a message

		decides.Store(true)
		var handled atomic.Int64
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				assert.Zero(t, m.ReconsumeTimes)
				assert.NotContains(t, fmt.Sprint(m.Properties), rig.ErrTrial.Error())
				assert.Empty(t, m.Property(message.PropRetryTopic)+m.Property(message.PropTimerOutMs))
				handled.Add(1)
				return nil
			})})
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic), MaxReconsume: 1000,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.RetryIn(rig.ErrTrial, time.Second)
				}
				return pocketmq.RetryIn(r.Cluster.Admin().ResumeTransaction(ctx, m), 30*time.Second)
			})})
		for began := time.Now(); handled.Load() < int64(r.Sent); time.Sleep(time.Minute) {
			require.Less(t, time.Since(began), time.Hour, "%d of %d are handled", handled.Load(), r.Sent)
		}
		r.RequireConsumed(&handled)
	})
}

func TestDiscardedTransactionsAreResumedAboveALoweredLimit(t *testing.T) {
	rig.SkipUnlessLong(t)
	rig.EachInBubble(t, map[string]string{"plain": "", "lite": "name"}, func(t *testing.T, liteTopic string) {
		const count = 12
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "unread": 1},
			Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})}
		deciding := func(state pocketmq.TransactionState) pocketmq.ProducerConfig {
			check := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) { return state, nil }
			return pocketmq.ProducerConfig{Group: "shop", CompressOver: -1, CheckTransaction: check}
		}
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, deciding(pocketmq.TransactionUnknown))
		require.NoError(t, rig.ErrorOf(p.Send(t.Context(), &pocketmq.Message{Topic: "unread", Body: []byte("x")})))
		m := pocketmq.Message{Topic: "T", LiteTopic: liteTopic, Body: make([]byte, 400<<10)}
		for range count {
			require.NoError(t, rig.ErrorOf(p.SendInTransaction(t.Context(), new(m), undecided)))
		}
		time.Sleep(200 * time.Second)
		require.NoError(t, c.Close())

		cfg.MaxBytes = rig.SmallLimit
		c = rig.Run(t, cfg)
		p = rig.Producer(t, c, deciding(pocketmq.TransactionCommit))
		var handled atomic.Int64
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: liteTopic != "",
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
				handled.Add(1)
				return nil
			})})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: rig.All(message.DiscardedTransactionTopic), MaxReconsume: 1000,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				return pocketmq.RetryIn(c.Admin().ResumeTransaction(ctx, m), 30*time.Second)
			})})
		for began := time.Now(); handled.Load() < count; time.Sleep(time.Minute) {
			require.Less(t, time.Since(began), count*4*time.Minute, "%d are handled", handled.Load())
		}
		rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return rig.ErrorOf(p.Send(t.Context(), &m)) })
	})
}

// A delivery that meets the full disk fences the store, which also refuses sends for its limit.
func TestABrokerAtItsLimitRecoversFromAFullDisk(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{})})
		for _, size := range []int{1000, 10} {
			for ; ; r.Sent++ {
				m := &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("name", r.Sent%40), Body: make([]byte, size)}
				m.Delay = time.Duration(1+r.Sent%30) * time.Second
				_, _ = rand.Read(m.Body)
				if rig.ErrorOf(r.Producer.Send(t.Context(), m)) != nil {
					break
				}
			}
		}
		time.Sleep(2 * time.Second)
		require.NoError(t, r.Cluster.FullDisk("broker-a", 0, true))
		time.Sleep(12 * time.Second)
		require.NotEmpty(t, rig.EventsOf[pocketmq.StoreFenced](&r.Events))
		require.NoError(t, r.Cluster.FullDisk("broker-a", 0, false))
		_, handled := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		time.Sleep(time.Minute)
		assert.EqualValues(t, r.Sent, handled.Load())
	})
}

func TestAResponseToACheckWaitsForSpace(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1},
			Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		responded, respond := context.WithCancel(t.Context())
		defer respond()
		commitOnAFullDisk := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			time.Sleep(time.Second) // the commit would fit while a periodic task has borrowed the reserve
			defer respond()
			return pocketmq.TransactionCommit, c.FullDisk("broker-a", 0, true)
		}
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		p := rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: commitOnAFullDisk})
		require.NoError(t, rig.ErrorOf(p.SendInTransaction(t.Context(), rig.Text("T", "order"), undecided)))
		in := rig.StartReceiving(t, c, "T")
		<-responded.Done()
		time.Sleep(time.Second)
		require.Empty(t, in.Bodies())
		require.NoError(t, p.Close()) // so that no further check decides it
		time.Sleep(10 * time.Minute)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(15 * time.Second)
		assert.Equal(t, []string{"order"}, in.Bodies())
	})
}

func TestAResumedTransactionIsAdmittedWithItsLightQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return undecided(ctx)
			}})
		m := &pocketmq.Message{Topic: "T", Body: make([]byte, 1<<10)}
		for _, name := range rig.Numbers(1000) {
			m.LightQueues = append(m.LightQueues, "%LMQ%"+name)
		}
		sent, err := p.SendInTransaction(t.Context(), m, undecided)
		require.NoError(t, err)
		time.Sleep(200 * time.Second)
		discarded, err := r.Cluster.Admin().MessageByUniqueKey(t.Context(), message.DiscardedTransactionTopic, sent.MsgID)
		require.NoError(t, err)
		_ = r.Fill(30 << 10)
		require.ErrorIs(t, r.Cluster.Admin().ResumeTransaction(t.Context(), discarded), pocketmq.ErrDiskFull)

		r.Consume(pocketmq.ConsumerConfig{}, 0)
		rig.RequireWithin(t, time.Minute, "it is refused", func() error { return r.Cluster.Admin().ResumeTransaction(t.Context(), discarded) })
	})
}

// The log stays so small that only its light queues bring the limit near.
func TestManyLightQueuesCountInASmallLog(t *testing.T) {
	t.Parallel()
	const checkpointed = 64 // bytes of a moved message for each of its queues
	for _, delay := range []time.Duration{0, time.Hour} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("delay %v, restarts %v", delay, restarts), func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{})})
					p := rig.Producer(t, r.Cluster, pocketmq.ProducerConfig{CompressOver: -1})
					m := &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: delay}
					for _, name := range rig.Numbers(200) {
						m.LightQueues = append(m.LightQueues, "%LMQ%"+name)
					}
					var err error
					for sent := 0; err == nil; sent++ {
						require.Less(t, sent*len(m.LightQueues)*checkpointed, rig.SmallLimit*5/6)
						if restarts {
							require.NoError(t, r.Cluster.Master("broker-a").Close())
							require.NoError(t, r.Cluster.Restart(t.Context(), "broker-a", 0))
						}
						_, err = p.Send(t.Context(), m)
						time.Sleep(time.Second)
					}
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
					assert.NotContains(t, err.Error(), "also when it is empty")
				})
			})
		}
	}
}

func TestAPopRetryKeepsOnlyItselfBeyondAMaximumAge(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"POP": {Pop: true}, "orderly": {Pop: true, Orderly: true}, "lite": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
					TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
				if cfg.LiteTopics {
					r.Names = 2
				}
				var attempts atomic.Int64
				cfg.Group, cfg.Subscriptions = "G", rig.All("T")
				cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
					if len(m.Body) == 20_000 && attempts.Add(1) == 1 {
						return pocketmq.RetryIn(rig.ErrTrial, 5*time.Minute)
					}
					return nil
				})
				rig.Consumer(t, r.Cluster, cfg)
				require.NoError(t, r.Send(20_000))
				for range 80 {
					time.Sleep(3 * time.Second)
					require.NoError(t, r.Send(100_000))
				}
				time.Sleep(2 * time.Minute)
				assert.EqualValues(t, 2, attempts.Load())
				if holdsUpOthers := cfg.Orderly || cfg.LiteTopics; !holdsUpOthers {
					assert.Empty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
				}
				require.NoError(t, r.Send(20_000))
				require.NoError(t, r.Send(20_000))
				time.Sleep(10 * time.Second)
				assert.EqualValues(t, 4, attempts.Load(), "the consumer passes the gap")
			})
		})
	}
}

func TestAFullEventLogNamesItsPoppedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Minute) })})
		_ = r.Fill(100_000)
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		time.Sleep(5 * time.Minute)
		require.ErrorContains(t, r.Send(200_000), fmt.Sprintf("%d unfinished messages of topic T for consumer group G", r.Sent))
		assert.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: int64(r.Sent)}}, r.Cluster.Master("broker-a").Status().Kept)
		require.NoError(t, r.Cluster.Admin().DeleteSubscription(t.Context(), "G", "T"))
		rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return r.Send(200_000) })
	})
}

func TestAnOverduePopRetryOutlastsAMaximumAge(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, time.Minute) })})
		require.NoError(t, r.Send(100_000))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		time.Sleep(10 * time.Minute)
		assert.Empty(t, rig.EventsOf[pocketmq.UnconsumedDeleted](&r.Events))
		_, handled := r.Consume(pocketmq.ConsumerConfig{Pop: true}, 0)
		r.RequireConsumed(handled)
	})
}

func TestLiteRetriesAreFreedOnceTheirGroupHasFinishedThemInTheParent(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pulls": false, "POP": true}, func(t *testing.T, pop bool) {
		r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{})})
		r.Names = 100
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(rig.ErrTrial, 24*time.Hour) })})
		_ = r.Fill(48 << 10)
		time.Sleep(30 * time.Second)
		require.NoError(t, co.Close())
		_, handled := r.Consume(pocketmq.ConsumerConfig{Pop: pop}, 0)
		r.RequireConsumed(handled)
		rig.RequireWithin(t, 2*time.Minute, "sends are refused", func() error { return r.Send(300 << 10) })
	})
}
