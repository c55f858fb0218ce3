package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func bySQL(expr string) map[string]pocketmq.Filter {
	return map[string]pocketmq.Filter{"T": pocketmq.SQL(expr)}
}

// withN is a message of T whose body and property n are n.
func withN(n int) *pocketmq.Message {
	m := rig.Text("T", "%d", n)
	m.Tag, m.Properties = "tag", map[string]string{"n": strconv.Itoa(n)}
	return m
}

// sendWithN sends withN(from) to withN(to-1) as one batch.
func sendWithN(t testing.TB, p *pocketmq.Producer, from, to int) {
	t.Helper()
	var batch []*pocketmq.Message
	for n := from; n < to; n++ {
		batch = append(batch, withN(n))
	}
	_, err := p.SendBatch(t.Context(), batch)
	require.NoError(t, err)
}

func sqlPull(expr string, offset int64, suspend time.Duration) *protocol.PullMessageRequest {
	return &protocol.PullMessageRequest{Group: "g", Topic: "T", Offset: offset, MaxMessages: 32, Suspend: suspend, HasExpression: true, Expression: expr, ExpressionType: "SQL92"}
}

func TestSQLSelectsMessagesAndOffsetsPassTheRest(t *testing.T) {
	scenario := func(t *testing.T, over pocketmq.Transport) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for _, properties := range []map[string]string{nil, {"n": "no number"}} {
			_, err := p.Send(ctx, &pocketmq.Message{Topic: "T", Tag: "tag", Properties: properties, Body: []byte("x")})
			require.NoError(t, err)
		}
		sendWithN(t, p, -2000, 100)
		subs := bySQL("TAGS = 'tag' AND n BETWEEN 0 AND 49")

		var pushed, polled rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "push", Subscriptions: subs, Handler: pushed.Handler("c")})
		require.NoError(t, c.WaitGroup(ctx, "push", func(g pocketmq.GroupStatus) bool {
			for _, q := range g.Queues {
				if q.Committed == 2102 {
					return true
				}
			}
			return false
		}))
		assert.Equal(t, rig.Numbers(50), pushed.Bodies())

		co := puller(t, c, pocketmq.PullConsumerConfig{Group: "poll", Subscriptions: subs})
		for len(polled.Bodies()) < 50 {
			msgs, err := co.Poll(ctx)
			require.NoError(t, err)
			polled.Put("c", msgs)
		}
		assert.Equal(t, rig.Numbers(50), polled.Bodies())
		got, err := co.Pull(ctx, rig.Queue("T", "broker-a", 0), 2052, 0)
		require.NoError(t, err)
		assert.Equal(t, &pocketmq.PullResult{Status: pocketmq.PullNoMatchedMessage, NextOffset: 2102, MaxOffset: 2102}, got)
	}
	rig.InBubbles(t, scenario)
	t.Run("tcp", func(t *testing.T) { scenario(t, pocketmq.TCP("127.0.0.1")) })
}

func TestSQLWithDelayedAndRetriedMessages(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in, dead rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: bySQL("n < 2"), MaxReconsume: 1,
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				in.Put("c", msgs)
				return errors.New("failed")
			}})
		for n := range 4 {
			m := withN(n)
			m.DelayLevel = 2
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
		}
		rig.SleepUntil(time.Now().Add(6 * time.Second))
		assert.Equal(t, rig.Numbers(2), in.Bodies())
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"0", "0", "1", "1"}, in.Bodies())

		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "h", Subscriptions: map[string]pocketmq.Filter{"%DLQ%g": pocketmq.SQL("n = 1")}, Handler: dead.Handler("c")})
		time.Sleep(time.Second)
		assert.Equal(t, []string{"1"}, dead.Bodies())
	})
}

func TestSQLAppliesAtASlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		sendWithN(t, p, 0, 20)
		time.Sleep(time.Minute)
		require.NoError(t, c.Kill("broker-a", 0))
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: bySQL("n < 5"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
		time.Sleep(time.Minute)
		assert.Equal(t, rig.Numbers(5), in.Bodies())
		got, err := rig.DialMember(t, c, "broker-a", 1).PullMessage(t.Context(), sqlPull("n < 7", 0, 0))
		require.NoError(t, err)
		assert.Len(t, got.Records, 7)
	})
}

func TestSQLLongPollWaitsForAMatch(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		p, conn := rig.Producer(t, c, pocketmq.ProducerConfig{}), rig.Dial(t, c, "broker-a")
		type result struct {
			code    protocol.Code
			records int
			next    int64
			after   time.Duration
		}
		// poll waits at an offset while a batch is sent in each of the next 4 seconds.
		poll := func(offset, batch int) result {
			done, begin := make(chan result, 1), time.Now()
			go func() {
				defer close(done)
				got, err := conn.PullMessage(t.Context(), sqlPull("n = 3", int64(offset), 15*time.Second))
				if assert.NoError(t, err) {
					done <- result{got.Code, len(got.Records), got.NextBeginOffset, time.Since(begin).Round(time.Second)}
				}
			}()
			for i := range 4 {
				time.Sleep(time.Second)
				sendWithN(t, p, offset+i*batch, offset+(i+1)*batch)
			}
			return <-done
		}
		assert.Equal(t, result{protocol.Success, 1, 4, 4 * time.Second}, poll(0, 1), "a match")
		assert.Equal(t, result{protocol.PullRetryImmediately, 0, 8, 6 * time.Second}, poll(4, 1), "5 s after the first skipped message")
		assert.Equal(t, result{protocol.PullRetryImmediately, 0, 808, 3 * time.Second}, poll(8, 300), "the scan limit")
	})
}

func TestSQLPullExaminesBoundedBytes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		for range 20 {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Properties: map[string]string{"n": fmt.Sprintf("%030000d", 1)}})
			require.NoError(t, err)
		}
		for expr, records := range map[string]int{"n = 1": 9, "n = 2": 0} {
			got, err := rig.Dial(t, c, "broker-a").PullMessage(t.Context(), sqlPull(expr, 0, 0))
			require.NoError(t, err)
			assert.Equal(t, records, len(got.Records))
			assert.EqualValues(t, 9, got.NextBeginOffset, "256 KiB and one message")
		}
	})
}

func TestSQLFilterChangesAtRunTime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		for i, f := range []pocketmq.Filter{pocketmq.SQL("n = 1"), pocketmq.SQL("n = 2"), {}} {
			synctest.Wait()
			require.NoError(t, co.Subscribe(t.Context(), "T", f))
			sendWithN(t, p, 2*i, 2*i+2)
		}
		synctest.Wait()
		assert.Equal(t, []string{"1", "2", "4", "5"}, in.Bodies())
	})
}

func TestInvalidSQLFailsWithItsPosition(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := puller(t, c, pocketmq.PullConsumerConfig{Group: "g"})
		for expr, want := range map[string]string{"": "position 1", "n > 1 AND": "position 10", "n LIKE 'x'": "position 3"} {
			_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{Group: "h", Subscriptions: bySQL(expr), Handler: new(rig.Inbox).Handler("c")})
			for _, err := range []error{err, co.Subscribe(t.Context(), "T", pocketmq.SQL(expr))} {
				assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
				assert.ErrorContains(t, err, want)
			}
		}

		conn := rig.Dial(t, c, "broker-a")
		sub := protocol.Subscription{Topic: "T", Expression: "n >", ExpressionType: "SQL92"}
		_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: "c", Consumers: []protocol.ConsumerData{{Group: "raw", Subscriptions: []protocol.Subscription{sub}}}})
		require.NoError(t, err)
		_, checked := conn.CheckClientConfig(t.Context(), &protocol.CheckClientConfigRequest{Subscription: sub})
		_, registered := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "raw", Topic: "T"})
		_, own := conn.PullMessage(t.Context(), sqlPull("n >", 0, 0))
		for _, err := range []error{checked, registered, own} {
			assert.ErrorIs(t, err, &pocketmq.Error{Code: protocol.SubscriptionParseFailed})
			assert.ErrorContains(t, err, "position 4")
		}
	})
}

func TestSQLRefusedByABrokerFailsAndChangesNothing(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("c")})
		for code, want := range map[protocol.Code]error{protocol.SystemError: pocketmq.ErrNotSupported, protocol.SubscriptionParseFailed: pocketmq.ErrInvalidConfig} {
			fault := c.Inject(pocketmq.Fault{Code: protocol.CodeCheckClientConfig, Node: "broker-b/0", Err: protocol.Errorf(code, "The broker does not support consumer to filter message by SQL92")})
			_, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Subscriptions: bySQL("n = 1")})
			for _, err := range []error{err, co.Subscribe(t.Context(), "T", pocketmq.SQL("n = 1"))} {
				assert.ErrorIs(t, err, want)
				assert.ErrorContains(t, err, "broker-b refuses the SQL filter")
			}
			fault.Remove()
		}
		time.Sleep(time.Minute)
		sendWithN(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		time.Sleep(time.Second)
		assert.Equal(t, rig.Numbers(3), in.Bodies())
	})
}

func TestATransientErrorOfTheSQLCheckIsNoRefusal(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		c.Inject(pocketmq.Fault{Code: protocol.CodeCheckClientConfig, Err: protocol.Errorf(protocol.SystemError, "the broker is starting, try again")})
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: bySQL("n < 2"), Handler: in.Handler("c")})
		sendWithN(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		time.Sleep(time.Second)
		assert.Equal(t, rig.Numbers(2), in.Bodies())
	})
}
