package produce

import (
	"context"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/message"
)

// asyncBatch is what a lane sends at once: one message, or several as a standard batch.
type asyncBatch struct {
	sends   []*asyncSend
	skipped []*asyncSend  // cancelled ones that waited among them
	size    int           // bytes of their items
	queue   message.Queue // for the first attempt; zero = choose one

	ctx      context.Context
	cancel   context.CancelFunc // nil if no send can be abandoned
	deadline time.Time          // the latest of its sends
	live     int                // sends not abandoned; guarded by pipeline.mu

	outcomes []outcome // in the order of sends
}

// outcome is that of one request for n consecutive sends.
type outcome struct {
	n   int
	res *Result
	err error
}

// add appends s. limit is the most sends that the batch can get.
func (b *asyncBatch) add(s *asyncSend, limit int) {
	if b.sends == nil {
		b.sends = make([]*asyncSend, 0, min(limit, 1024))
	}
	b.sends, b.size, s.batch = append(b.sends, s), b.size+len(s.item), b
}

// seal sets the batch's context, which ends when those of all its sends have.
func (b *asyncBatch) seal(timeout time.Duration) {
	if b.live = len(b.sends); b.live == 0 {
		return
	}
	watched := false
	for _, s := range b.sends {
		deadline := s.start.Add(timeout)
		if s.watch != nil {
			watched = true
			if own, ok := s.ctx.Deadline(); ok && own.Before(deadline) {
				deadline = own
			}
		}
		b.deadline = later(b.deadline, deadline)
	}
	b.ctx = b.sends[0].ctx
	if watched && len(b.sends) > 1 {
		b.ctx, b.cancel = context.WithCancel(context.WithoutCancel(b.ctx))
	}
}

// leave notes an abandoned send.
func (b *asyncBatch) leave() {
	b.live--
	if b.live == 0 {
		b.cancel()
	}
}

func (b *asyncBatch) send(p *Producer) {
	b.request(p, b.sends, b.deadline)
	if b.cancel != nil {
		b.cancel()
	}
}

// request delivers sends. A broker refuses a batch as a whole and stores nothing of it,
// so a refused batch is halved until the invalid messages are alone.
func (b *asyncBatch) request(p *Producer, sends []*asyncSend, deadline time.Time) {
	buf := p.bodies.get()
	out := p.outgoingOf(sends, buf)
	out.async, out.target.first = true, b.queue
	res, err := p.deliverUntil(b.ctx, out, deadline)
	p.bodies.put(buf)
	if len(sends) == 1 || res != nil || !sharedsend.Refused(err) {
		b.outcomes = append(b.outcomes, outcome{len(sends), res, err})
		return
	}
	half := len(sends) / 2
	b.request(p, sends[:half], time.Now().Add(p.cfg.SendTimeout))
	b.request(p, sends[half:], time.Now().Add(p.cfg.SendTimeout))
}

// outgoingOf builds the request for consecutive sends of a lane, with a batch body in buf.
func (p *Producer) outgoingOf(sends []*asyncSend, buf *[]byte) *outgoing {
	first := sends[0]
	if first.out != nil {
		first.out.req.BornTime = first.born
		return first.out
	}
	to := Target{key: first.stream.key, priority: first.stream.priority}
	out := &outgoing{msgID: first.msgID, target: to, req: p.request(first.stream.topic, nil, first.born)}
	if len(sends) == 1 {
		for item := range message.BatchItems(first.item) {
			out.req.Flag = item.Flag
			out.req.Body = item.Body
			out.req.Properties = string(item.Properties)
		}
		return out
	}
	*buf = (*buf)[:0]
	for _, s := range sends {
		*buf = append(*buf, s.item...)
	}
	out.req.Batch, out.req.Body = true, *buf
	return out
}

// finish gives each send that was not abandoned its own result, and returns those sends.
func (b *asyncBatch) finish() []*asyncSend {
	finished, rest := b.sends, b.sends
	if b.live < len(b.sends) {
		finished = make([]*asyncSend, 0, b.live)
		for _, s := range b.sends {
			if !s.finished {
				finished = append(finished, s)
			}
		}
	}
	for _, o := range b.outcomes {
		var id, ids string
		if o.res != nil {
			ids = o.res.OffsetMsgID
		}
		for i, s := range rest[:o.n] {
			if ids != "" { // RocketMQ returns one ID for a batch that it stores as one record
				id, ids, _ = strings.Cut(ids, ",")
			}
			switch {
			case s.finished:
			case o.res == nil:
				s.finished, s.err = true, withContext(s.ctx, o.err)
			case o.n == 1:
				s.finished = true
				s.stored = true
				s.result = *o.res
				s.err = o.err
			default:
				s.finished = true
				s.stored = true
				s.result = *o.res
				s.err = o.err
				s.result.MsgID, s.result.OffsetMsgID = s.msgID, id
				s.result.QueueOffset += int64(i)
			}
		}
		rest = rest[o.n:]
	}
	return finished
}
