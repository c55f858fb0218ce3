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
)

// At the full size, the records of their retries outgrow the messages. The histories seldom draw such a mix.
func TestAnOutageOfSmallMessagesDoesNotStopPop(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := keeping(0)
		cfg.Groups[0].Config.RetentionBytes = smallLimit / 4 // which alone would not justify the copying
		r := newLimitRig(t, cfg)
		var handled atomic.Int64
		var end atomic.Pointer[time.Time]
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
				if time.Now().Before(*end.Load()) {
					return pocketmq.RetryIn(errTrial, time.Minute)
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.fill(testenv.Size(2000, 200))
		end.Store(new(time.Now().Add(3 * time.Minute)))
		co.Resume()
		r.requireConsumed(&handled)
	})
}

func TestAWholeBacklogBecomesDeadLettersWithinTheLimit(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"pulls": {}, "POP": {Pop: true}, "lite": {LiteTopics: true}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newLimitRig(t, keeping(0))
				if cfg.LiteTopics {
					r.names = 8
				}
				var calls atomic.Int64
				cfg.Group, cfg.Subscriptions = "G", all("T")
				cfg.Handler = pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
					calls.Add(1)
					return pocketmq.DeadLetter(errTrial)
				})
				co := consumer(t, r.c, cfg)
				co.Pause()
				_ = r.fill(20_000)
				co.Resume()
				r.requireConsumed(&calls)
				assert.EqualValues(t, r.sent, calls.Load())
				want := []pocketmq.KeptMessages{{Group: "G", Topic: message.DLQTopic("G"), Messages: int64(r.sent)}}
				assert.Equal(t, want, r.c.Master("broker-a").Status().Kept)
			})
		})
	}
}

// moveAll makes retention delete every present log file of a broker with RetentionBytes.
func moveAll(t *testing.T, c *pocketmq.Cluster) {
	end := c.Master("broker-a").Status().WrittenPosition
	for rounds := 0; c.Master("broker-a").Status().MinPosition <= end; rounds++ {
		require.Less(t, rounds, 5)
		fillLog(t, c)
		time.Sleep(30 * time.Second)
	}
}

func TestWaitingMessagesMoveOutOfOldFiles(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{RetentionBytes: 12 << 10})
		dir := c.Master("broker-a").Dir()
		for _, body := range numbers(3) {
			k.send(t, c, text("T", "%s", body))
		}
		began := time.Now()
		require.NoError(t, c.FastForward(t.Context(), 10*time.Minute))
		moveAll(t, c)
		crashAndRestart(t, c)
		moveAll(t, c)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, os.RemoveAll(snapshotPath(dir)))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))

		time.Sleep(time.Until(began.Add(19 * time.Minute)))
		assert.Empty(t, contentAt(t, c, 0))
		time.Sleep(3 * time.Minute)
		if k.pinnedBy == "transaction" { // their checks run concurrently
			assert.ElementsMatch(t, numbers(3), contentAt(t, c, 0))
		} else {
			assert.Equal(t, numbers(3), contentAt(t, c, 0))
		}
	})
}

func TestALevelKeepsItsOrderWhenItsFirstMessagesHaveMoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{RetentionBytes: 12 << 10})
		bodies := numbers(4)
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
		assert.Equal(t, bodies, contentAt(t, c, 0))
	})
}

func TestAProducerEndsAMovedTransactionByItsFirstPosition(t *testing.T) {
	bubble(t, func(t *testing.T) {
		groups := trio()
		groups[0].Config.CommitLogFileSize, groups[0].Config.RetentionBytes = 4<<10, 12<<10
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1, "filler": 1}, Groups: groups})
		yes, no := prepareRaw(t, c, "T", "yes"), prepareRaw(t, c, "T", "no")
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
		require.NoError(t, endRaw(t, c, yes, protocol.TransactionCommit))
		require.NoError(t, endRaw(t, c, yes, protocol.TransactionCommit), "as after a lost response")
		require.ErrorIs(t, endRaw(t, c, yes, protocol.TransactionRollback), pocketmq.ErrIllegalOperation)
		require.NoError(t, endRaw(t, c, no, protocol.TransactionRollback))
		assert.Equal(t, []string{"yes"}, contentAt(t, c, 1))
		assert.Zero(t, c.Master("broker-a").Status().OpenTransactions)
	})
}

func TestDeletingThatFreesNothingStops(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const minFree, missing = 1 << 20, 20 << 10
		var snapshot atomic.Bool // keeps the blocks of deleted files
		var size atomic.Int64    // of the disk; 0 = plenty
		logSize := func(dir string) int64 { return diskUsage(filepath.Join(dir, "commitlog")) }
		var full atomic.Int64
		var log warningLines
		c := loneBroker(t, t.TempDir(), pocketmq.BrokerConfig{MinFreeBytes: minFree, Logger: log.logger(), FreeBytes: func(dir string) (int64, error) {
			switch {
			case size.Load() == 0:
				return 1 << 30, nil
			case snapshot.Load():
				return size.Load() - full.Load(), nil
			}
			return size.Load() - logSize(dir), nil
		}})
		for range 10 {
			fillLog(t, c)
		}
		time.Sleep(time.Minute)
		dir := c.Master("broker-a").Dir()
		files := len(logFiles(t, dir))
		full.Store(logSize(dir))
		snapshot.Store(true)
		size.Store(full.Load() + 4*minFree - missing)
		time.Sleep(time.Hour)
		assert.InDelta(t, files-missing/(4<<10), len(logFiles(t, dir)), 1)
		assert.Contains(t, log.String(), "has freed no disk space")

		snapshot.Store(false)
		files = len(logFiles(t, dir))
		time.Sleep(time.Minute)
		size.Add(-10 * missing)
		time.Sleep(time.Minute)
		assert.Less(t, len(logFiles(t, dir)), files, "deleting resumes")
	})
}

func TestDeletingATopicFreesItsDelayedMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		m := &pocketmq.Message{Topic: "delayed", Body: make([]byte, 4000), DelayLevel: 18}
		for refusals := 0; refusals < 2; {
			if _, err := r.p.Send(t.Context(), m); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				refusals++
				time.Sleep(time.Second)
			}
		}
		require.NoError(t, r.c.Admin().DeleteTopic(t.Context(), "delayed"))
		time.Sleep(30 * time.Second)
		require.NoError(t, r.send(1000))
	})
}

func TestShortRunsAddNothingToAFullBroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := keeping(0)
		cfg.Dir = t.TempDir()
		r := newLimitRig(t, cfg)
		r.names = 8 // half of the free space is debt
		require.NoError(t, r.c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G", Lite: pocketmq.LiteGroup{Parent: "T", Wildcard: true}}))
		_ = r.fill(20_000)
		for range 10 {
			require.NoError(t, r.c.Master("broker-a").Close())
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
			require.ErrorIs(t, r.send(100_000), pocketmq.ErrDiskFull)
		}
	})
}

func TestDelayedMessagesAreAdmittedWithTheirKeys(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := keeping(0)
		cfg.Subscriptions = map[string][]string{"G": {"T"}}
		r := newLimitRig(t, cfg)
		m := &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute, Keys: numbers(3000)}
		for ; second(r.p.Send(t.Context(), m)) == nil; r.sent++ {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Minute)
		_, handled := r.consume(pocketmq.ConsumerConfig{From: pocketmq.FromFirstOffset}, 0)
		r.requireConsumed(handled)
	})
}

func TestAMessageThatCanNeverFitIsToldSo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		err := newLimitRig(t, keeping(0)).send(smallLimit / 4)
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.ErrorContains(t, err, "also when it is empty")
	})
}

// Their errors make the dead letters larger than the messages.
func TestResendingDrainsABacklogWhoseDeadLettersDoNotFit(t *testing.T) {
	skipUnlessLong(t)
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		var handled atomic.Int64
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.DeadLetter(errors.New(strings.Repeat("x", 2000)))
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.fill(4000)
		co.Resume()
		time.Sleep(time.Minute)
		require.ErrorContains(t, r.send(1000), "Admin.ResendAndDeleteDeadLetters")
		for calls := 0; handled.Load() < int64(r.sent); calls++ {
			require.Less(t, calls, 20, "%d of %d are handled", handled.Load(), r.sent)
			_, _ = r.c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil) // it may resend only a part
			time.Sleep(20 * time.Second)
		}
	})
}

func TestOneCallResendsTheDeadLettersOfAFullBroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"),
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.DeadLetter(errTrial) })})
		co.Pause()
		_ = r.fill(50_000)
		co.Resume()
		time.Sleep(10 * time.Minute)
		require.NoError(t, co.Close())
		resent, err := r.c.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)
		require.NoError(t, err)
		assert.Len(t, resent, r.sent)
	})
}

// It needs the space of the last log file too.
func TestADrainedBrokerTakesItsLargestMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, keeping(0))
		for range 3 {
			require.NoError(t, r.send(450<<10))
			time.Sleep(time.Second)
		}
		requireWithin(t, time.Minute, "the message is refused", func() error { return r.send(780 << 10) })
	})
}

func TestAConsumerResumesTheDiscardedTransactionsOfAFullBroker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		var decides atomic.Bool
		decide := func(context.Context) (pocketmq.TransactionState, error) {
			if decides.Load() {
				return pocketmq.TransactionCommit, nil
			}
			return pocketmq.TransactionUnknown, nil
		}
		p := producer(t, r.c, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return decide(ctx)
			}})
		for range 3 {
			for range 10 {
				if _, err := p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 120<<10)}, decide); err == nil {
					r.sent++
				}
			}
			time.Sleep(200 * time.Second)
		}
		require.ErrorContains(t, r.send(120<<10), "discarded transactions")

		decides.Store(true)
		var handled atomic.Int64
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				assert.Zero(t, m.ReconsumeTimes)
				assert.NotContains(t, fmt.Sprint(m.Properties), errTrial.Error())
				assert.Empty(t, m.Property(message.PropRetryTopic)+m.Property(message.PropTimerOutMs))
				handled.Add(1)
				return nil
			})})
		consumer(t, r.c, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: all(message.DiscardedTransactionTopic), MaxReconsume: 1000,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.RetryIn(errTrial, time.Second)
				}
				return pocketmq.RetryIn(r.c.Admin().ResumeTransaction(ctx, m), 30*time.Second)
			})})
		for began := time.Now(); handled.Load() < int64(r.sent); time.Sleep(time.Minute) {
			require.Less(t, time.Since(began), time.Hour, "%d of %d are handled", handled.Load(), r.sent)
		}
		r.requireConsumed(&handled)
	})
}

func TestDiscardedTransactionsAreResumedAboveALoweredLimit(t *testing.T) {
	skipUnlessLong(t)
	eachInBubble(t, map[string]string{"plain": "", "lite": "name"}, func(t *testing.T, liteTopic string) {
		const count = 12
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "unread": 1},
			Groups: pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})}
		deciding := func(state pocketmq.TransactionState) pocketmq.ProducerConfig {
			check := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) { return state, nil }
			return pocketmq.ProducerConfig{Group: "shop", CompressOver: -1, CheckTransaction: check}
		}
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		c := run(t, cfg)
		p := producer(t, c, deciding(pocketmq.TransactionUnknown))
		require.NoError(t, second(p.Send(t.Context(), &pocketmq.Message{Topic: "unread", Body: []byte("x")})))
		m := pocketmq.Message{Topic: "T", LiteTopic: liteTopic, Body: make([]byte, 400<<10)}
		for range count {
			require.NoError(t, second(p.SendInTransaction(t.Context(), new(m), undecided)))
		}
		time.Sleep(200 * time.Second)
		require.NoError(t, c.Close())

		cfg.MaxBytes = smallLimit
		c = run(t, cfg)
		p = producer(t, c, deciding(pocketmq.TransactionCommit))
		var handled atomic.Int64
		consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: liteTopic != "",
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
				handled.Add(1)
				return nil
			})})
		consumer(t, c, pocketmq.ConsumerConfig{Group: "resumer", Subscriptions: all(message.DiscardedTransactionTopic), MaxReconsume: 1000,
			Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
				return pocketmq.RetryIn(c.Admin().ResumeTransaction(ctx, m), 30*time.Second)
			})})
		for began := time.Now(); handled.Load() < count; time.Sleep(time.Minute) {
			require.Less(t, time.Since(began), count*4*time.Minute, "%d are handled", handled.Load())
		}
		requireWithin(t, time.Minute, "sends are refused", func() error { return second(p.Send(t.Context(), &m)) })
	})
}

// A delivery that meets the full disk fences the store, which also refuses sends for its limit.
func TestABrokerAtItsLimitRecoversFromAFullDisk(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{})})
		for _, size := range []int{1000, 10} {
			for ; ; r.sent++ {
				m := &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprint("name", r.sent%40), Body: make([]byte, size)}
				m.Delay = time.Duration(1+r.sent%30) * time.Second
				_, _ = rand.Read(m.Body)
				if second(r.p.Send(t.Context(), m)) != nil {
					break
				}
			}
		}
		time.Sleep(2 * time.Second)
		require.NoError(t, r.c.FullDisk("broker-a", 0, true))
		time.Sleep(12 * time.Second)
		require.NotEmpty(t, eventsOf[pocketmq.StoreFenced](&r.events))
		require.NoError(t, r.c.FullDisk("broker-a", 0, false))
		_, handled := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
		time.Sleep(time.Minute)
		assert.EqualValues(t, r.sent, handled.Load())
	})
}

func TestAResponseToACheckWaitsForSpace(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1},
			Groups: pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		responded, respond := context.WithCancel(t.Context())
		defer respond()
		commitOnAFullDisk := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			time.Sleep(time.Second) // the commit would fit while a periodic task has borrowed the reserve
			defer respond()
			return pocketmq.TransactionCommit, c.FullDisk("broker-a", 0, true)
		}
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		p := producer(t, c, pocketmq.ProducerConfig{CheckTransaction: commitOnAFullDisk})
		require.NoError(t, second(p.SendInTransaction(t.Context(), text("T", "order"), undecided)))
		in := receiving(t, c, "T")
		<-responded.Done()
		time.Sleep(time.Second)
		require.Empty(t, in.bodies())
		require.NoError(t, p.Close()) // so that no further check decides it
		time.Sleep(10 * time.Minute)
		require.NoError(t, c.FullDisk("broker-a", 0, false))
		time.Sleep(15 * time.Second)
		assert.Equal(t, []string{"order"}, in.bodies())
	})
}

func TestAResumedTransactionIsAdmittedWithItsLightQueues(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{TransactionMaxChecks: 1})})
		undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
		p := producer(t, r.c, pocketmq.ProducerConfig{Group: "shop", CompressOver: -1,
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return undecided(ctx)
			}})
		m := &pocketmq.Message{Topic: "T", Body: make([]byte, 1<<10)}
		for _, name := range numbers(1000) {
			m.LightQueues = append(m.LightQueues, "%LMQ%"+name)
		}
		sent, err := p.SendInTransaction(t.Context(), m, undecided)
		require.NoError(t, err)
		time.Sleep(200 * time.Second)
		discarded, err := r.c.Admin().MessageByUniqueKey(t.Context(), message.DiscardedTransactionTopic, sent.MsgID)
		require.NoError(t, err)
		_ = r.fill(30 << 10)
		require.ErrorIs(t, r.c.Admin().ResumeTransaction(t.Context(), discarded), pocketmq.ErrDiskFull)

		r.consume(pocketmq.ConsumerConfig{}, 0)
		requireWithin(t, time.Minute, "it is refused", func() error { return r.c.Admin().ResumeTransaction(t.Context(), discarded) })
	})
}

// The log stays so small that only its light queues bring the limit near.
func TestManyLightQueuesCountInASmallLog(t *testing.T) {
	t.Parallel()
	const checkpointed = 64 // bytes of a moved message for each of its queues
	for _, delay := range []time.Duration{0, time.Hour} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("delay %v, restarts %v", delay, restarts), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{})})
					p := producer(t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
					m := &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: delay}
					for _, name := range numbers(200) {
						m.LightQueues = append(m.LightQueues, "%LMQ%"+name)
					}
					var err error
					for sent := 0; err == nil; sent++ {
						require.Less(t, sent*len(m.LightQueues)*checkpointed, smallLimit*5/6)
						if restarts {
							require.NoError(t, r.c.Master("broker-a").Close())
							require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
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
			bubble(t, func(t *testing.T) {
				r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
					TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
				if cfg.LiteTopics {
					r.names = 2
				}
				var attempts atomic.Int64
				cfg.Group, cfg.Subscriptions = "G", all("T")
				cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
					if len(m.Body) == 20_000 && attempts.Add(1) == 1 {
						return pocketmq.RetryIn(errTrial, 5*time.Minute)
					}
					return nil
				})
				consumer(t, r.c, cfg)
				require.NoError(t, r.send(20_000))
				for range 80 {
					time.Sleep(3 * time.Second)
					require.NoError(t, r.send(100_000))
				}
				time.Sleep(2 * time.Minute)
				assert.EqualValues(t, 2, attempts.Load())
				if holdsUpOthers := cfg.Orderly || cfg.LiteTopics; !holdsUpOthers {
					assert.Empty(t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
				}
				require.NoError(t, r.send(20_000))
				require.NoError(t, r.send(20_000))
				time.Sleep(10 * time.Second)
				assert.EqualValues(t, 4, attempts.Load(), "the consumer passes the gap")
			})
		})
	}
}

func TestAFullEventLogNamesItsPoppedMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) })})
		_ = r.fill(100_000)
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		time.Sleep(5 * time.Minute)
		require.ErrorContains(t, r.send(200_000), fmt.Sprintf("%d unfinished messages of topic T for consumer group G", r.sent))
		assert.Equal(t, []pocketmq.KeptMessages{{Group: "G", Topic: "T", Messages: int64(r.sent)}}, r.c.Master("broker-a").Status().Kept)
		require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), "G", "T"))
		requireWithin(t, time.Minute, "sends are refused", func() error { return r.send(200_000) })
	})
}

func TestAnOverduePopRetryOutlastsAMaximumAge(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
			TopicMaxAge: map[string]time.Duration{"T": 20 * time.Second}})
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Pop: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, time.Minute) })})
		require.NoError(t, r.send(100_000))
		time.Sleep(time.Second)
		require.NoError(t, co.Close())
		time.Sleep(10 * time.Minute)
		assert.Empty(t, eventsOf[pocketmq.UnconsumedDeleted](&r.events))
		_, handled := r.consume(pocketmq.ConsumerConfig{Pop: true}, 0)
		r.requireConsumed(handled)
	})
}

func TestLiteRetriesAreFreedOnceTheirGroupHasFinishedThemInTheParent(t *testing.T) {
	eachInBubble(t, map[string]bool{"pulls": false, "POP": true}, func(t *testing.T, pop bool) {
		r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{})})
		r.names = 100
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), LiteTopics: true,
			Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return pocketmq.RetryIn(errTrial, 24*time.Hour) })})
		_ = r.fill(48 << 10)
		time.Sleep(30 * time.Second)
		require.NoError(t, co.Close())
		_, handled := r.consume(pocketmq.ConsumerConfig{Pop: pop}, 0)
		r.requireConsumed(handled)
		requireWithin(t, 2*time.Minute, "sends are refused", func() error { return r.send(300 << 10) })
	})
}
