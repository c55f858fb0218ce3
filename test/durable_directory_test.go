package pocketmq_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// directoryRig starts clusters on one directory. The first one is durable.
type directoryRig struct {
	*retentionRig
	cfg pocketmq.ClusterConfig
}

func newDirectoryRig(t *testing.T, change ...func(*pocketmq.ClusterConfig)) *directoryRig {
	var used *pocketmq.ClusterConfig
	r := newDurableRig(t, append(change, func(cfg *pocketmq.ClusterConfig) { used = cfg })...)
	return &directoryRig{r, *used}
}

func declaring(groups ...string) func(*pocketmq.ClusterConfig) {
	return func(cfg *pocketmq.ClusterConfig) {
		cfg.Subscriptions = make(map[string][]string)
		for _, group := range groups {
			cfg.Subscriptions[group] = []string{"T"}
		}
	}
}

func (r *directoryRig) reopen(durable bool) {
	rig.Stop(r.t, r.c)
	time.Sleep(time.Second)
	r.cfg.Durable = durable
	r.c = rig.Run(r.t, r.cfg)
	time.Sleep(time.Millisecond) // that of the start may count as durable
	r.p = rig.Producer(r.t, r.c, pocketmq.ProducerConfig{})
	rig.Consumer(r.t, r.c, pocketmq.ConsumerConfig{Group: "noise", Subscriptions: rig.All("noise"), Handler: new(rig.Inbox).Handler("")})
}

func (r *retentionRig) sendMessage(m pocketmq.Message, body string) {
	m.Topic, m.Body = "T", []byte(body)
	require.NoError(r.t, rig.ErrorOf(r.p.Send(r.t.Context(), &m)))
}

// deciding starts a producer that responds to every check with a state.
func (r *retentionRig) deciding(state pocketmq.TransactionState) *pocketmq.Producer {
	return rig.Producer(r.t, r.c, pocketmq.ProducerConfig{CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return state, nil
	}})
}

func (r *retentionRig) openTransaction(body string) {
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	require.NoError(r.t, rig.ErrorOf(r.deciding(pocketmq.TransactionUnknown).SendInTransaction(r.t.Context(), rig.Text("T", "%s", body), undecided)))
}

func TestAStartWithoutDurableDeletesOnlyItsOwnMessages(t *testing.T) {
	rig.EachInBubble(t, map[string]func(*directoryRig){
		"closed":   func(*directoryRig) {},
		"power":    func(r *directoryRig) { require.NoError(r.t, r.c.PowerOff("broker-a", 0)) },
		"twice":    func(r *directoryRig) { r.reopen(false) },
		"for size": func(r *directoryRig) { r.cfg.Groups[0].Config.RetentionBytes = 3 * rig.SmallFile },
		"restored": func(r *directoryRig) {
			r.cfg.Dir = r.t.TempDir()
			require.NoError(r.t, r.c.Backup(r.t.Context(), r.cfg.Dir))
		},
		"upgraded": func(r *directoryRig) { // earlier releases wrote no record
			require.NoError(r.t, os.Remove(filepath.Join(r.cfg.Dir, "broker-a-0", "config", "durable.json")))
			r.reopen(true)
		},
		"corrupt record": func(r *directoryRig) {
			require.NoError(r.t, os.WriteFile(filepath.Join(r.cfg.Dir, "broker-a-0", "config", "durable.json"), []byte("x"), 0o644))
		},
	}, func(t *testing.T, before func(*directoryRig)) {
		r := newDirectoryRig(t, declaring("g", "pops"))
		r.send("T", 0, 5, 1)
		before(r)
		r.reopen(false)
		r.send("T", 5, 12, 1)
		assert.Contains(t, r.c.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Group: "g", Topic: "T", Messages: 5})
		r.outlastRetention()
		assert.EqualValues(t, 7, r.lost()["g T age"]+r.lost()["g T size"])
		assert.Equal(t, rig.Numbers(5), r.receive("T"))
		assert.Equal(t, rig.Numbers(5), r.consume(pocketmq.ConsumerConfig{Group: "pops", Pop: true}))
		r.outlastRetention()
		assert.Zero(t, r.stored("T"))
		assert.EqualValues(t, 7, r.lost()["g T age"]+r.lost()["g T size"], "each loss is reported once")
	})
}

func TestAStartWithoutDurableWarnsUntilTheDurableMessagesAreFinished(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, declaring("g"))
		r.sendMessage(pocketmq.Message{Delay: 3 * time.Minute}, "0")
		warns := func() bool {
			var log rig.WarningLines
			r.cfg.Logger = log.Logger()
			r.reopen(false)
			time.Sleep(150 * time.Second)
			return strings.Contains(log.String(), "the directory was durable")
		}
		assert.True(t, warns())
		assert.True(t, warns(), "the message is scheduled")
		assert.True(t, warns(), "the message is unconsumed")
		assert.Equal(t, rig.Numbers(1), r.receive("T"))
		time.Sleep(time.Minute)
		assert.False(t, warns())
	})
}

func TestAStartWithoutDurableSyncsTheRetryOfADurableMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, declaring("g"))
		r.send("T", 0, 1, 0)
		r.cfg.Timings.FlushInterval = time.Hour
		r.reopen(false)
		r.consume(pocketmq.ConsumerConfig{Group: "g", Handler: func(context.Context, []*pocketmq.MessageExt) error { return rig.ErrTrial }})
		time.Sleep(6 * time.Second) // the offsets are saved
		require.NoError(t, r.c.PowerOff("broker-a", 0))
		time.Sleep(time.Minute)
		r.reopen(false)
		assert.Equal(t, rig.Numbers(1), r.receive("T"))
	})
}

func TestAStartWithoutDurableKeepsATopicForItsFirstSubscription(t *testing.T) {
	type reading struct {
		m   pocketmq.Message
		cfg pocketmq.ConsumerConfig
	}
	rig.EachInBubble(t, map[string]reading{
		"pulls": {},
		"POP":   {cfg: pocketmq.ConsumerConfig{Pop: true}},
		"lite":  {pocketmq.Message{LiteTopic: "name"}, pocketmq.ConsumerConfig{LiteTopics: true}},
		"light": {pocketmq.Message{LightQueues: []string{"%LMQ%q"}}, pocketmq.ConsumerConfig{LightParent: "T", Subscriptions: rig.All("%LMQ%q")}},
	}, func(t *testing.T, tc reading) {
		r := newDirectoryRig(t)
		for _, durable := range []bool{false, true, false} {
			r.reopen(durable)
			r.sendMessage(tc.m, map[bool]string{true: "kept", false: "weak"}[durable])
			r.outlastRetention()
		}
		tc.cfg.Group = "g"
		assert.Equal(t, []string{"kept"}, r.consume(tc.cfg))
		r.outlastRetention()
		assert.Zero(t, r.stored("T"))
		assert.Empty(t, r.lost())
	})
}

func TestADurableMessageStaysDurableWhenItIsDeliveredLater(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, declaring("g"))
		for _, delay := range []pocketmq.Message{{DelayLevel: 3}, {DelayLevel: 8}, {Delay: 5 * time.Second}, {Delay: 4 * time.Minute}} {
			r.sendMessage(delay, "delayed")
		}
		r.openTransaction("committed")
		r.reopen(false)
		r.sendMessage(pocketmq.Message{DelayLevel: 3}, "weak")
		r.sendMessage(pocketmq.Message{Delay: 4 * time.Minute}, "weak")
		r.outlastRetention()
		r.deciding(pocketmq.TransactionCommit)
		time.Sleep(time.Minute)
		r.reopen(false)
		r.outlastRetention()
		assert.Equal(t, []string{"committed", "delayed", "delayed", "delayed", "delayed"}, r.receive("T"))
		assert.Equal(t, map[string]int64{"g T age": 2}, r.lost())
	})
}

func TestTheRetriesAndDeadLettersOfADurableMessageAreDurable(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pulls": false, "POP": true}, func(t *testing.T, pop bool) {
		r := newDirectoryRig(t, declaring("g"))
		r.sendMessage(pocketmq.Message{}, "retried")
		r.sendMessage(pocketmq.Message{Tag: "dead"}, "dead")
		r.reopen(false)
		r.sendMessage(pocketmq.Message{Tag: "dead"}, "weak")
		r.consume(pocketmq.ConsumerConfig{Group: "g", Pop: pop, Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.Tag == "dead" {
				return pocketmq.DeadLetter(rig.ErrTrial)
			}
			return rig.ErrTrial
		})})
		r.outlastRetention()
		assert.Equal(t, []string{"retried"}, r.consume(pocketmq.ConsumerConfig{Group: "g", Pop: pop}))
		letters, err := r.c.Admin().DeadLetters(t.Context(), "g", pocketmq.Query{})
		require.NoError(t, err)
		assert.Equal(t, []string{"dead"}, textsOfLetters(letters))
	})
}

func TestAReplicaThatNeverHadDurableKeepsDurableMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t)
		r.send("T", 0, 5, 1)
		rig.WithFailover(&r.cfg)
		r.reopen(false)
		time.Sleep(time.Minute)
		r.send("T", 5, 9, 1)
		require.NoError(t, r.c.Kill("broker-a", 0))
		time.Sleep(time.Minute)
		r.outlastRetention()
		assert.Equal(t, rig.Numbers(5), r.receive("T"))
	})
}

func withSmallestLimit(cfg *pocketmq.ClusterConfig) {
	cfg.Groups = rig.Pair(0, pocketmq.BrokerConfig{MaxBytes: 4 << 20})
}

// sendLarge sends up to n messages of 64 KiB, and stops at an error.
func (r *retentionRig) sendLarge(n int) (sent int, _ error) {
	p := rig.Producer(r.t, r.c, pocketmq.ProducerConfig{CompressOver: -1, Retries: -1})
	for ; sent < n; sent++ {
		if _, err := p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 64<<10)}); err != nil {
			return sent, err
		}
		time.Sleep(time.Second) // with AsyncFlush, a deletion may wait for the next sync
	}
	return sent, nil
}

func TestAFullDirectoryDrainsWithoutDurable(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pulls": false, "POP": true}, func(t *testing.T, pop bool) {
		r := newDirectoryRig(t, declaring("g"), withSmallestLimit)
		sent, err := r.sendLarge(100)
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		r.reopen(false)
		var in rig.Inbox
		rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Pop: pop, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			if msgs[0].ReconsumeTimes == 0 {
				return rig.ErrTrial
			}
			return in.Handler("")(ctx, msgs)
		}})
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute) // a full broker retries few at a time
		defer cancel()
		require.NoError(t, r.c.WaitConsumed(ctx, "g"))
		time.Sleep(20 * time.Second)
		assert.Equal(t, sent, len(in.Bodies()))
		assert.NoError(t, rig.ErrorOf(r.sendLarge(20)))
	})
}

func TestAStartWithoutDurableStaysWithinItsLimit(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, declaring("g"), withSmallestLimit)
		r.send("T", 0, 5, 0)
		r.reopen(false)
		for range 1300 {
			r.sendMessage(pocketmq.Message{}, string(make([]byte, 4000)))
			time.Sleep(50 * time.Microsecond) // the limit is reached before the first periodic flush
		}
		got := r.receive("T")
		assert.Subset(t, got, rig.Numbers(5))
		assert.EqualValues(t, 1305-len(got), r.lost()["g T space"])
	})
}

func TestALiteGroupReleasesNoDurableMessageWithoutAName(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t)
		r.sendMessage(pocketmq.Message{}, "unnamed")
		r.sendMessage(pocketmq.Message{LiteTopic: "name"}, "named")
		r.reopen(false)
		require.Equal(t, []string{"named"}, r.consume(pocketmq.ConsumerConfig{Group: "lite", LiteTopics: true}))
		r.outlastRetention()
		assert.Equal(t, []string{"unnamed"}, r.receive("T"))
	})
}

// TestNoPathDropsADurableMessage follows the list in docs/internals/durable.md.
func TestNoPathDropsADurableMessage(t *testing.T) {
	put := func(r *directoryRig, c pocketmq.TopicConfig) {
		c.Name = "T"
		require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), c))
	}
	rig.EachInBubble(t, map[string]func(*directoryRig){
		"the topic's retention": func(r *directoryRig) { put(r, pocketmq.TopicConfig{ReadQueues: 4, Retention: time.Second}) },
		"size": func(r *directoryRig) {
			r.cfg.Groups[0].Config.RetentionBytes = 3 * rig.SmallFile
			r.reopen(true)
		},
		"a full disk": func(r *directoryRig) {
			require.NoError(r.t, r.c.FullDisk("broker-a", 0, true))
			time.Sleep(rig.PastRetention)
			require.NoError(r.t, r.c.FullDisk("broker-a", 0, false))
			time.Sleep(time.Minute)
		},
		"fewer configured queues": func(r *directoryRig) {
			r.cfg.Topics["T"] = 1
			r.reopen(true)
		},
		"fewer queues": func(r *directoryRig) {
			put(r, pocketmq.TopicConfig{ReadQueues: 1})
			require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "g", "T"))
			put(r, pocketmq.TopicConfig{ReadQueues: 1})
		},
		"fewer queues without Durable": func(r *directoryRig) {
			r.reopen(false)
			put(r, pocketmq.TopicConfig{ReadQueues: 1})
		},
		"an expired subscription": func(r *directoryRig) {
			require.NoError(r.t, rig.ErrorOf(r.c.Admin().ResetOffsets(r.t.Context(), "noise", "T", time.UnixMilli(1))))
			require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "other", "T"))
			time.Sleep(2 * rig.PastRetention)
			r.send("T", 8, 12, 1) // these are not kept for it
			r.consume(pocketmq.ConsumerConfig{Group: "other"})
		},
		"a lost table of topics": func(r *directoryRig) {
			require.NoError(r.t, r.c.Kill("broker-a", 0))
			files, _ := filepath.Glob(filepath.Join(r.cfg.Dir, "broker-a-0", "config", "topics.json*"))
			for _, file := range files {
				require.NoError(r.t, os.Remove(file))
			}
			delete(r.cfg.Topics, "T")
			r.reopen(true)
		},
	}, func(t *testing.T, path func(*directoryRig)) {
		r := newDirectoryRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Topics["T"] = 4 })
		for i := range 8 {
			require.NoError(t, rig.ErrorOf(r.p.SendTo(t.Context(), rig.Queue("T", "broker-a", i%4), rig.Text("T", "%d", i))))
		}
		path(r)
		r.outlastRetention()
		assert.Equal(t, rig.Numbers(8), r.receive("T"))
	})
}

func TestFewerQueuesTakeEffectOnceTheirDurableMessagesAreConsumed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Topics["T"] = 4 })
		require.NoError(t, rig.ErrorOf(r.p.SendTo(t.Context(), rig.Queue("T", "broker-a", 3), rig.Text("T", "0"))))
		for _, read := range []int{4, 1} {
			require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
			got, err := r.c.Admin().TopicSettings(t.Context(), "T")
			require.NoError(t, err)
			assert.Equal(t, [2]int{read, 1}, [2]int{got[0].ReadQueues, got[0].WriteQueues})
			assert.Empty(t, got[0].Attributes)
			r.receive("T")
		}
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}

func TestDurableKeepsAQueueThatIsNotReadable(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDurableRig(t, declaring("g"), func(cfg *pocketmq.ClusterConfig) { cfg.Strict = true })
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{ReadQueues: new(1), WriteQueues: new(2)}))
		require.NoError(t, rig.ErrorOf(r.p.SendTo(t.Context(), rig.Queue("T", "broker-a", 1), rig.Text("T", "0"))))
		r.outlastRetention()
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{ReadQueues: new(2)}))
		assert.Equal(t, rig.Numbers(1), r.receive("T"))
	})
}

func TestALiteTopicWithADurableMessageDoesNotExpire(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"with Durable": true, "without": false}, func(t *testing.T, durable bool) {
		r := newDirectoryRig(t, declaring("g"))
		require.NoError(t, r.c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
		r.sendMessage(pocketmq.Message{LiteTopic: "name"}, "0")
		r.reopen(durable)
		time.Sleep(20 * time.Minute)
		assert.Equal(t, rig.Numbers(1), r.consume(pocketmq.ConsumerConfig{Group: "g", LiteTopics: true}))
	})
}

func TestCompactionSparesUnconsumedDurableValues(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"with Durable": true, "without": false}, func(t *testing.T, durable bool) {
		r := newDirectoryRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.CompactedTopics = map[string]int{"table": 1} })
		r.receive("table")
		r.send("table", 0, 1, 0)
		r.reopen(durable)
		r.send("table", 0, 1, 0)
		require.NoError(t, r.c.Admin().Compact(t.Context(), "table"))
		assert.Len(t, r.receive("table"), 2)
	})
}

func TestDurableKeepsADiscardedTransactionUntilItIsConsumed(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const discarded = message.DiscardedTransactionTopic
		r := newDirectoryRig(t, func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Config.TransactionMaxChecks = 1 })
		r.openTransaction("0")
		r.outlastRetention()
		r.openTransaction("1")
		r.reopen(false)
		r.deciding(pocketmq.TransactionUnknown)
		r.outlastRetention()
		r.outlastRetention()
		assert.Contains(t, r.c.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Topic: discarded, Messages: 2})
		assert.Equal(t, rig.Numbers(2), r.receive(discarded))
		r.outlastRetention()
		assert.Zero(t, r.stored(discarded))
	})
}

func TestTheFirstQueryAfterARestoreIsComplete(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t)
		r.send("T", 0, 1, 0)
		r.cfg.Dir = t.TempDir()
		require.NoError(t, r.c.Backup(t.Context(), r.cfg.Dir))
		r.reopen(true)
		r.send("T", 1, 10, 0)
		newest, err := r.c.Admin().Search(t.Context(), "T", pocketmq.Query{Max: 2})
		require.NoError(t, err)
		assert.Equal(t, []string{"9", "8"}, textsOfLetters(newest))
	})
}
