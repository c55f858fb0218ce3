package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// busyTenant is a workload of the seeded histories, in a namespace for three seeds in four. Its
// senders share requests, and so do the acknowledgements of its POP consumer. It also uses lite
// topics. Besides the history's faults, its own requests and responses get lost.
type busyTenant struct {
	t      *testing.T
	rec    *testenv.Run
	c      *pocketmq.Cluster
	p      *pocketmq.Producer
	prefix string // of its names at the brokers
	wg     sync.WaitGroup

	mu       sync.Mutex                      // guards the rest
	sent     map[string]*pocketmq.SendResult // the acknowledged messages, by body
	seen     map[string]*pocketmq.MessageExt // the first delivery of each
	finished map[string]bool
	liteSent map[string][]int // numbers of the acknowledged messages, by name
	liteSeen map[string][]int // in the order of their first deliveries
	liteDone map[string][]int // likewise, by the push consumer of group handlers
}

// startBusyTenant sends until end, and reads its lite topics for another minute.
func startBusyTenant(t *testing.T, c *pocketmq.Cluster, rec *testenv.Run, end time.Time) *busyTenant {
	w := &busyTenant{
		t: t, rec: rec, c: c, sent: map[string]*pocketmq.SendResult{}, seen: map[string]*pocketmq.MessageExt{}, finished: map[string]bool{},
		liteSent: map[string][]int{}, liteSeen: map[string][]int{}, liteDone: map[string][]int{},
	}
	ctx, rng, namespace := t.Context(), rand.New(rand.NewPCG(rec.Seed, 30)), ""
	if rng.IntN(4) > 0 {
		namespace, w.prefix = "tenant", "tenant%"
	}
	admin, err := pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Namespace: namespace})
	require.NoError(t, err)
	require.NoError(t, admin.Start(ctx))
	defer admin.Close()
	require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "bursts", ReadQueues: 2}))
	require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "sessions", ReadQueues: 1, MessageType: pocketmq.MessageTypeLite}))
	require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "agents", Lite: pocketmq.LiteGroup{Parent: "sessions", Wildcard: true}}))
	rig.Consumer(t, c, pocketmq.ConsumerConfig{
		Namespace: namespace, Group: "workers", Subscriptions: rig.All("bursts"), From: pocketmq.FromFirstOffset,
		Pop: true, InvisibleDuration: 3 * time.Second, Handler: pocketmq.EachMessage(w.handle),
	})
	rig.Consumer(t, c, pocketmq.ConsumerConfig{
		Namespace: namespace, Group: "handlers", Subscriptions: rig.All("sessions"),
		LiteTopics: true, InvisibleDuration: 3 * time.Second, Handler: pocketmq.EachMessage(w.handleLite),
	})
	w.p = rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: namespace, Retries: pocketmq.NoRetries})
	first, err := w.p.Send(ctx, rig.Text("bursts", "first")) // the faults of a seed may fail every later send
	require.NoError(t, err)
	w.sent["first"] = first
	w.wg.Go(func() {
		for round := 0; time.Now().Before(end); round++ {
			w.sendBurst(rng, round)
			var names sync.WaitGroup // at once, so that they share pops
			for name := range 1 + rng.IntN(4) {
				names.Go(func() { w.sendLite(fmt.Sprint("name", name), round) })
			}
			names.Wait()
			pauseOnGrid(rng, 8)
		}
	})
	w.wg.Go(func() { w.readLite(end.Add(time.Minute)) })
	return w
}

// sendBurst keeps its requests in flight across an instant of the grid, at which faults begin.
func (w *busyTenant) sendBurst(rng *rand.Rand, round int) {
	links, id, latency := w.c.Links(), w.p.ClientID(), historyTick*time.Duration(2+rng.IntN(3))/3
	links.Delay(id, "broker-a", latency)
	defer links.Heal(id, "broker-a")
	switch rng.IntN(6) {
	case 0:
		defer w.c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, From: id, Times: 3, DropReply: true}).Remove()
	case 1:
		w.c.Inject(pocketmq.Fault{Code: protocol.CodeBatchAck, Group: w.prefix + "workers", Times: 1, Drop: rng.IntN(2) == 0, DropReply: true})
	case 2:
		links.CutOneWay("broker-a", id)
	}
	rig.SendConcurrently(func(i int) {
		m := rig.Text("bursts", "%d-%d", round, i)
		res, err := w.p.Send(w.t.Context(), m)
		w.rec.Op("send %s to bursts: %v", m.Body, err)
		if err == nil {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.sent[string(m.Body)] = res
		}
	})
}

// handle fails some first deliveries, which no other worker's acknowledgement may finish.
func (w *busyTenant) handle(_ context.Context, m *pocketmq.MessageExt) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	body, first := string(m.Body), w.seen[string(m.Body)]
	if first != nil {
		assert.Equal(w.t, first.OffsetMsgID, m.OffsetMsgID, "message %s was sent once, and stored twice", body)
	} else {
		w.seen[body] = m
		if m.QueueOffset%5 == 1 {
			return pocketmq.RetryAfter(rig.ErrTrial, 1)
		}
	}
	w.finished[body] = true
	return nil
}

func (w *busyTenant) sendLite(name string, n int) {
	m := rig.Text("sessions", "%d", n)
	m.Flag, m.LiteTopic = int32(n), name
	if n%2 == 0 {
		m.LiteTopic, m.Properties = "", map[string]string{lite.Property: name}
	}
	_, err := w.p.Send(w.t.Context(), m)
	w.rec.Op("send %d to the lite topic %s: %v", n, name, err)
	if err == nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.liteSent[name] = append(w.liteSent[name], n)
	}
}

// handleLite postpones some first deliveries, which the later messages of their name must not pass.
func (w *busyTenant) handleLite(_ context.Context, m *pocketmq.MessageExt) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := int(m.Flag)
	if n%3 == 0 && m.ReconsumeTimes == 0 {
		return pocketmq.RetryIn(rig.ErrTrial, 2500*time.Millisecond)
	}
	if !slices.Contains(w.liteDone[m.LiteTopic], n) {
		w.liteDone[m.LiteTopic] = append(w.liteDone[m.LiteTopic], n)
	}
	return nil
}

// readLite does what the gRPC endpoint does for a lite consumer.
func (w *busyTenant) readLite(until time.Time) {
	for ; time.Now().Before(until); time.Sleep(historyTick) {
		master := w.c.Master("broker-a")
		if master == nil {
			continue
		}
		dialled, err := w.c.Transport().DialBroker(w.t.Context(), protocol.Dial{Node: "agent", Addr: master.Addr()})
		if err != nil {
			continue
		}
		conn := protocol.FromBrokerConn(dialled)
		_, err = protocol.Call(w.t.Context(), conn, &protocol.SyncLiteRequest{
			Group: w.prefix + "agents", Topic: w.prefix + "sessions", ClientID: "agent", Replace: true,
		})
		for err == nil && time.Now().Before(until) {
			err = w.popLite(conn)
		}
		w.rec.Op("the lite consumer disconnects: %v", err)
		assert.NoError(w.t, conn.Close())
	}
}

func (w *busyTenant) popLite(conn protocol.Conn) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Second)
	defer cancel()
	q := &protocol.PopMessageRequest{
		Group: w.prefix + "agents", Topic: w.prefix + "sessions", LiteClient: "agent", QueueID: protocol.AllQueues,
		MaxMessages: 4, Invisible: 3 * time.Second, Poll: 10 * time.Second,
	}
	resp, err := protocol.Call(ctx, conn, q)
	if err != nil {
		return err
	}
	var codec message.Codec
	for _, record := range resp.Records {
		name, _ := message.Property(string(message.View(record).Properties()), lite.Property)
		ack := protocol.Ack{Group: q.Group, Topic: lite.Queue(q.Topic, name)}
		m, err := codec.DecodeExt(record, "broker-a", ack.Topic)
		if err == nil {
			ack.Receipt, err = resp.Resolve(ack.Topic, m)
		}
		if !assert.NoError(w.t, err) {
			return err
		}
		n := int(m.Flag)
		w.mu.Lock()
		if !slices.Contains(w.liteSeen[name], n) {
			w.liteSeen[name] = append(w.liteSeen[name], n)
		}
		w.mu.Unlock()
		if _, err := protocol.Call(ctx, conn, &protocol.AckMessageRequest{Ack: ack}); err != nil {
			return err
		}
	}
	return nil
}

// check requires that the tenant is at rest. With durable, no fault has lost acknowledged writes.
func (w *busyTenant) check(durable bool) {
	t := w.t
	w.wg.Wait()
	for _, group := range []string{"workers", "agents", "handlers"} {
		assert.Zero(t, agreedLag(t, w.c, w.prefix+group), "lag of %s", group)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	require.NotEmpty(t, w.sent)
	for body, res := range w.sent {
		assert.True(t, w.finished[body] || !durable, "message %s is lost", body)
		if m := w.seen[body]; m != nil {
			assert.Equal(t, []any{m.MsgID, m.OffsetMsgID, m.Queue, m.QueueOffset}, []any{res.MsgID, res.OffsetMsgID, res.Queue, res.QueueOffset},
				"the result of message %s", body)
		}
	}
	for name, sent := range w.liteSent {
		for _, seen := range [][]int{w.liteSeen[name], w.liteDone[name]} {
			seen = slices.DeleteFunc(seen, func(n int) bool { return !slices.Contains(sent, n) })
			assert.True(t, slices.IsSorted(seen) && (len(seen) == len(sent) || !durable), "the lite topic %s delivered %v of %v", name, seen, sent)
		}
	}
}
