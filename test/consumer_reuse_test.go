package pocketmq_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
)

// cloning passes copies to a handler that keeps its messages.
func cloning(handler func(context.Context, []*pocketmq.MessageExt) error) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		clones := make([]*pocketmq.MessageExt, len(msgs))
		for i, m := range msgs {
			clones[i] = m.Clone()
		}
		return handler(ctx, clones)
	}
}

func TestReuseMessagesReleasesAllButStringsAndClones(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var list []*pocketmq.MessageExt
		var kept, clone *pocketmq.MessageExt
		var fields pocketmq.MessageExt
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), ReuseMessages: true, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			list, kept, fields, clone = msgs, msgs[0], *msgs[0], msgs[0].Clone()
			return nil
		}})
		sent := pocketmq.Message{Topic: "T", Tag: "tag", Keys: []string{"k"}, Properties: map[string]string{"p": "v"}, Body: []byte("body")}
		id := rig.SendNow(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), &sent)
		time.Sleep(time.Second)
		synctest.Wait()

		assert.Equal(t, sent, clone.Message)
		assert.Equal(t, id, fields.MsgID)
		assert.Equal(t, "tag", fields.Tag)
		assert.Nil(t, list[0])
		assert.Zero(t, *kept)
		assert.Empty(t, fields.Properties)
		if rig.RaceDetector {
			assert.Equal(t, bytes.Repeat([]byte{0xDB}, 4), fields.Body)
		}
	})
}

// messageError reads its message only when it is formatted.
type messageError struct{ m *pocketmq.MessageExt }

func (e messageError) Error() string { return fmt.Sprintf("cannot handle %.8s", e.m.Body) }

// Handlers overwrite their messages, fail, panic and exceed ConsumeTimeout while the others
// reuse memory.
func TestEveryDeliveryIsIntactWhileMemoryIsReused(t *testing.T) {
	const n = 300
	body := func(i int) []byte {
		if i%50 == 7 { // compressed
			return bytes.Repeat(fmt.Appendf(nil, "%08d", i), 1000)
		}
		return bytes.Repeat(fmt.Appendf(nil, "%08d", i), 1+i%40)
	}
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"records only": {},
		"single":       {ReuseMessages: true, Namespace: "ns"},
		"large batch":  {ReuseMessages: true, BatchSize: 50, PullBatchSize: 20},
		"orderly":      {ReuseMessages: true, BatchSize: 3, Orderly: true},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Namespace: cfg.Namespace})
				for i := range n {
					rig.SendNow(t, p, &pocketmq.Message{Topic: "T", Flag: int32(i), Body: body(i), Properties: map[string]string{fmt.Sprint("p", i): "v"}})
				}
				var calls [n]atomic.Int32
				var done [n]atomic.Bool
				intact := func(m *pocketmq.MessageExt, i int) {
					assert.Equal(t, pocketmq.Message{Topic: "T", Flag: int32(i), Body: body(i), Properties: map[string]string{fmt.Sprint("p", i): "v"}}, m.Message)
				}
				cfg := cfg
				cfg.Group, cfg.Subscriptions, cfg.From, cfg.ConsumeTimeout = "g", rig.All("T"), pocketmq.FromFirstOffset, time.Second
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					for at, m := range msgs {
						i := int(m.Flag)
						intact(m, i)
						switch first := calls[i].Add(1) == 1; {
						case first && i == 10:
							time.Sleep(30 * time.Second)
							intact(m, i)
						case first && i == 110:
							clear(m.Body)
							panic("a panic is a failure")
						case first && i == 210:
							return pocketmq.Done(at, pocketmq.DeadLetter(messageError{m}))
						}
						done[i].Store(true)
						clear(m.Body)
						m.Properties["added"] = "by the handler"
					}
					slices.Reverse(msgs)
					return nil
				}
				rig.Consumer(t, c, cfg)
				time.Sleep(3 * time.Minute)
				synctest.Wait()
				group := "g"
				if cfg.Namespace != "" {
					group = cfg.Namespace + "%g"
				}
				letters := mqtest.DeadLetters(t, c, group)
				require.NotEmpty(t, letters)
				assert.LessOrEqual(t, len(letters), max(cfg.BatchSize, 1))
				// The rest of the batch of 210 becomes dead letters too. In a batch of retries, those can be any messages.
				for i := range n {
					dead := slices.ContainsFunc(letters, func(m *pocketmq.MessageExt) bool { return int(m.Flag) == i })
					assert.True(t, done[i].Load() || dead, "message %d", i)
				}
				for _, m := range letters {
					assert.Equal(t, body(int(m.Flag)), m.Body)
					assert.Equal(t, "cannot handle 00000210", m.Property(message.PropLastError))
				}
			})
		})
	}
}

func TestReuseMessagesIsRefusedWithPop(t *testing.T) {
	for _, cfg := range []pocketmq.ConsumerConfig{{Pop: true}, {BrokerAssignment: true}} {
		cfg.ReuseMessages = true
		_, err := pocketmq.NewConsumer(cfg)
		require.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		require.ErrorContains(t, err, "ReuseMessages excludes Pop and BrokerAssignment")
	}
}

// pullRecorder is a custom transport that retains pull responses.
type pullRecorder struct {
	pocketmq.Transport
	pulls chan *protocol.PullMessageResponse
}

type recordedConn struct {
	protocol.Conn
	pulls chan *protocol.PullMessageResponse
}

func (r pullRecorder) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	c, err := r.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(recordedConn{protocol.FromBrokerConn(c), r.pulls}), nil
}

func (c recordedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	resp, err := c.Conn.Handle(ctx, q)
	if pull, ok := resp.(*protocol.PullMessageResponse); ok && pull != nil && len(pull.Records) > 0 {
		c.pulls <- pull
	}
	return resp, err
}

// A backlog in several log files is read through the buffers of the store, the connection and
// the consumer, which serve other pulls afterwards.
func TestKeptMessagesAndResponsesOutliveThePullBuffers(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		const n = 3000
		cfg := pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 2}, Groups: groups("broker-a")}
		cfg.Groups[0].Config.CommitLogFileSize = 128 << 10
		c := rig.Run(t, cfg)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		want := rig.Numbers(n)
		for chunk := range slices.Chunk(want, 100) {
			var batch []*pocketmq.Message
			for _, body := range chunk {
				batch = append(batch, rig.Text("T", "%s", body))
			}
			_, err := p.SendBatch(t.Context(), batch)
			require.NoError(t, err)
		}
		recorder := pullRecorder{c.Transport(), make(chan *protocol.PullMessageResponse, n)}
		var inboxes [3]rig.Inbox
		for i, transport := range []pocketmq.Transport{recorder, nil, nil} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: fmt.Sprint("g", i), Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Transport: transport, MaxCached: 300, BatchSize: 1 + 20*i, Handler: inboxes[i].Handler("")})
		}
		time.Sleep(time.Second)
		synctest.Wait()

		var recorded []string
		for len(recorder.pulls) > 0 {
			for _, record := range (<-recorder.pulls).Records {
				view, err := message.ParseView(record)
				require.NoError(t, err)
				recorded = append(recorded, string(view.Body()))
			}
		}
		slices.Sort(want)
		for _, got := range [][]string{recorded, inboxes[0].Bodies(), inboxes[1].Bodies(), inboxes[2].Bodies()} {
			assert.Equal(t, want, slices.Sorted(slices.Values(got)))
		}
	})
}
