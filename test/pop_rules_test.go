package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func (p rawPopper) changeWith(m poppedMessage, q protocol.ChangeInvisibleTimeRequest) poppedMessage {
	p.t.Helper()
	q.Ack = m.Ack
	resp, err := protocol.Call(p.t.Context(), p.conn, &q)
	require.NoError(p.t, err)
	m.Receipt = m.Receipt.Changed(resp)
	return m
}

func TestASuspendedDeliveryUsesUpNoAttempt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a")
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 1}))
		waiting, suspend := protocol.PopMessageRequest{Poll: 2 * time.Minute}, protocol.ChangeInvisibleTimeRequest{Invisible: time.Second, Suspend: true}
		p.next(1)
		p.changeWith(p.changeWith(p.pop(waiting)[0], suspend), suspend)
		rig.CrashAndRestart(t, c)
		p = newRawPopper(t, c)
		got := p.pop(waiting)
		require.Equal(t, []string{"a'"}, poppedBodies(got), "two suspensions of the last attempt")
		p.changeWith(p.changeWith(got[0], suspend), protocol.ChangeInvisibleTimeRequest{Invisible: time.Second})
		assert.Empty(t, p.pop(waiting), "the latest change decides")
		assert.Equal(t, []string{"a"}, popDeadLetters(t, c))
	})
}

func TestARenewalKeepsTheReceiptAndMayBeLate(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		_, p := popCluster(t, "a")
		m := p.next(1)[0]
		time.Sleep(61 * time.Second)
		p.changeWith(m, protocol.ChangeInvisibleTimeRequest{Invisible: time.Minute, Renew: true})
		assert.Empty(t, p.next(1))
		assert.NoError(t, p.ack(m))
	})
}

func TestAnOrderedPopRepeatsWhatWasAcknowledgedOutOfOrder(t *testing.T) {
	t.Parallel()
	for most, want := range map[int][]string{3: {"1'", "2", "3"}, 1: {"1'", "2", "3"}} {
		t.Run(fmt.Sprint(most), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := popCluster(t, "0", "1", "2", "3")
				got := p.pop(protocol.PopMessageRequest{MaxMessages: 3, Order: true})
				p.ackAll(got[0], got[2])
				p.changeWith(got[1], protocol.ChangeInvisibleTimeRequest{})
				rig.CrashAndRestart(t, c)
				p = newRawPopper(t, c)
				var again []string
				for range 3 / most {
					got = p.pop(protocol.PopMessageRequest{MaxMessages: most, Order: true})
					p.ackAll(got...)
					again = append(again, poppedBodies(got)...)
				}
				assert.Equal(t, want, again)
				assert.Equal(t, [3]int64{4, 0, 0}, popProgress(t, c))
			})
		})
	}
}

func TestAnOrderedPopWithoutRetriesGivesUpOnOneMessageAtATime(t *testing.T) {
	t.Parallel()
	for name, group := range map[string]pocketmq.GroupConfig{"dead letter": {MaxReconsume: pocketmq.NoRetries}, "dropped": {RetryQueues: -1}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := popCluster(t, "a", "b", "c", "d")
				group.Name = "g"
				require.NoError(t, c.Admin().CreateGroup(t.Context(), group))
				ordered := protocol.PopMessageRequest{Order: true, Poll: 90 * time.Second}
				p.ackAll(p.pop(ordered)[0])
				rig.CrashAndRestart(t, c)
				assert.Equal(t, []string{"c", "d"}, poppedBodies(newRawPopper(t, c).pop(ordered)))
			})
		})
	}
}

func TestAPopConsumerWithoutAdminRightsHasItsGroupsLimit(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := shop(t, over)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "billing", MaxReconsume: 18}))
		var calls atomic.Int32
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Credentials: rig.KeyOf("reader"), Pop: true, Handler: func(context.Context, []*pocketmq.MessageExt) error {
			calls.Add(1)
			return pocketmq.RetryAfter(rig.ErrTrial, 1)
		}})
		mqtest.Publish(t, c, rig.Text("orders", "a"))
		time.Sleep(20 * time.Second)
		assert.EqualValues(t, 19, calls.Load())
		dead := mqtest.DeadLetters(t, c, "billing")
		require.Len(t, dead, 1)
		assert.Equal(t, rig.ErrTrial.Error(), dead[0].LastError())
	})
}

func TestAChangeOfModeRepeatsOnlyUnfinishedMessages(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{true, false} {
		t.Run(fmt.Sprint("from POP ", pop), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 2}})
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pop}))
				var got rig.Inbox
				for range 3 {
					rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), BrokerAssignment: true, MaxReconsume: 2, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
						got.Put("", msgs)
						return failOn("0")(ctx, string(msgs[0].Body))
					}})
				}
				time.Sleep(time.Second)
				sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 80)
				time.Sleep(time.Second)
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: !pop}))
				time.Sleep(time.Minute)
				assert.Equal(t, append([]string{"0", "0"}, rig.Numbers(80)...), got.Bodies())
				assert.Equal(t, []string{"0"}, messageBodies(mqtest.DeadLetters(t, c, "G")))
			})
		})
	}
}

func TestAChangeOfModeRepeatsNothingBehindARunningHandler(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{true, false} {
		t.Run(fmt.Sprint("from POP ", pop), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pop}))
				var got rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), BrokerAssignment: true, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
					assert.Zero(t, msgs[0].ReconsumeTimes)
					got.Put("", msgs)
					if string(msgs[0].Body) == "0" {
						return succeedAfter(30*time.Second)(ctx, "")
					}
					return nil
				}})
				sendCounted(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 40)
				time.Sleep(25 * time.Second)
				require.NoError(t, c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: !pop}))
				time.Sleep(time.Minute)
				assert.Equal(t, append([]string{"0"}, rig.Numbers(40)...), got.Bodies())
			})
		})
	}
}

func TestAPullConsumerCanSeekBackOverWhatPopHasFinished(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, rig.Numbers(30)...)
		p.ackAll(p.next(30)...)
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Subscriptions: rig.All("T")})
		require.NoError(t, err)
		require.NoError(t, co.Seek(t.Context(), rig.Queue("T", "broker-a", 0), 0))
		require.NoError(t, co.Commit(t.Context()))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var got []string
		for m, err := range co.Messages(ctx) {
			if err == nil {
				got = append(got, string(m.Body))
			}
		}
		assert.Equal(t, rig.Numbers(30), got)
	})
}

func TestAPopConsumerHandlesTheDeadLettersOfAnotherGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "first", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(rig.ErrTrial) }})
		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All(message.DLQTopic("first")), Pop: true, MaxReconsume: pocketmq.NoRetries, Handler: got.Handler("")})
		sendBodies(t, c, "a")
		time.Sleep(10 * time.Second)
		assert.Equal(t, []string{"a"}, got.Bodies())
	})
}

func TestTheReceiptOfARetryIsValidWithTheSubscribedTopic(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"dev%T": 1}, Transport: over})
		former := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Namespace: "dev", Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return rig.ErrTrial }})
		mqtest.Publish(t, c, rig.Text("dev%T", "a"))
		time.Sleep(time.Second)
		require.NoError(t, former.Close())
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Namespace: "dev"})
		got := receiveFor(t, co, 15*time.Second)
		require.Len(t, got, 1)
		require.NoError(t, co.ChangeInvisibleDuration(t.Context(), got[0], time.Second))
		receipt, err := protocol.ParseReceipt(got[0].Receipt.String())
		require.NoError(t, err)
		require.NoError(t, co.Ack(t.Context(), &pocketmq.ReceivedMessage{MessageExt: &pocketmq.MessageExt{Message: pocketmq.Message{Topic: got[0].Topic}}, Receipt: receipt}))
		assert.Equal(t, "T", got[0].Topic)
		assert.Empty(t, receiveFor(t, co, 5*time.Second))
	})
}

// likeRocketMQ511 lacks batch acknowledgements and PocketMQ's POP fields. It serves a message
// with innerBatchBody as an inner batch.
func likeRocketMQ511(ctx context.Context, request protocol.Request, broker protocol.Handler) (any, error) {
	asBatches := func(records [][]byte) (extra int64) {
		for i, record := range records {
			if v := message.View(record); slices.Equal(v.Body(), innerBatchBody()) {
				records[i], _ = message.AppendRecord(nil, &message.Record{
					Topic: string(v.Topic()), QueueOffset: v.QueueOffset(), Position: v.Position(), ReconsumeTimes: v.ReconsumeTimes(), BornHost: v.BornHost(), StoreHost: v.StoreHost(),
					SysFlag: message.FlagInnerBatch | message.FlagNeedUnwrap, Properties: string(v.Properties()), Body: v.Body(),
				})
				extra += 2
			}
		}
		return extra
	}
	switch q := request.(type) {
	case *protocol.BatchAckRequest:
		return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "request type 200151 not supported")
	case *protocol.ChangeInvisibleTimeRequest:
		return broker.Handle(ctx, &protocol.ChangeInvisibleTimeRequest{Ack: q.Ack, Invisible: q.Invisible})
	case *protocol.PopMessageRequest:
		plain := *q
		plain.MaxReconsumeTimes = nil
		resp, err := protocol.Call(ctx, broker, &plain)
		if err == nil {
			asBatches(resp.Records)
		}
		return resp, err
	case *protocol.PullMessageRequest:
		if q.Topic != "table" { // which holds one batch
			break
		}
		first := *q
		first.Offset = q.Offset / 3
		resp, err := protocol.Call(ctx, broker, &first)
		if err == nil {
			asBatches(resp.Records)
			resp.NextBeginOffset, resp.MaxOffset = 3*resp.NextBeginOffset, 3*resp.MaxOffset
		}
		return resp, err
	}
	return broker.Handle(ctx, request)
}

func innerBatchBody() (body []byte) {
	for _, name := range []string{"x", "y", "z"} {
		m := message.Message{Keys: []string{name}}
		body = message.AppendBatch(body, 0, []byte(name), m.AppendProperties(nil, "id-"+name))
	}
	return body
}

func TestPopConsumersWorkWithoutBatchAcknowledgements(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		old := rig.EditedTransport{Transport: c.Transport(), Edit: likeRocketMQ511}
		sendBodies(t, c, rig.Numbers(8)...)
		var got rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "push", Subscriptions: rig.All("T"), Transport: old, Pop: true, BatchSize: 4, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			got.Put("", msgs)
			return succeedAfter(70*time.Second)(ctx, "") // each renewal replaces the receipts
		}})
		co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Transport: old})
		require.NoError(t, co.Ack(t.Context(), receiveFor(t, co, time.Second)...))
		assert.Empty(t, receiveFor(t, co, 150*time.Second))
		assert.Equal(t, rig.Numbers(8), got.Bodies())
	})
}

func TestInnerBatchesAreSplit(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T, topic string) (*pocketmq.Cluster, pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, CompactedTopics: map[string]int{"table": 1}})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: topic, Keys: []string{"batch"}, Body: innerBatchBody()})
		return c, rig.EditedTransport{Transport: c.Transport(), Edit: likeRocketMQ511}
	}
	for name, tc := range map[string]struct {
		orderly bool
		want    []string
	}{"push": {false, []string{"x", "y", "y", "z"}}, "orderly": {true, []string{"x", "y", "x", "y", "z"}}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, old := start(t, "T")
				var got rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Transport: old, Pop: true, Orderly: tc.orderly, MaxReconsume: 1, Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
					assert.Len(t, msgs, 1)
					got.Put("", msgs)
					return failOn("y")(ctx, string(msgs[0].Body))
				}})
				time.Sleep(90 * time.Second)
				bodies := got.Bodies()
				for i, a := range got.Arrivals() {
					if tc.orderly {
						bodies[i] = string(a.Msg.Body)
					}
				}
				assert.Equal(t, tc.want, bodies)
				assert.Equal(t, []string{"y"}, messageBodies(mqtest.DeadLetters(t, c, "G")))
			})
		})
	}
	t.Run("SimpleConsumer", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c, old := start(t, "T")
			co := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Transport: old})
			first, err := co.Receive(t.Context(), 2, 0)
			require.NoError(t, err)
			assert.Equal(t, []string{"x", "y"}, receivedBodies(first))
			require.NoError(t, co.Ack(t.Context(), first...))
			assert.Equal(t, []string{"z"}, receivedBodies(receiveFor(t, co, time.Second)))
			again := receiveFor(t, co, time.Minute)
			require.Equal(t, []string{"x", "y", "z"}, receivedBodies(again), "z was not acknowledged")
			require.NoError(t, co.ChangeInvisibleDuration(t.Context(), again[1], time.Minute))
			require.NoError(t, co.Ack(t.Context(), again...))
			assert.Empty(t, receiveFor(t, co, 90*time.Second))
		})
	})
	t.Run("Table", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			c, old := start(t, "table")
			table, err := c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "table", Transport: old})
			require.NoError(t, err)
			time.Sleep(time.Minute)
			for _, key := range []string{"x", "y", "z"} {
				value, _ := table.Get(key)
				assert.Equal(t, key, string(value))
			}
		})
	})
}

func TestACancelledReceiveHandsItsMessagesBack(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		sendBodies(t, c, "a")
		slow := rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{Transport: rig.EditedTransport{Transport: c.Transport(), Edit: func(ctx context.Context, q protocol.Request, broker protocol.Handler) (any, error) {
			if _, ok := q.(*protocol.PopMessageRequest); ok {
				defer time.Sleep(2 * time.Second)
			}
			return broker.Handle(ctx, q)
		}}})
		assert.Empty(t, receiveFor(t, slow, time.Second))
		got := receiveFor(t, rig.SimpleConsumer(t, c, pocketmq.SimpleConsumerConfig{}), 2*time.Second)
		require.Len(t, got, 1)
		assert.Zero(t, got[0].ReconsumeTimes)
	})
}

// A master creates no dead letter in its first seconds, and an ordered queue waits for one.
func TestRetentionReportsWhatAnOrderedQueueHeldBackDuringRestarts(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t))
		require.NoError(t, r.c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: pocketmq.NoRetries}))
		r.send("T", 0, 3, 5)
		ordered := protocol.PopMessageRequest{Order: true, MaxMessages: 1, Invisible: time.Second}
		require.Equal(t, []string{"0"}, poppedBodies(newRawPopper(t, r.c).pop(ordered)))
		for end := time.Now().Add(rig.PastRetention); time.Now().Before(end); {
			rig.CrashAndRestart(t, r.c)
			time.Sleep(8 * time.Second)
			require.Empty(t, newRawPopper(t, r.c).pop(ordered))
		}
		time.Sleep(2 * rig.PastRetention) // the dead letter shares its file with the records that release its original
		assert.Empty(t, newRawPopper(t, r.c).pop(ordered))
		assert.Equal(t, map[string]int64{"g T age": 2, "g %DLQ%g age": 1}, r.lost())
	})
}
