package pocketmq_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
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

// rawPopper is a POP consumer of group g at one broker.
type rawPopper struct {
	t     testing.TB
	conn  protocol.Handler
	topic string
}

type poppedMessage struct {
	*message.Ext
	protocol.Ack
}

func newRawPopper(t testing.TB, c *pocketmq.Cluster) rawPopper {
	return rawPopper{t, redialing{c.Transport(), c.Master("broker-a").Addr()}, "T"}
}

// redialing makes a connection for each request, because the wire closes idle ones.
type redialing struct {
	over pocketmq.Transport
	addr string
}

func (r redialing) Handle(ctx context.Context, q protocol.Request) (any, error) {
	conn, err := r.over.DialBroker(ctx, protocol.Dial{Node: "probe", Addr: r.addr})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return protocol.FromBrokerConn(conn).Handle(ctx, q)
}

// tryPop reads all queues unless q names one other than 0. It defaults to 32 messages that
// are invisible for a minute.
func (p rawPopper) tryPop(ctx context.Context, q protocol.PopMessageRequest) (msgs []poppedMessage, _ error) {
	q.Group, q.Topic, q.QueueID = "g", p.topic, cmp.Or(q.QueueID, protocol.AllQueues)
	q.MaxMessages, q.Invisible = cmp.Or(q.MaxMessages, 32), cmp.Or(q.Invisible, time.Minute)
	const longestPoll = 95 * time.Second // within the idle timeout
	rest := q
	q.Poll, rest.Poll = min(q.Poll, longestPoll), q.Poll-longestPoll
	resp, err := protocol.Call(ctx, p.conn, &q)
	switch {
	case err != nil:
		return nil, err
	case len(resp.Records) == 0 && rest.Poll > 0:
		return p.tryPop(ctx, rest)
	}
	var codec message.Codec
	for _, record := range resp.Records {
		m, err := codec.DecodeExt(record, "broker-a", q.Topic)
		if err != nil {
			return nil, err
		}
		receipt, err := resp.Resolve(q.Topic, m)
		if err != nil {
			return nil, err
		}
		msgs = append(msgs, poppedMessage{m, protocol.Ack{Group: q.Group, Topic: q.Topic, Receipt: receipt}})
	}
	return msgs, nil
}

func (p rawPopper) pop(q protocol.PopMessageRequest) []poppedMessage {
	p.t.Helper()
	msgs, err := p.tryPop(p.t.Context(), q)
	require.NoError(p.t, err)
	return msgs
}

func (p rawPopper) next(n int) []poppedMessage {
	p.t.Helper()
	return p.pop(protocol.PopMessageRequest{MaxMessages: n})
}

func (p rawPopper) ack(m poppedMessage) error {
	_, err := protocol.Call(p.t.Context(), p.conn, &protocol.AckMessageRequest{Ack: m.Ack})
	return err
}

func (p rawPopper) ackAll(msgs ...poppedMessage) {
	p.t.Helper()
	q := &protocol.BatchAckRequest{}
	for _, m := range msgs {
		q.Acks = append(q.Acks, m.Ack)
	}
	_, err := protocol.Call(p.t.Context(), p.conn, q)
	require.NoError(p.t, err)
}

func (p rawPopper) change(m poppedMessage, d time.Duration) (poppedMessage, error) {
	resp, err := protocol.Call(p.t.Context(), p.conn, &protocol.ChangeInvisibleTimeRequest{Ack: m.Ack, Invisible: d})
	if err == nil {
		m.Receipt = m.Receipt.Changed(resp)
	}
	return m, err
}

// poppedBodies returns the bodies, each with a quote for every failed delivery.
func poppedBodies(msgs []poppedMessage) (bodies []string) {
	for _, m := range msgs {
		bodies = append(bodies, string(m.Body)+strings.Repeat("'", m.ReconsumeTimes))
	}
	return bodies
}

// popCluster has a topic T with one queue that holds the given bodies.
func popCluster(t *testing.T, bodies ...string) (*pocketmq.Cluster, rawPopper) {
	c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
	sendBodies(t, c, bodies...)
	return c, newRawPopper(t, c)
}

func sendBodies(t *testing.T, c *pocketmq.Cluster, bodies ...string) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for _, body := range bodies {
		_, err := p.Send(t.Context(), rig.Text("T", "%s", body))
		require.NoError(t, err)
	}
}

// popProgress returns group g's committed offset, lag and in-flight count in its one queue.
func popProgress(t *testing.T, c *pocketmq.Cluster) [3]int64 {
	t.Helper()
	lags, err := c.Admin().Lag(t.Context(), "g")
	require.NoError(t, err)
	require.Len(t, lags, 1)
	local, _ := c.Master("broker-a").Group("g")
	assert.Equal(t, lags, local.Queues)
	return [3]int64{lags[0].Committed, lags[0].Lag, lags[0].InFlight}
}

func popDeadLetters(t *testing.T, c *pocketmq.Cluster) []string {
	return rig.BodiesOf(rig.QueueContentAt(t, c, rig.Queue(message.DLQTopic("g"), "broker-a", 0), c.Master("broker-a").ID()))
}

func TestPopsOfABacklogRunInParallel(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const queues, perQueue, roundTrip = 12, 40, 20 * time.Millisecond
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": queues}, Groups: rig.Pair(1, pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication})})
		var bodies []string
		for i := range queues * perQueue {
			bodies = append(bodies, fmt.Sprint(i))
		}
		sendBodies(t, c, bodies...)
		p := newRawPopper(t, c)
		expired := p.pop(protocol.PopMessageRequest{MaxMessages: 1, Invisible: time.Second})
		time.Sleep(2 * time.Second)
		got := p.next(2)
		assert.Contains(t, poppedBodies(got), string(expired[0].Body)+"'", "an expired message goes before the backlog of another queue")

		rig.Links(t, c).Delay("broker-a/0", "broker-a/1", roundTrip/2)
		together := func() (popped []poppedMessage) {
			var each [4][]poppedMessage
			var all sync.WaitGroup
			for i := range each {
				all.Go(func() { each[i] = p.next(16) })
			}
			all.Wait()
			return slices.Concat(each[:]...)
		}
		start := time.Now()
		more := together()
		assert.Equal(t, roundTrip, time.Since(start), "no pop waits for the replication of another")
		for ; len(more) > 0; more = together() {
			got = append(got, more...)
		}
		bodies[slices.Index(bodies, string(expired[0].Body))] += "'"
		assert.ElementsMatch(t, bodies, poppedBodies(got))
		p.ackAll(got...)
		time.Sleep(2 * time.Minute)
		assert.Empty(t, p.next(32))
	})
}

func TestPopHoldsBackOnlyWhatWasReceived(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, hung := popCluster(t, "a", "b", "c", "d")
		start, other := time.Now(), newRawPopper(t, c)
		assert.Equal(t, []string{"a"}, poppedBodies(hung.pop(protocol.PopMessageRequest{MaxMessages: 1, Invisible: 1234 * time.Millisecond})))
		got := other.next(2)
		assert.Equal(t, []string{"b", "c"}, poppedBodies(got))
		assert.Equal(t, [3]int64{0, 4, 3}, popProgress(t, c))
		other.ackAll(append(got, other.next(32)...)...)
		assert.Equal(t, [3]int64{0, 1, 1}, popProgress(t, c))
		assert.Empty(t, other.next(32))

		got = other.pop(protocol.PopMessageRequest{Poll: time.Minute})
		assert.Equal(t, []string{"a'"}, poppedBodies(got))
		assert.Equal(t, 1234*time.Millisecond, time.Since(start))
		require.NoError(t, other.ack(got[0]))
		assert.Equal(t, [3]int64{4, 0, 0}, popProgress(t, c))

		assert.Empty(t, other.pop(protocol.PopMessageRequest{Poll: 3 * time.Minute}))
		assert.Equal(t, 3*time.Minute+1234*time.Millisecond, time.Since(start))
		assert.Zero(t, c.Master("broker-a").Status().PinnedPosition, "an idle group pins nothing")
		rig.CrashAndRestart(t, c)
		assert.Empty(t, newRawPopper(t, c).next(32))
	})
}

func TestPopRefusesInvalidReceipts(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a", "b", "c")
		got := p.next(3)
		for name, spoil := range map[string]func(*protocol.Ack){
			"pop time": func(a *protocol.Ack) { a.Receipt.PopTime = a.Receipt.PopTime.Add(time.Millisecond) },
			"offset":   func(a *protocol.Ack) { a.Receipt.Offset = 3 },
			"negative": func(a *protocol.Ack) { a.Receipt.Offset = -1 },
			"queue":    func(a *protocol.Ack) { a.Receipt.QueueID = 1 },
			"broker":   func(a *protocol.Ack) { a.Receipt.BrokerName = "broker-b" },
			"source":   func(a *protocol.Ack) { a.Receipt.Source = protocol.FromRetry },
			"group":    func(a *protocol.Ack) { a.Group = "other" },
		} {
			m := got[0]
			spoil(&m.Ack)
			assert.ErrorIs(t, p.ack(m), protocol.ErrInvalidReceipt, name)
			_, err := p.change(m, time.Second)
			assert.ErrorIs(t, err, protocol.ErrInvalidReceipt, name)
		}
		assert.Equal(t, [3]int64{0, 3, 3}, popProgress(t, c))

		changed, err := p.change(got[0], 0)
		require.NoError(t, err)
		assert.ErrorContains(t, p.ack(changed), "expired at")
		again := p.next(1) // in the same millisecond
		assert.Equal(t, []string{"a'"}, poppedBodies(again))
		assert.ErrorContains(t, p.ack(changed), "was replaced")
		resp, err := protocol.Call(t.Context(), p.conn, &protocol.BatchAckRequest{Acks: []protocol.Ack{got[1].Ack, got[0].Ack}})
		assert.ErrorIs(t, err, protocol.ErrInvalidReceipt)
		assert.Equal(t, &protocol.BatchAckResponse{Refused: []int{1}}, resp)
		assert.NoError(t, p.ack(got[1]), "a repeated acknowledgement")

		time.Sleep(time.Minute - time.Millisecond)
		assert.NoError(t, p.ack(again[0]))
		assert.ErrorIs(t, p.ack(got[0]), protocol.ErrInvalidReceipt, "another receipt has finished the message")
		time.Sleep(time.Millisecond)
		assert.ErrorIs(t, p.ack(got[2]), protocol.ErrInvalidReceipt)
		assert.Equal(t, [3]int64{2, 1, 0}, popProgress(t, c))
		assert.Equal(t, []string{"c'"}, poppedBodies(p.next(32)))
	})
}

func TestPopRefusesBadRequests(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		p := newRawPopper(t, c)
		for want, q := range map[string]protocol.PopMessageRequest{
			"1 to 32":    {MaxMessages: 33},
			"queue 1 of": {QueueID: 1}, "attempt ID": {AttemptID: strings.Repeat("x", 129)},
			"parse": {Expression: "a >", ExpressionType: "SQL92"}, "by XPATH": {Expression: "a", ExpressionType: "XPATH"},
		} {
			_, err := p.tryPop(t.Context(), q)
			assert.ErrorContains(t, err, want)
		}
		_, err := protocol.Call(t.Context(), p.conn, &protocol.BatchAckRequest{})
		assert.ErrorContains(t, err, "0 receipts")
		_, err = rawPopper{t, p.conn, "missing"}.tryPop(t.Context(), protocol.PopMessageRequest{})
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
		_, err = rawPopper{t, protocol.FromBrokerConn(rig.DialMember(t, c, "broker-a", 1)), "T"}.tryPop(t.Context(), protocol.PopMessageRequest{})
		assert.ErrorIs(t, err, pocketmq.ErrNotMaster)

		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				_, err := p.tryPop(t.Context(), protocol.PopMessageRequest{Poll: time.Hour})
				assert.ErrorIs(t, err, pocketmq.ErrNoPermission)
			})
		}
		synctest.Wait()
		start := time.Now()
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", ConsumeDisabled: true}))
		wg.Wait()
		assert.Zero(t, time.Since(start))
	})
}

func TestPopLongPollsTakeTurns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		p, start := newRawPopper(t, c), time.Now()
		results := make(chan string, 6)
		gone, leave := context.WithCancel(t.Context())
		for i, ctx := range []context.Context{gone, t.Context(), t.Context(), t.Context(), t.Context(), t.Context()} {
			go func() {
				msgs, _ := p.tryPop(ctx, protocol.PopMessageRequest{MaxMessages: 1, Invisible: time.Duration(i+1) * time.Second, Poll: 10 * time.Second})
				results <- fmt.Sprint(i, poppedBodies(msgs), time.Since(start))
			}()
			synctest.Wait()
		}
		info, err := protocol.Call(t.Context(), p.conn, &protocol.PollingInfoRequest{Group: "g", Topic: "T", QueueID: protocol.AllQueues})
		require.NoError(t, err)
		assert.Equal(t, 6, info.Waiting)
		leave()
		assert.Equal(t, "0 [] 0s", <-results)
		synctest.Wait()
		sendBodies(t, c, "a")
		for _, want := range []string{"1 [a] 0s", "2 [a'] 2s", "3 [a''] 5s", "4 [a'''] 9s", "5 [] 10s"} {
			assert.Equal(t, want, <-results)
		}
	})
}

func TestPopChangeMovesTheDeadline(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		_, p := popCluster(t, "a", "b")
		start, got := time.Now(), p.next(2)
		later, err := p.change(got[0], 2*time.Minute)
		require.NoError(t, err)
		go func() {
			time.Sleep(time.Second)
			_, err := p.change(got[1], time.Second)
			assert.NoError(t, err)
		}()
		got2 := p.pop(protocol.PopMessageRequest{Poll: time.Hour})
		assert.Equal(t, []string{"b'"}, poppedBodies(got2))
		assert.Equal(t, 2*time.Second, time.Since(start))
		p.ackAll(got2...)
		assert.Empty(t, p.pop(protocol.PopMessageRequest{Poll: 100 * time.Second}))
		assert.NoError(t, p.ack(later))
	})
}

func TestPopPeekAndNotificationChangeNothing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t)
		start := time.Now()
		notified := func(poll time.Duration) bool {
			resp, err := protocol.Call(t.Context(), p.conn, &protocol.NotificationRequest{Group: "g", Topic: "T", QueueID: protocol.AllQueues, Poll: poll})
			return assert.NoError(t, err) && resp.HasMessages
		}
		peek := func() (bodies []string) {
			resp, err := protocol.Call(t.Context(), p.conn, &protocol.PeekMessageRequest{Group: "g", Topic: "T", MaxMessages: 2})
			require.NoError(t, err)
			for _, record := range resp.Records {
				bodies = append(bodies, string(message.View(record).Body()))
			}
			return bodies
		}
		assert.False(t, notified(time.Second))
		assert.Empty(t, peek())
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() { assert.True(t, notified(time.Hour)) })
		}
		synctest.Wait()
		sendBodies(t, c, "a", "b", "c")
		wg.Wait()
		assert.Equal(t, []string{"a", "b"}, peek())
		assert.Equal(t, []string{"a"}, poppedBodies(p.next(1)))
		assert.Equal(t, []string{"b", "c"}, peek())
		p.ackAll(p.next(2)...)
		assert.True(t, notified(time.Hour))
		assert.Equal(t, time.Second+time.Minute, time.Since(start))
		assert.Equal(t, []string{"a"}, peek())
	})
}

func TestPopFilters(t *testing.T) {
	t.Parallel()
	for kind, expression := range map[string]string{"TAG": "Aa || C", "SQL92": "TAGS IN ('Aa', 'C')"} {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := popCluster(t)
				sender := rig.Producer(t, c, pocketmq.ProducerConfig{})
				send := func(tag string, n int) {
					batch := make([]*pocketmq.Message, n)
					for i := range batch {
						batch[i] = &pocketmq.Message{Topic: "T", Tag: tag, Body: []byte(tag)}
					}
					_, err := sender.SendBatch(t.Context(), batch)
					assert.NoError(t, err)
				}
				q := protocol.PopMessageRequest{Expression: expression, ExpressionType: kind}
				send("X", 900) // more than one read examines
				send("BB", 1)  // it has the hash of Aa
				send("Aa", 1)
				got := p.pop(q)
				assert.Equal(t, []string{"Aa"}, poppedBodies(got))
				go func() {
					for _, tag := range []string{"X", "C", "X"} {
						time.Sleep(time.Second)
						send(tag, 1)
					}
				}()
				q.Poll = 10 * time.Second
				got = append(got, p.pop(q)...)
				assert.Equal(t, []string{"Aa", "C"}, poppedBodies(got))
				p.ackAll(got...)
				assert.Empty(t, p.pop(q))
				assert.Equal(t, [3]int64{905, 0, 0}, popProgress(t, c))
			})
		})
	}
}

func TestPopInOrder(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a", "b", "c", "d")
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 1}))
		start := time.Now()
		ordered := func(n int, attempt string, poll time.Duration) []poppedMessage {
			return p.pop(protocol.PopMessageRequest{MaxMessages: n, Order: true, AttemptID: attempt, Poll: poll})
		}
		got := ordered(2, "first", 0)
		assert.Equal(t, []string{"a", "b"}, poppedBodies(got))
		assert.Empty(t, ordered(32, "second", time.Second))
		got = ordered(32, "first", 0)
		assert.Equal(t, []string{"a", "b"}, poppedBodies(got), "the repeated attempt")
		p.ackAll(got[0])

		got = ordered(2, "", time.Hour)
		assert.Equal(t, []string{"b'", "c"}, poppedBodies(got))
		assert.Equal(t, 61*time.Second, time.Since(start))
		got2 := ordered(1, "", time.Hour)
		assert.Equal(t, []string{"c"}, poppedBodies(got2), "it has waited behind b")
		assert.Equal(t, []string{"b"}, popDeadLetters(t, c))
		time.AfterFunc(time.Second, func() { assert.NoError(t, p.ack(got2[0])) })
		assert.Equal(t, []string{"d"}, poppedBodies(ordered(1, "", time.Hour)))
		assert.Equal(t, 122*time.Second, time.Since(start))
	})
}

func TestPopMakesDeadLettersAfterTheLastRetry(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a")
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", MaxReconsume: 2}))
		var got []poppedMessage
		for range 3 {
			got = append(got, p.pop(protocol.PopMessageRequest{Poll: time.Hour})...)
		}
		assert.Equal(t, []string{"a", "a'", "a''"}, poppedBodies(got))
		time.Sleep(time.Minute - time.Millisecond)
		assert.Equal(t, [3]int64{0, 1, 1}, popProgress(t, c))
		time.Sleep(time.Millisecond)
		synctest.Wait()
		assert.Equal(t, [3]int64{1, 0, 0}, popProgress(t, c))

		rig.CrashAndRestart(t, c)
		p = newRawPopper(t, c)
		assert.Empty(t, p.pop(protocol.PopMessageRequest{Poll: time.Minute}))
		p.topic = message.DLQTopic("g")
		dead := p.next(32)
		require.Equal(t, []string{"a'''"}, poppedBodies(dead))
		assert.Equal(t, got[0].MsgID, dead[0].MsgID)
		assert.Equal(t, "T", dead[0].Property(message.PropRetryTopic))
	})
}

func TestPopDropsFailedMessagesWithoutRetryQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t, "a")
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g", RetryQueues: -1}))
		assert.Len(t, p.next(1), 1)
		assert.Empty(t, p.pop(protocol.PopMessageRequest{Poll: 2 * time.Minute}))
		assert.Equal(t, [3]int64{1, 0, 0}, popProgress(t, c))
		_, err := c.Admin().Route(t.Context(), message.DLQTopic("g"))
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
	})
}

func TestPopReadsTheHighestPriorityFirst(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{})
		//lint:ignore SA1019 the deprecated field must keep working
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 3, Priority: true}))
		p, sender := newRawPopper(t, c), rig.Producer(t, c, pocketmq.ProducerConfig{})
		send := func(priorities ...string) {
			for _, priority := range priorities {
				_, err := sender.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(priority), Properties: map[string]string{"_SYS_MSG_PRIORITY_": priority}})
				require.NoError(t, err)
			}
		}
		send("0", "1", "2", "0", "9")
		assert.Equal(t, []string{"2"}, poppedBodies(p.next(1)))
		assert.Equal(t, []string{"9", "1", "0"}, poppedBodies(p.next(3)))
		time.Sleep(time.Minute)
		send("1")
		assert.Equal(t, []string{"2'", "9'", "1'", "1", "0'", "0"}, poppedBodies(p.next(32)))
	})
}

func TestPopServesEveryQueueInTurn(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 4}})
		sendBodies(t, c, rig.Numbers(16)...)
		p, queues := newRawPopper(t, c), map[int]int{}
		for range 4 {
			queues[p.next(1)[0].Queue.QueueID]++
		}
		assert.Equal(t, map[int]int{0: 1, 1: 1, 2: 1, 3: 1}, queues)
		assert.Len(t, p.pop(protocol.PopMessageRequest{QueueID: 2}), 3)
		got := p.next(32)
		assert.Len(t, got, 9)
		p.ackAll(got...)
	})
}

func TestPopLimitsTheSizeOfAResponse(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 3}})
		conn := rig.Dial(t, c, "broker-a")
		for id := range 3 {
			q := rig.RawMessage("T", strings.Repeat("x", 200<<10))
			q.QueueID = id
			_, err := conn.SendMessage(t.Context(), q)
			require.NoError(t, err)
		}
		p := newRawPopper(t, c)
		for range 2 {
			assert.Len(t, p.next(32), 2, "256 KiB and one more message")
			assert.Len(t, p.next(32), 1)
			time.Sleep(time.Minute)
		}
	})
}

// unreadResponses is the response budget of a client that does not read.
type unreadResponses struct{}

func (unreadResponses) Release() {}
func (unreadResponses) Reserve(ctx context.Context, _ int) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestPopOfAClientThatDoesNotReadHoldsUpNoOther(t *testing.T) {
	rig.SkipUnlessMemory(t, "the context of a call reaches the broker")
	rig.Bubble(t, func(t *testing.T) {
		c, p := popCluster(t)
		ctx, cancel := context.WithCancel(protocol.WithAnswers(t.Context(), unreadResponses{}))
		defer cancel()
		go func() { _, _ = p.tryPop(ctx, protocol.PopMessageRequest{Poll: time.Hour}) }()
		synctest.Wait()
		start := time.Now()
		time.AfterFunc(time.Second, func() { sendBodies(t, c, "a") })
		assert.Equal(t, []string{"a"}, poppedBodies(p.pop(protocol.PopMessageRequest{Poll: time.Minute})))
		assert.Equal(t, 1100*time.Millisecond, time.Since(start))
	})
}
