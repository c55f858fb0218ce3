package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The differential suite compares both modes with RocketMQ. These tests cover the warnings, and
// the settings that override strict mode.

const everything = `"subString":"*","subVersion":1`

func TestTheDefaultModeWarnsOnceOfEachMistake(t *testing.T) {
	t.Parallel()
	for want, mistake := range map[string]func(*testing.T, *rig.Wire){
		"group g: consumers of this group subscribe differently": func(t *testing.T, w *rig.Wire) {
			subscribeRaw(w.ToBroker(t), "a", everything)
			subscribeRaw(w.ToBroker(t), "b", `"subString":"x","tagsSet":["x"],"codeSet":[120],"subVersion":2`)
		},
		"group g: two consumers have one client ID": func(t *testing.T, w *rig.Wire) {
			older := w.ToBroker(t)
			subscribeRaw(older, "a", everything)
			subscribeRaw(w.ToBroker(t), "a", everything)
			older.OK(38, rig.Fields("consumerGroup", "g"), "")
		},
		"group g: a consumer's subscription lacks the hash": func(t *testing.T, w *rig.Wire) {
			c := w.ToBroker(t)
			subscribeRaw(c, "a", `"subString":"中","tagsSet":["中"],"codeSet":[224985],"subVersion":1`)
			pullBySubscription(c)
		},
		"group g: a consumer uses an SQL filter": func(t *testing.T, w *rig.Wire) {
			w.ToBroker(t).OK(46, nil, `{"clientId":"a","group":"g","subscriptionData":{"topic":"T","subString":"a > 1","expressionType":"SQL92"}}`)
		},
		"topic T: a topic was deleted and created again": func(t *testing.T, w *rig.Wire) {
			subscribeRaw(w.ToBroker(t), t.Name()+time.Now().String(), everything)
			require.NoError(t, w.Admin().DeleteTopic(t.Context(), "T"))
			require.NoError(t, w.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T"}))
		},
		"topic T: read queues raised": func(t *testing.T, w *rig.Wire) {
			c := w.ToBroker(t)
			c.OK(17, rig.Fields("topic", "T", "defaultTopic", "TBW102", "readQueueNums", 1, "writeQueueNums", 2, "perm", 6, "topicFilterType", "SINGLE_TAG", "order", false), "")
			c.OK(10, goSend("T", 1, ""), "x")
		},
		"topic T: a message names light queues": func(t *testing.T, w *rig.Wire) {
			w.ToBroker(t).OK(10, goSend("T", 0, "INNER_MULTI_DISPATCH\x01%LMQ%a\x02"), "x")
		},
		"topic T: the properties of a message are too large": func(t *testing.T, w *rig.Wire) {
			w.ToBroker(t).OK(10, goSend("T", 0, "color\x01"+strings.Repeat("x", 32700)+"\x02"), "x")
		},
		"topic T: a request lacks the field topicFilterType": func(t *testing.T, w *rig.Wire) {
			w.ToBroker(t).OK(17, rig.Fields("topic", "T", "readQueueNums", 1, "writeQueueNums", 1, "perm", 6), "")
		},
		"topic T: a producer recalls a message": func(t *testing.T, w *rig.Wire) {
			p := rig.Producer(t, w.Cluster, pocketmq.ProducerConfig{})
			sent, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Hour})
			require.NoError(t, err)
			_, err = p.Recall(t.Context(), "T", sent.RecallHandle)
			require.NoError(t, err)
		},
		"topic DefaultCluster_REPLY_TOPIC: a reply has no body": func(t *testing.T, w *rig.Wire) {
			w.ToBroker(t).Call(324, goSend("DefaultCluster_REPLY_TOPIC", 0, "REPLY_TO_CLIENT\x01a\x02"), "")
		},
		"topic DefaultCluster_REPLY_TOPIC: a requester got a reply before": func(t *testing.T, w *rig.Wire) {
			w.Inject(pocketmq.Fault{Code: protocol.CodeHeartbeat, Group: "requester", Err: pocketmq.ErrBrokerBusy})
			replier := rig.Producer(t, w.Cluster, pocketmq.ProducerConfig{})
			c := rig.Consumer(t, w.Cluster, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				_, err := replier.Reply(ctx, msgs[0], &pocketmq.Message{Body: []byte("x")})
				return err
			}})
			_, err := rig.Producer(t, w.Cluster, pocketmq.ProducerConfig{Group: "requester"}).Request(t.Context(), rig.Text("T", "x"))
			require.NoError(t, err)
			require.NoError(t, c.Close())
		},
		"topic T: a transaction was decided after": func(t *testing.T, w *rig.Wire) {
			c := w.ToBroker(t)
			send := goSend("T", 0, "TRAN_MSG\x01true\x02PGROUP\x01p\x02CHECK_IMMUNITY_TIME_IN_SECONDS\x011\x02")
			send[slices.IndexFunc(send, func(f remoting.Field) bool { return f.Name == "bornTimestamp" })].Value = fmt.Sprint(time.Now().UnixMilli())
			f := c.OK(10, send, "x")
			time.Sleep(7 * time.Second)
			c.OK(37, rig.Fields("producerGroup", "p", "tranStateTableOffset", rig.FieldOf(f, "queueOffset"), "commitLogOffset", mustPosition(t, rig.FieldOf(f, "msgId")),
				"commitOrRollback", 8, "msgId", rig.FieldOf(f, "msgId")), "")
		},
	} {
		t.Run(want, func(t *testing.T) {
			rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
				for range 2 {
					mistake(t, w)
					time.Sleep(time.Second)
				}
				require.Len(t, w.Warnings(), 1)
				assert.True(t, strings.HasPrefix(w.Warnings()[0], want), w.Warnings()[0])
				assert.Contains(t, w.Warnings()[0], "Apache RocketMQ")
				require.NoError(t, w.Reset(t.Context()))
				assert.Empty(t, w.Warnings())
			})
		})
	}
}

func TestAStrictBrokerWarnsOfLightQueuesThatItIgnores(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: true}, func(t *testing.T, w *rig.Wire) {
		w.ToBroker(t).OK(10, goSend("T", 0, "INNER_MULTI_DISPATCH\x01%LMQ%a\x02"), "x")
		require.Len(t, w.Warnings(), 1)
		assert.Contains(t, w.Warnings()[0], "light queues")
	})
}

func TestAReconnectionAndARecreationWithoutSubscribersAreNoMistakes(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, func(t *testing.T, w *rig.Wire) {
		require.NoError(t, w.Admin().DeleteTopic(t.Context(), "T"))
		subscribeRaw(w.ToBroker(t), "a", everything)
		require.NoError(t, w.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T"}))
		newer := w.ToBroker(t)
		subscribeRaw(newer, "a", everything)
		newer.OK(38, rig.Fields("consumerGroup", "g"), "")
		assert.Empty(t, w.Warnings())
	})
}

func TestEnabledKeysTurnAFeatureOnWithoutAWarning(t *testing.T) {
	start := func(t *testing.T, strict bool, keys ...string) (*pocketmq.Cluster, error) {
		c := rig.Run(t, pocketmq.ClusterConfig{Strict: strict, Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{EnabledKeys: keys}}}})
		_, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("a > 1")}})
		return c, err
	}
	rig.Bubble(t, func(t *testing.T) {
		_, err := start(t, true)
		require.ErrorIs(t, err, pocketmq.ErrNotSupported)
		for _, strict := range []bool{true, false} {
			c, err := start(t, strict, "enablePropertyFilter")
			require.NoError(t, err)
			assert.Empty(t, c.Warnings())
		}
		_, err = pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{EnabledKeys: []string{"sql"}}}}})
		assert.ErrorContains(t, err, `EnabledKeys has "sql", but may have only enablePropertyFilter`)
	})
}

func TestAStrictBrokerKeepsWhatItsSettingsPromise(t *testing.T) {
	t.Parallel()
	for name, promise := range map[string]func(*pocketmq.ClusterConfig){
		"declared":       func(cfg *pocketmq.ClusterConfig) { cfg.Subscriptions = map[string][]string{"g": {"T"}} },
		"KeepUnconsumed": func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Config.KeepUnconsumed = true },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := pocketmq.ClusterConfig{Strict: true, Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}}}
			promise(&cfg)
			rig.OnWire(t, cfg, func(t *testing.T, w *rig.Wire) {
				assert.Equal(t, "0", rig.FieldOf(w.ToBroker(t).OK(14, rig.Fields("consumerGroup", "g", "topic", "T", "queueId", 0), ""), "offset"))
			})
		})
	}
}

func TestAStrictBrokerChecksATransactionAsEarlyAsRocketMQ(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, began, checked := rig.Run(t, pocketmq.ClusterConfig{Strict: true, Topics: map[string]int{"T": 1}}), time.Now(), make(chan time.Time, 1)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "p", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			checked <- time.Now()
			return pocketmq.TransactionCommit, nil
		}})
		_, err := p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")}, func(context.Context) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		})
		require.NoError(t, err)
		assert.WithinRange(t, <-checked, began.Add(6*time.Second), began.Add(36*time.Second))
	})
}

func TestAPresetOfTimingsKeepsTheTransactionTimingOfTheMode(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		strict   bool
		timings  pocketmq.Timings
		from, to time.Duration
	}{
		"FastRetries":    {true, mqtest.FastRetries(), 6 * time.Second, 7 * time.Second},
		"With":           {true, mqtest.FastRetries().With(pocketmq.Timings{Rebalance: time.Second}), 6 * time.Second, 7 * time.Second},
		"DefaultTimings": {true, pocketmq.DefaultTimings(), 6 * time.Second, 36 * time.Second},
		"own value":      {true, pocketmq.Timings{TransactionImmunity: time.Minute}, time.Minute, 90 * time.Second},
		"default mode":   {false, mqtest.FastRetries(), time.Minute, 61 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, checked := rig.Run(t, pocketmq.ClusterConfig{Strict: tc.strict, Timings: tc.timings, Topics: map[string]int{"T": 1}}), make(chan time.Time, 1)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "p", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
					checked <- time.Now()
					return pocketmq.TransactionCommit, nil
				}})
				began := time.Now()
				_, err := p.SendInTransaction(t.Context(), rig.Text("T", "x"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
				require.NoError(t, err)
				assert.WithinRange(t, <-checked, began.Add(tc.from), began.Add(tc.to))
			})
		})
	}
}

// pullBySubscription pulls T for group g with the filter of the connection's heartbeat.
func pullBySubscription(c *rig.RawClient) {
	c.T.Helper()
	c.Call(11, rig.Fields("consumerGroup", "g", "topic", "T", "queueId", 0, "queueOffset", 0, "maxMsgNums", 1, "sysFlag", 0, "commitOffset", 0, "suspendTimeoutMillis", 0, "subVersion", 1), "")
}

func TestBothModesWarnOfASubscriptionWithoutTheRightHashes(t *testing.T) {
	t.Parallel()
	for subscription, warnings := range map[string]int{
		`"subString":"中","tagsSet":["中"],"codeSet":[224985]`:           1,
		`"subString":"a||b","tagsSet":["a","b"],"codeSet":[97]`:        1,
		`"subString":"a","tagsSet":["a"]`:                              1,
		`"subString":"a || b","codeSet":[1,2]`:                         1,
		`"subString":"a || b","tagsSet":["a"],"codeSet":[97]`:          1,
		`"subString":"a || b","tagsSet":["a "," b"],"codeSet":[97,98]`: 0,
		`"subString":"a"`: 1,
		`"subString":""`:  1,
		`"subString":"中||a","tagsSet":["中","a"],"codeSet":[97,20013]`: 0,
		`"subString":"a","codeSet":[97]`:                              0,
		`"subString":"*","tagsSet":["*"]`:                             0,
	} {
		for _, strict := range []bool{false, true} {
			t.Run(fmt.Sprint(subscription, " strict=", strict), func(t *testing.T) {
				rig.OnWire(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Strict: strict}, func(t *testing.T, w *rig.Wire) {
					c := w.ToBroker(t)
					subscribeRaw(c, "a", subscription+`,"subVersion":1`)
					pullBySubscription(c)
					assert.Len(t, w.Warnings(), warnings)
				})
			})
		}
	}
}

func TestAStrictBrokerWarnsOfASendToAnUnreadQueue(t *testing.T) {
	rig.OnWire(t, pocketmq.ClusterConfig{Strict: true}, func(t *testing.T, w *rig.Wire) {
		require.NoError(t, w.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 2}))
		w.ToBroker(t).OK(10, goSend("T", 1, ""), "x")
		require.Len(t, w.Warnings(), 1)
		assert.Contains(t, w.Warnings()[0], "topic T: a message was sent to a queue that consumers do not read")
	})
}

func TestAnAddedBrokerGroupInheritsEnabledKeys(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Strict: true, Topics: map[string]int{"T": 1},
			Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{EnabledKeys: []string{"enablePropertyFilter"}}}}})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("x IS NULL")}, Handler: in.Handler("one")})
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "b"}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for i := range 4 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
		}
		time.Sleep(2 * time.Minute)
		assert.Len(t, in.Arrivals(), 4)
	})
}

func TestLightQueuesNeedBothOfApachesKeys(t *testing.T) {
	for warnings, keys := range [][]string{{"enableLmq", "enableMultiDispatch"}, {"enableLmq"}} {
		cfg := pocketmq.ClusterConfig{Strict: true, Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{EnabledKeys: keys}}}}
		t.Run(strings.Join(keys, ","), func(t *testing.T) {
			rig.OnWire(t, cfg, func(t *testing.T, w *rig.Wire) {
				w.ToBroker(t).OK(10, goSend("T", 0, "INNER_MULTI_DISPATCH\x01%LMQ%a\x02"), "x")
				assert.Len(t, w.Warnings(), warnings)
			})
		})
	}
}

func TestConsumersThatSubscribeAfterTheirStartMakeNoMistake(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2, "U": 2}})
		var in rig.Inbox
		start := func() *pocketmq.Consumer {
			return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("any")})
		}
		for range 2 {
			require.NoError(t, start().Subscribe(t.Context(), "U", pocketmq.Filter{}))
		}
		time.Sleep(time.Minute)
		assert.Empty(t, c.Warnings())

		require.NoError(t, start().Close())
		assert.Len(t, c.Warnings(), 1, "a consumer that differs until it leaves, however soon")
	})
}

func TestGRPCConsumersOfAGroupMayReadDifferentTopics(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		join := func(id, topic, expression string) {
			_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.Dial(t, c, "broker-a")), &protocol.HeartbeatRequest{ClientID: id, GRPCAddr: "127.0.0.1:1",
				Consumers: []protocol.ConsumerData{{Group: "g", Subscriptions: []protocol.Subscription{protocol.SubscriptionOf(topic, expression, nil, nil, 1)}}}})
			require.NoError(t, err)
			time.Sleep(5 * time.Second)
		}
		join("a", "T", "*")
		join("b", "U", "*")
		assert.Empty(t, c.Warnings())
		join("c", "U", "x")
		assert.Len(t, c.Warnings(), 1, "two filters of one topic")
	})
}

func TestDeletingARunningConsumerGroupRecreatesNoTopicByMistake(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("one")})
		require.NoError(t, c.Admin().DeleteGroup(t.Context(), "g"))
		time.Sleep(2 * time.Minute)
		assert.Empty(t, c.Warnings())
	})
}
