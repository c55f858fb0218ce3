package produce

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// idLen is the length of a message ID for an IPv4 address, which every client has.
const idLen = 32

// outgoing is a validated and encoded send.
type outgoing struct {
	req    protocol.SendMessageRequest
	target Target
	msgID  string
	msgIDs []string // of a batch
	timer  bool     // it has Delay or DeliverAt
	async  bool     // sent by SendAsync

	shareable   bool         // it may share a request with concurrent sends
	maybeStored bool         // a transactional send failed with an unknown outcome
	relayed     bool         // sent by Relay
	isRequest   bool         // sent by Request
	reply       *replyTarget // nil unless sent by Reply

	budget *deadline.Context // of the send
	first  *deadline.Context // of its first attempt

	result Result     // here to save an allocation
	pool   *sync.Pool // from which it came, if any
}

// Release lets a later send reuse the state of the Send that returned r, which may be nil.
func (r *Result) Release() {
	if r != nil {
		out := r.of
		*out = outgoing{pool: out.pool}
		out.pool.Put(out)
	}
}

func (o *outgoing) transactional() bool { return o.req.SysFlag&message.FlagTransactionPrepared != 0 }

// prepare validates and encodes m.
func (p *Producer) prepare(m *message.Message, to Target) (*outgoing, error) {
	if err := p.checkMessage(m); err != nil {
		return nil, err
	}
	if m.Priority != 0 && to.fixed() {
		return nil, fmt.Errorf("%w: the message has a priority, which selects its queue; send it without a queue or a selector", protocol.ErrIllegalMessage)
	}
	to.priority = m.Priority
	now := time.Now()
	out := p.outgoings.Get().(*outgoing)
	out.target, out.timer = to, m.Delay != 0 || !m.DeliverAt.IsZero()
	if to.Queue == nil && to.selector == nil {
		out.target.key = orderKey(m)
	}
	out.req = p.request(m.Topic, m.Body, now)
	out.req.Flag = m.Flag
	var buf [256]byte
	var key [idLen]byte
	out.req.Properties = string(m.AppendProperties(buf[:0], string(p.cfg.Keys.AppendNext(key[:0], now))))
	// The unique key is the last property: its text serves as the id too.
	end := len(out.req.Properties) - 1
	out.msgID = out.req.Properties[end-len(key) : end]
	if p.compresses(m.Body) {
		body, flag, err := p.codec.Compress(nil, m.Body, p.cfg.Compression)
		if err != nil {
			return nil, fmt.Errorf("compress %d bytes: %w", len(m.Body), err)
		}
		if len(body) < len(m.Body) {
			out.req.Body, out.req.SysFlag = body, flag
		}
	}
	return out, nil
}

// compresses reports whether a body is to be compressed. Consumers inflate up to a limit,
// so a larger body is not.
func (p *Producer) compresses(body []byte) bool {
	return p.cfg.CompressOver > 0 && len(body) >= p.cfg.CompressOver && len(body) <= message.DefaultInflateLimit
}

// prepareWith is prepare with encoded reserved properties, leaving room bytes for more.
func (p *Producer) prepareWith(m *message.Message, room int, reserved string) (*outgoing, error) {
	out, err := p.prepare(m, Target{})
	if err != nil {
		return nil, err
	}
	out.req.Properties += reserved
	if size, limit := len(out.req.Properties), message.MaxPropertiesLength-room; size > limit {
		return nil, fmt.Errorf("%w: the properties take %d bytes with those that the producer adds, maximum %d; move content to the body",
			protocol.ErrIllegalMessage, size, limit)
	}
	return out, nil
}

func (p *Producer) checkMessage(m *message.Message) error {
	if m == nil {
		return fmt.Errorf("%w: the message is nil", protocol.ErrIllegalMessage)
	}
	if err := message.CheckTopic(m.Topic); err != nil {
		return err
	}
	if message.IsNotSendable(m.Topic) {
		return fmt.Errorf("%w: topic %s is reserved and accepts no messages from producers", protocol.ErrNoPermission, m.Topic)
	}
	if message.IsLightQueue(m.Topic) {
		return fmt.Errorf("%w: %s is a light queue: send to an ordinary topic, and name it in Message.LightQueues", protocol.ErrIllegalMessage, m.Topic)
	}
	return p.checkContent(m)
}

// checkContent is checkMessage without the topic.
func (p *Producer) checkContent(m *message.Message) error {
	if len(m.Body) == 0 && !m.Tombstone {
		return fmt.Errorf("%w: the body is empty", protocol.ErrIllegalMessage)
	}
	if len(m.Body) > p.cfg.MaxMessageSize {
		return fmt.Errorf("%w: the body has %d bytes, at most %d are allowed (ProducerConfig.MaxMessageSize)",
			protocol.ErrMessageTooLarge, len(m.Body), p.cfg.MaxMessageSize)
	}
	return m.Validate()
}

// orderKey returns the key that selects the queue of m, or "".
func orderKey(m *message.Message) string { return cmp.Or(m.ShardingKey, m.LiteTopic) }

func delayed(m *message.Message) bool {
	return m.DelayLevel != 0 || m.Delay != 0 || !m.DeliverAt.IsZero()
}

// prepareBatch validates ms and encodes them into buf.
func (p *Producer) prepareBatch(ms []*message.Message, buf *[]byte) (*outgoing, error) {
	if len(ms) == 0 {
		return nil, fmt.Errorf("%w: the batch is empty", protocol.ErrIllegalMessage)
	}
	now := time.Now()
	out := &outgoing{msgIDs: make([]string, len(ms))}
	for i, m := range ms {
		var err error
		if i > 0 && m != nil && m.Topic == ms[0].Topic {
			err = p.checkContent(m)
		} else {
			err = p.checkMessage(m)
		}
		if err != nil {
			return nil, fmt.Errorf("message %d of the batch: %w", i, err)
		}
		switch {
		case m.DelayLevel != 0:
			return nil, fmt.Errorf("%w: message %d of the batch has DelayLevel %d; delayed messages are sent one by one",
				protocol.ErrIllegalMessage, i, m.DelayLevel)
		case delayed(m):
			return nil, fmt.Errorf("%w: message %d of the batch has Delay or DeliverAt; delayed messages are sent one by one", protocol.ErrIllegalMessage, i)
		case m.Topic != ms[0].Topic:
			return nil, fmt.Errorf("%w: message %d of the batch has topic %q, but message 0 has %q; a batch goes to one queue",
				protocol.ErrIllegalMessage, i, m.Topic, ms[0].Topic)
		case orderKey(m) != orderKey(ms[0]):
			return nil, fmt.Errorf("%w: message %d of the batch has sharding key or lite topic %q, but message 0 has %q; a batch goes to one queue",
				protocol.ErrIllegalMessage, i, orderKey(m), orderKey(ms[0]))
		case m.Priority != ms[0].Priority:
			return nil, fmt.Errorf("%w: message %d of the batch has priority %d, but message 0 has %d; a batch goes to one queue",
				protocol.ErrIllegalMessage, i, m.Priority, ms[0].Priority)
		case m.NoWait != ms[0].NoWait:
			return nil, fmt.Errorf("%w: message %d of the batch differs from message 0 in NoWait", protocol.ErrIllegalMessage, i)
		}
	}
	if message.IsRetryTopic(ms[0].Topic) {
		return nil, fmt.Errorf("%w: a batch to a retry topic is not allowed", protocol.ErrIllegalMessage)
	}
	body := p.cfg.Keys.AppendMany((*buf)[:0], now, len(ms))
	ids := string(body) // one string, cut into ids
	body = body[:0]
	var scratch [512]byte
	for i, m := range ms {
		out.msgIDs[i] = ids[i*idLen : (i+1)*idLen]
		props := m.AppendProperties(scratch[:0], out.msgIDs[i])
		body = message.AppendBatch(body, m.Flag, m.Body, props)
	}
	*buf = body
	if len(body) > p.cfg.MaxMessageSize {
		return nil, fmt.Errorf("%w: the batch has %d bytes, at most %d are allowed (ProducerConfig.MaxMessageSize)",
			protocol.ErrMessageTooLarge, len(body), p.cfg.MaxMessageSize)
	}
	out.msgID = out.msgIDs[0]
	out.target = Target{key: orderKey(ms[0]), priority: ms[0].Priority}
	out.req = p.request(ms[0].Topic, body, now)
	out.req.Batch = true
	if ms[0].NoWait {
		out.req.Properties = string(message.AppendProperty(nil, message.PropWait, "false"))
	}
	return out, nil
}

func (p *Producer) request(topic string, body []byte, now time.Time) protocol.SendMessageRequest {
	return protocol.SendMessageRequest{
		ProducerGroup: p.cfg.Group, Topic: topic, BornTime: now, Body: body,
		DefaultTopic: p.template(topic), DefaultTopicQueues: p.cfg.DefaultTopicQueues,
	}
}

// bodyBuffers reuses the memory of batch bodies. A transport keeps no body after its call.
type bodyBuffers struct{ pool sync.Pool }

func (b *bodyBuffers) get() *[]byte {
	if buf, ok := b.pool.Get().(*[]byte); ok {
		return buf
	}
	return new([]byte)
}

func (b *bodyBuffers) put(buf *[]byte) {
	if cap(*buf) <= 4*maxBatchBytes {
		b.pool.Put(buf)
	}
}
