package migrate_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

func TestEachGroupGetsExactlyItsRemainingMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := orders(2, "a", "b")
		cfg.Transport = overFrames()
		from, to := start(t, cfg), start(t, pocketmq.ClusterConfig{Transport: overFrames()})
		from.send(0, 20)
		from.consume(pocketmq.ConsumerConfig{Group: "billing", MaxReconsume: 1}, 25*time.Second, "3")
		from.send(20, 30)
		from.consume(group("audit"), 3*time.Second, "7")
		from.send(30, 40)
		from.publish(timer("timer", time.Hour), &pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 16},
			&pocketmq.Message{
				Topic: "orders", Tag: "paid", Keys: []string{"k1", "k2"}, Flag: 5, Properties: map[string]string{"city": "Köln"},
				Body: bytes.Repeat([]byte{0xFF}, 10_000),
			})
		big := strings.Repeat("\xFF", 10_000)

		report := from.moveTo(to)
		assert.Equal(t, migrate.TopicCounts{Topic: "orders", Messages: count(41, 41, 41), Scheduled: count(2, 2, 2)}, counts(t, report, "orders"))
		assert.Equal(t, count(1, 1, 1), counts(t, report, "%RETRY%audit").Scheduled)
		assert.Equal(t, []migrate.GroupCounts{{Group: "audit", Source: 11, Target: 11}, {Group: "billing", Source: 21, Target: 21}}, report.Groups)
		assert.Empty(t, report.Warnings)
		assert.Equal(t, from.contents("orders"), to.contents("orders"))
		assert.Equal(t, from.contents("%DLQ%billing"), to.contents("%DLQ%billing"))
		dueTimes := func(c cluster) map[string]int64 {
			due := make(map[string]int64)
			for _, s := range mqtest.Scheduled(t, c.Cluster) {
				due[s.MsgID] = s.Due.UnixMilli()
			}
			return due
		}
		assert.Equal(t, dueTimes(from), dueTimes(to))

		for _, c := range from.moveTo(to).Topics {
			assert.Zero(t, c.Messages.Copied+c.Scheduled.Copied, c.Topic)
		}
		dead := mqtest.DeadLetters(t, to.Cluster, "billing")
		require.Len(t, dead, 1)
		assert.Contains(t, dead[0].LastError(), "card declined")
		require.NoError(t, to.Admin().ResendDeadLetter(t.Context(), dead[0]))
		assert.ElementsMatch(t, append(numbers(30, 40), big, "7+"), to.consume(group("audit"), time.Minute))
		require.NoError(t, to.FastForward(t.Context(), time.Hour))
		assert.ElementsMatch(t, append(numbers(20, 40), big, "timer", "level", "3+++"), to.consume(group("billing"), time.Minute))
	})
}

func TestAKeyStaysInOrderAcrossTheMove(t *testing.T) {
	for name, target := range map[string]pocketmq.ClusterConfig{
		"more groups":  {Groups: []pocketmq.BrokerGroup{{Name: "x"}, {Name: "y"}, {Name: "z"}}},
		"fewer queues": orders(1),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from, to := start(t, orders(2, "a", "b")), start(t, target)
				from.send(0, 30)
				from.moveTo(to)
				assert.Equal(t, from.contents("orders"), to.contents("orders"))
				to.send(30, 60)
				queues := make(map[string]pocketmq.MessageQueue)
				for _, m := range to.stored("orders") {
					if q, ok := queues[m.ShardingKey]; ok {
						assert.Equal(t, q, m.Queue, "new sends follow the backlog of %s", m.ShardingKey)
					}
					queues[m.ShardingKey] = m.Queue
				}
			})
		})
	}
}

func TestALaterRunCatchesUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(2, "b")), start(t, pocketmq.ClusterConfig{})
		from.send(0, 10)
		from.consume(group("g"), time.Second)
		from.moveTo(to)
		require.NoError(t, from.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "a"})) // it renumbers the queues
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: 2}))
		from.send(10, 20)
		from.consume(group("g"), time.Second)
		from.send(20, 30)
		assert.Equal(t, count(30, 30, 20), counts(t, from.moveTo(to), "orders").Messages)
		assert.ElementsMatch(t, numbers(20, 30), to.consume(group("g"), time.Second))

		from.send(30, 35)
		from.moveTo(to)
		assert.ElementsMatch(t, numbers(30, 35), to.consume(group("g"), time.Second), "the target's offsets are not lowered")
	})
}

func TestATimerThatFiresBetweenRunsIsDeliveredOnce(t *testing.T) {
	for _, c := range []struct {
		name                     string
		source, target, consumed bool
	}{{"source", true, false, false}, {"target", false, true, false}, {"both", true, true, false}, {"both and consumed", true, true, true}} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
				from.publish(timer("timer", time.Hour), &pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 16})
				from.moveTo(to)
				from.send(0, 3)
				from.consume(group("g"), time.Second)
				want := []string{"timer", "level", "3"}
				if c.source {
					require.NoError(t, from.FastForward(t.Context(), time.Hour))
				}
				if c.consumed {
					from.consume(group("g"), time.Second)
					want = want[2:]
				}
				if c.target {
					require.NoError(t, to.FastForward(t.Context(), time.Hour))
				}
				from.send(3, 4)
				assert.Empty(t, from.moveTo(to).Warnings)
				from.moveTo(to)
				require.NoError(t, to.FastForward(t.Context(), time.Hour))
				assert.Len(t, to.stored("orders"), 6)
				assert.ElementsMatch(t, want, to.consume(group("g"), time.Second))
			})
		})
	}
}

func TestManyScheduledMessagesAreListedInPages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
		var msgs []*pocketmq.Message
		for i := range 1100 {
			msgs = append(msgs, timer(strconv.Itoa(i), time.Hour), &pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 15 + i%2})
		}
		from.publish(msgs...)
		assert.Equal(t, count(2200, 2200, 2200), counts(t, from.moveTo(to), "orders").Scheduled)
		assert.Equal(t, count(2200, 2200, 0), counts(t, from.moveTo(to), "orders").Scheduled)
	})
}

func TestPopProgressIsCarriedWithAttemptsAndDelays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{Transport: overFrames()})
		from.send(0, 10)
		simple := func(c cluster) *pocketmq.SimpleConsumer {
			s, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, Subscriptions: map[string]pocketmq.Filter{"orders": {}}})
			require.NoError(t, err)
			return s
		}
		member := simple(from)
		popped, err := member.Receive(t.Context(), 8, 10*time.Second)
		require.NoError(t, err)
		require.Len(t, popped, 8)
		require.NoError(t, member.ChangeInvisibleDuration(t.Context(), popped[1], 10*time.Minute))
		require.NoError(t, member.ChangeInvisibleDuration(t.Context(), popped[6], 10*time.Minute))
		require.NoError(t, member.Ack(t.Context(), popped[0], popped[2], popped[3], popped[5], popped[7]))
		time.Sleep(11 * time.Second)
		from.moveTo(to)
		require.NoError(t, member.Ack(t.Context(), popped[6]))
		assert.Equal(t, []migrate.GroupCounts{{Group: "g", Source: 4, Target: 4}}, from.moveTo(to).Groups)

		member = simple(to)
		receive := func(wait time.Duration) (got []string) {
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			for m, err := range member.Messages(ctx) {
				if err == nil {
					got = append(got, string(m.Body)+strings.Repeat("+", m.ReconsumeTimes))
					require.NoError(t, member.Ack(t.Context(), m))
				}
			}
			return got
		}
		assert.ElementsMatch(t, []string{"4+", "8", "9"}, receive(9*time.Minute))
		assert.Equal(t, []string{"1+"}, receive(2*time.Minute))
	})
}

func TestTheTargetsOwnMessagesAreNotSkipped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, other, to := start(t, orders(1)), start(t, orders(1)), start(t, orders(1))
		to.send(100, 103)
		other.send(200, 210)
		other.moveTo(to)
		from.send(0, 5)
		from.consume(group("g"), time.Second)
		from.send(5, 8)
		from.moveTo(to)
		assert.Equal(t, count(10, 10, 0), counts(t, other.moveTo(to), "orders").Messages)
		assert.ElementsMatch(t, slices.Concat(numbers(100, 103), numbers(200, 210), numbers(5, 8)), to.consume(group("g"), time.Second))
	})
}

func TestMovingBackCopiesOnlyNewMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		home, away := start(t, orders(2, "a", "b")), start(t, pocketmq.ClusterConfig{})
		home.send(0, 10)
		home.publish(timer("soon", time.Minute), timer("late", time.Hour))
		home.moveTo(away)
		away.send(10, 20)
		assert.Len(t, away.consume(group("g"), 2*time.Minute), 21)
		away.send(20, 25)
		assert.Equal(t, migrate.TopicCounts{Topic: "orders", Messages: count(26, 26, 15), Scheduled: count(1, 1, 0)}, counts(t, away.moveTo(home), "orders"))
		assert.Equal(t, count(26, 26, 0), counts(t, home.moveTo(away), "orders").Messages)
		require.NoError(t, home.FastForward(t.Context(), time.Hour))
		assert.ElementsMatch(t, append(numbers(20, 25), "late"), home.consume(group("g"), time.Second))
	})
}

func TestFaultsDuringARunLeaveNoDuplicates(t *testing.T) {
	for name, strike := range map[string]func(from, to cluster){
		"lost response": func(_, to cluster) {
			to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, DropReply: true, Times: 2})
		},
		"paused target": func(_, to cluster) {
			require.NoError(to.t, to.Pause("a", 0))
			time.AfterFunc(7*time.Second, func() { assert.NoError(to.t, to.Resume("a", 0)) })
		},
		"source failover": func(from, _ cluster) { require.NoError(from.t, from.Kill("a", 0)) },
		"target failover": func(_, to cluster) { require.NoError(to.t, to.Kill("a", 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cfg := orders(2)
				cfg.Groups = []pocketmq.BrokerGroup{{Name: "a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, MaxMessageSize: 512}}}
				from, to := start(t, cfg), start(t, cfg)
				from.send(0, 20)
				from.consume(group("g"), 20*time.Second)
				from.send(20, 40)
				from.publish(timer("timer", time.Hour))
				slow := to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 10 * time.Millisecond, Times: 15})
				time.AfterFunc(55*time.Millisecond, func() {
					assert.Less(t, slow.Hits(), 15, "the copy is under way")
					slow.Remove()
					strike(from, to)
				})
				began := time.Now()
				report := from.moveTo(to)
				assert.Greater(t, time.Since(began), time.Second, "the run has started over")
				assert.Empty(t, report.Warnings)
				assert.Equal(t, from.contents("orders"), to.contents("orders"))
				assert.Len(t, mqtest.Scheduled(t, to.Cluster), 1)
				assert.ElementsMatch(t, numbers(20, 40), to.consume(group("g"), time.Minute))
			})
		})
	}
}

func TestAnInterruptedRunIsContinued(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(2)), start(t, pocketmq.ClusterConfig{})
		from.send(0, 20)
		from.publish(&pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 16})
		to.asRelease()
		to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 10 * time.Millisecond})
		runs := 0
		for err := context.DeadlineExceeded; err != nil; runs++ {
			require.ErrorIs(t, err, context.DeadlineExceeded)
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Millisecond)
			_, err = migrate.Run(ctx, from.endpoint(), to.endpoint(), migrate.Options{})
			cancel()
		}
		assert.Greater(t, runs, 5)
		assert.Equal(t, from.contents("orders"), to.contents("orders"))
		assert.Len(t, mqtest.Scheduled(t, to.Cluster), 1)
	})
}

func TestTopicsThatWereCreatedAgainAreCopiedAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
		recreate := func(c cluster) {
			require.NoError(t, c.Admin().DeleteTopic(t.Context(), "orders"))
			require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "orders", ReadQueues: 1}))
		}
		from.send(0, 5)
		from.moveTo(to)
		recreate(to)
		assert.Equal(t, count(5, 5, 5), counts(t, from.moveTo(to), "orders").Messages)
		recreate(from)
		from.send(5, 12)
		from.moveTo(to)
		assert.Equal(t, numbers(0, 12), bodies(to.stored("orders")))
	})
}

func TestCopiesThatTheTargetHasDeletedAreNotRepeated(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := start(t, orders(1))
		to := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{Retention: time.Minute, CommitLogFileSize: 64 << 10}}}})
		from.send(0, 5)
		from.moveTo(to)
		noise := make([]byte, 40<<10)
		rand.Read(noise)
		for range 6 {
			to.publish(&pocketmq.Message{Topic: "other", Body: noise})
		}
		time.Sleep(10 * time.Minute)
		require.Empty(t, to.stored("orders"))
		from.send(5, 7)
		report := from.moveTo(to)
		assert.Equal(t, numbers(5, 7), bodies(to.stored("orders")))
		assert.Equal(t, []string{"topic orders: retention or compaction at the target has deleted 5 of the 7 messages"}, report.Warnings)
	})
}

func TestTablesAndSettingsAreCarried(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, pocketmq.ClusterConfig{CompactedTopics: map[string]int{"prices": 2}}), start(t, orders(1, "x", "y"))
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "fifo", ReadQueues: 3, Order: true, MessageType: "FIFO", Retention: time.Hour}))
		require.NoError(t, from.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 3}))
		require.NoError(t, from.Admin().SetConsumeMode(t.Context(), "g", "fifo", pocketmq.ConsumeMode{Pop: true}))
		table, err := from.StartTable(t.Context(), pocketmq.TableConfig{Topic: "prices"})
		require.NoError(t, err)
		for i := range 12 {
			require.NoError(t, table.Put(t.Context(), strconv.Itoa(i%4), []byte(strconv.Itoa(i))))
		}
		from.moveTo(to)
		require.NoError(t, table.Delete(t.Context(), "1"))
		from.publish(&pocketmq.Message{Topic: "prices", Keys: []string{"2"}, ShardingKey: "2", Tombstone: true})
		require.NoError(t, from.Admin().Compact(t.Context(), "prices"))
		require.NoError(t, to.Admin().Compact(t.Context(), "prices"))
		assert.Equal(t, int64(2), counts(t, from.moveTo(to), "prices").Messages.Copied)
		table, err = to.StartTable(t.Context(), pocketmq.TableConfig{Topic: "prices"})
		require.NoError(t, err)
		assert.Equal(t, map[string][]byte{"0": []byte("8"), "3": []byte("11")}, maps.Collect(table.All()))

		route, err := to.Admin().Route(t.Context(), "fifo")
		require.NoError(t, err)
		assert.Equal(t, "x:2;y:1", route.OrderConf)
		conn, err := to.Transport().DialBroker(t.Context(), protocol.Dial{Addr: to.Master("y").Addr()})
		require.NoError(t, err)
		defer conn.Close()
		topic, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetTopicConfigRequest{Topic: "fifo"})
		require.NoError(t, err)
		assert.Equal(t, map[string]string{"message.type": "FIFO", "retention.ms": "3600000"}, topic.Config.Attributes.Map())
		g, err := protocol.Call(t.Context(), protocol.FromBrokerConn(conn), &protocol.GetGroupConfigRequest{Group: "g"})
		require.NoError(t, err)
		assert.Equal(t, []any{3, true}, []any{g.Config.RetryMaxTimes, g.Config.RequestModes["fifo"].Pop})
	})
}

func TestLightQueuesKeepTheirOrderAndOffsets(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(4)), start(t, pocketmq.ClusterConfig{})
		send := func(first, end int) {
			for _, body := range numbers(first, end) {
				from.publish(&pocketmq.Message{Topic: "orders", ShardingKey: body, Body: []byte(body), LightQueues: []string{"%LMQ%all", "%LMQ%inbox"}})
			}
		}
		reader := pocketmq.ConsumerConfig{Group: "g", Concurrency: 1, LightParent: "orders", Subscriptions: map[string]pocketmq.Filter{"%LMQ%inbox": {}}}
		send(0, 10)
		from.consume(reader, time.Second)
		send(10, 20)
		from.moveTo(to)
		assert.Equal(t, numbers(10, 20), to.consume(reader, time.Second))
	})
}

func TestASelectedParentBringsTheGroupsOfItsLightQueues(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
		send := func(parent, body string) {
			from.publish(&pocketmq.Message{Topic: parent, Body: []byte(body), LightQueues: []string{"%LMQ%" + parent}})
		}
		reader := func(parent string) pocketmq.ConsumerConfig {
			return pocketmq.ConsumerConfig{Group: parent, LightParent: parent, Subscriptions: map[string]pocketmq.Filter{"%LMQ%" + parent: {}}}
		}
		for _, parent := range []string{"orders", "other"} {
			send(parent, "finished")
			from.consume(reader(parent), time.Second)
			send(parent, "open")
		}
		report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{Topics: []string{"orders"}})
		require.NoError(t, err)
		assert.Equal(t, []migrate.GroupCounts{{Group: "orders", Source: 1, Target: 1}}, report.Groups)
		assert.Equal(t, []string{"open"}, to.consume(reader("orders"), time.Second))
	})
}

func TestAnotherMessageTypeAtTheTargetIsAWarning(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, pocketmq.ClusterConfig{}), start(t, pocketmq.ClusterConfig{})
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeLite}))
		require.NoError(t, to.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", MessageType: pocketmq.MessageTypeNormal}))
		assert.Regexp(t, "type LITE at the source and NORMAL at the target", from.moveTo(to).Warnings)
	})
}

func TestLightMessagesThatHaveLeftTheirParentAreReported(t *testing.T) {
	for _, how := range []string{"deleted", "expired"} {
		t.Run(how, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				cfg := orders(2)
				cfg.TopicRetention, cfg.Subscriptions = map[string]time.Duration{"orders": time.Minute}, map[string][]string{"unstarted": {"%LMQ%inbox"}}
				from, to := start(t, cfg), start(t, pocketmq.ClusterConfig{})
				send := func(first, end int) {
					for _, body := range numbers(first, end) {
						from.publish(&pocketmq.Message{Topic: "orders", Body: []byte(body), LightQueues: []string{"%LMQ%inbox"}})
					}
				}
				reader := pocketmq.ConsumerConfig{Group: "g", Concurrency: 1, LightParent: "orders", Subscriptions: map[string]pocketmq.Filter{"%LMQ%inbox": {}}}
				send(0, 2)
				from.consume(reader, time.Second)
				send(2, 5)
				if how == "deleted" {
					require.NoError(t, from.Admin().DeleteTopic(t.Context(), "orders"))
				}
				time.Sleep(2 * time.Minute)
				send(5, 6)
				report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{})
				require.ErrorIs(t, err, migrate.ErrIncomplete)
				assert.Regexp(t, `group g does not get 3 messages of %LMQ%inbox.*group unstarted does not get 5 `, report.Missing)
				selected, _ := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{Topics: []string{"orders"}})
				assert.Equal(t, report.Missing, selected.Missing)

				assert.Equal(t, numbers(2, 6), from.consume(reader, time.Second))
				require.NoError(t, from.Admin().DeleteGroup(t.Context(), "unstarted"))
				from.moveTo(to)
			})
		})
	}
}

func TestItemsThatCannotBeCopiedAreReported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := start(t, orders(1))
		to := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{MaxMessageSize: 2000, MaxDelay: time.Hour}}}})
		from.send(0, 2)
		sent := from.publish(&pocketmq.Message{Topic: "orders", Body: make([]byte, 3000)}, timer("far", 90*time.Minute))
		from.send(2, 4)
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "closed", Perm: pocketmq.PermWrite}))
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "growing", ReadQueues: 1, WriteQueues: 2}))
		p, err := from.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		require.NoError(t, err)
		_, _ = p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("open")}, func(context.Context) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		})
		report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{})
		require.ErrorIs(t, err, migrate.ErrIncomplete)
		assert.Equal(t, migrate.TopicCounts{Topic: "orders", Messages: count(5, 4, 4), Scheduled: count(1, 0, 0)}, counts(t, report, "orders"))
		missing := strings.Join(report.Missing, "\n")
		assert.Regexp(t, sent[0].MsgID+".*3000 bytes", missing)
		assert.Regexp(t, sent[1].MsgID+".*exceeds the maximum", missing)
		assert.Contains(t, missing, "topic closed: it is not readable")
		assert.NotContains(t, missing, "growing")
		assert.Regexp(t, "open transaction .* producer group shop", missing)
		assert.Equal(t, numbers(0, 4), bodies(to.stored("orders")))
	})
}

func TestADryRunAndASelectionLeaveTheRestAlone(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 2, "other": 1}}), start(t, pocketmq.ClusterConfig{})
		from.send(0, 5)
		from.publish(timer("timer", time.Hour), &pocketmq.Message{Topic: "other", Body: []byte("x"), Delay: time.Hour})
		from.consume(group("g"), time.Second)
		from.consume(pocketmq.ConsumerConfig{Group: "h", Subscriptions: map[string]pocketmq.Filter{"other": {}}}, time.Second)
		before, err := to.Admin().Topics(t.Context())
		require.NoError(t, err)
		var done, total int64
		opts := migrate.Options{Topics: []string{"orders"}, DryRun: true, Progress: func(d, t int64) { done, total = d, t }}
		report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), opts)
		require.NoError(t, err)
		assert.Equal(t, []migrate.TopicCounts{{Topic: "%RETRY%g"}, {Topic: "orders", Messages: count(5, 0, 5), Scheduled: count(1, 0, 1)}}, report.Topics)
		assert.Equal(t, []migrate.GroupCounts{{Group: "g"}}, report.Groups)
		assert.Equal(t, []int64{5, 5}, []int64{done, total})
		after, err := to.Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.Equal(t, before, after)

		opts.DryRun = false
		_, err = migrate.Run(t.Context(), from.endpoint(), to.endpoint(), opts)
		require.NoError(t, err)
		after, err = to.Admin().Topics(t.Context())
		require.NoError(t, err)
		assert.ElementsMatch(t, append(before, "orders", "%RETRY%g"), after)

		_, err = migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{Topics: []string{"ordrs"}})
		assert.ErrorIs(t, err, pocketmq.ErrNotFound)
		assert.ErrorContains(t, err, "did you mean orders?")
	})
}

func TestRunningConsumersOfTheTargetMustNotGetFinishedMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, orders(1))
		from.send(0, 5)
		from.consume(group("g"), time.Second)
		whileConsuming := func() (got []string, err error) {
			timer := time.AfterFunc(time.Second, func() { _, err = migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{}) })
			defer timer.Stop()
			got = to.consume(group("g"), time.Minute)
			return got, err
		}
		got, err := whileConsuming()
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
		assert.Empty(t, got)

		from.moveTo(to)
		from.send(5, 8)
		got, err = whileConsuming()
		assert.NoError(t, err)
		assert.ElementsMatch(t, numbers(5, 8), got)
	})
}

func TestNamespacesAndAccounts(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Topics: map[string]int{"old%orders": 2, "foreign%orders": 1}, ACL: &acl.Config{Accounts: []acl.Account{{AccessKey: "reader", SecretKey: acl.NewCredentials("reader", "reader-secret").SecretKey}}}}
		c := start(t, cfg)
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Namespace: "old", Credentials: c.Credentials()})
		require.NoError(t, err)
		send := func(m *pocketmq.Message) {
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
		}
		send(timer("done", 0))
		send(timer("failed", 0))
		member := pocketmq.ConsumerConfig{Group: "g", Namespace: "old", Credentials: c.Credentials()}
		c.consume(member, time.Second, "failed")
		send(timer("new", 0))
		from, to := c.endpoint(), c.endpoint()
		_, err = migrate.Run(t.Context(), from, to, migrate.Options{})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig, "from is to")

		from.Namespace, to.Namespace, to.Credentials = "old", "new", acl.NewCredentials("reader", "reader-secret")
		_, err = migrate.Run(t.Context(), from, to, migrate.Options{})
		assert.ErrorIs(t, err, pocketmq.ErrAccessDenied)
		assert.ErrorContains(t, err, "target broker")

		to.Credentials = c.Credentials()
		report, err := migrate.Run(t.Context(), from, to, migrate.Options{})
		require.NoError(t, err)
		assert.Len(t, report.Topics, 2)
		member.Namespace = "new"
		assert.ElementsMatch(t, []string{"new", "failed+"}, c.consume(member, time.Minute))
	})
}

func TestABrokerGroupThatIsDownFailsTheRun(t *testing.T) {
	for name, stop := range map[string]func(from cluster){
		"killed": func(from cluster) { require.NoError(from.t, from.Kill("b", 0)) },
		"unknown to the name server": func(from cluster) {
			require.NoError(from.t, errors.Join(from.Kill("b", 0), from.KillNameServer(0), from.RestartNameServer(from.t.Context(), 0)))
		},
		"outside the Cluster, with its own topic": func(from cluster) {
			b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
				Name: "b2", Dir: from.t.TempDir(), NameServers: from.NameServerAddrs(), Transport: from.Transport(), Topics: map[string]int{"own": 1},
			})
			require.NoError(from.t, err)
			require.NoError(from.t, errors.Join(b.Start(from.t.Context()), b.Close()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				from, to := start(t, orders(1, "a", "b")), start(t, pocketmq.ClusterConfig{})
				stop(from)
				time.Sleep(40 * time.Second)
				_, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{})
				assert.Regexp(t, "source: broker group b2? has no master", err)
				_, err = migrate.Export(t.Context(), from.endpoint(), io.Discard, migrate.Options{})
				assert.Regexp(t, "source: broker group b2? has no master", err)
			})
		})
	}
}

func TestASourceThatReusesOffsetsIsNotSkipped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		cfg := orders(1, "a")
		cfg.Dir = t.TempDir()
		from, to := start(t, cfg), start(t, pocketmq.ClusterConfig{})
		from.send(0, 5)
		time.Sleep(time.Minute) // these are flushed
		from.send(5, 8)
		from.moveTo(to)
		require.NoError(t, from.PowerOff("a", 0))
		require.NoError(t, from.Restart(t.Context(), "a", 0))
		require.Len(t, from.stored("orders"), 5)
		from.send(8, 12)
		assert.Equal(t, int64(4), counts(t, from.moveTo(to), "orders").Messages.Copied)
		assert.Zero(t, counts(t, from.moveTo(to), "orders").Messages.Copied)
		assert.Equal(t, numbers(0, 12), bodies(to.stored("orders")))
	})
}

func TestBatchesKeepBornTimes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(benchQueues)), start(t, pocketmq.ClusterConfig{})
		from.sendBatches(400, 50)
		time.Sleep(time.Second)
		from.sendBatches(400, 50)
		sends := to.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage})
		from.moveTo(to)
		assert.EqualValues(t, benchQueues, sends.Hits())
		assert.Equal(t, from.contents("orders"), to.contents("orders"))
	})
}

func TestASourceThatCannotListTimersSaysSo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
		from.asRelease()
		from.publish(timer("timer", time.Hour), &pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 16})
		report, err := migrate.Run(t.Context(), from.endpoint(), to.endpoint(), migrate.Options{})
		require.ErrorIs(t, err, migrate.ErrIncomplete)
		assert.ErrorContains(t, err, "cannot list them")
		assert.Equal(t, count(1, 1, 1), counts(t, report, "orders").Scheduled)
	})
}

func TestDeletedDeadLettersAndWaitsMove(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, from, to := t.Context(), start(t, orders(1)), start(t, pocketmq.ClusterConfig{})
		from.send(0, 6)
		co, err := from.StartConsumer(ctx, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, Concurrency: 1,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				time.Sleep(time.Millisecond)
				if string(m.Body) == "5" {
					return pocketmq.RetryIn(assert.AnError, 47*time.Minute)
				}
				return pocketmq.DeadLetter(assert.AnError)
			})})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.NoError(t, co.Shutdown(ctx))
		letters := from.stored("%DLQ%billing")
		_, err = from.Admin().DeleteDeadLetters(ctx, "billing", []string{letters[0].MsgID, letters[2].MsgID, letters[4].MsgID})
		require.NoError(t, err)

		report := from.moveTo(to)
		assert.Equal(t, count(2, 2, 2), counts(t, report, "%DLQ%billing").Messages)
		assert.Equal(t, []string{"1", "3"}, bodies(to.stored("%DLQ%billing")))
		assert.Empty(t, to.consume(group("billing"), 46*time.Minute))
		assert.Equal(t, []string{"5+"}, to.consume(group("billing"), time.Minute))

		_, err = from.Admin().DeleteDeadLetters(ctx, "billing", []string{letters[3].MsgID})
		require.NoError(t, err)
		from.moveTo(to)
		assert.Equal(t, []string{"1"}, bodies(to.stored("%DLQ%billing")), "a later run")
	})
}
