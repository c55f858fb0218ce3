package produce

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Callback receives the outcome of an asynchronous send. The Result is valid during the call.
type Callback interface{ Done(*Result, error) }

// asyncSend is one message from SendAsync until its callback returns.
type asyncSend struct {
	ctx      context.Context
	done     Callback
	observer Observer
	stream   stream
	weight   int64 // held in Producer.window

	// A message that may share a batch has item. Any other has out.
	item  []byte // message.AppendBatch encoding
	out   *outgoing
	msgID string
	born  time.Time

	// pipeline.mu guards these.
	start      time.Time   // of its SendTimeout
	batch      *asyncBatch // in which it is being sent; nil while it waits
	backlog    *backlog    // that counts it, if any
	finished   bool        // the outcome is set
	abandoned  bool        // it has finished while its lane still refers to it
	watch      *watch      // of ctx; nil if ctx never ends
	watchIndex int
	passed     chan struct{} // closed when its lane is done with it; made by awaitStream

	result Result
	stored bool
	err    error
}

// SendAsync queues m. See pipeline for how it is sent.
func (p *Producer) SendAsync(ctx context.Context, m *message.Message, done Callback) error {
	m, observer, err := p.interceptOne(ctx, m, false)
	if err != nil {
		return err
	}
	if err = p.begin(); err == nil {
		if err = p.admit(ctx, m, done, observer); err != nil {
			p.sends.Leave()
		}
	}
	if err != nil {
		observer.notify(nil, err)
	}
	return err
}

// admit encodes m, waits for room and passes it to the pipeline.
func (p *Producer) admit(ctx context.Context, m *message.Message, done Callback, observer Observer) error {
	if done == nil {
		return fmt.Errorf("%w: SendAsync without a callback; use SendOneway", protocol.ErrIllegalMessage)
	}
	s, err := p.prepareAsync(m)
	if err != nil {
		p.failed.Add(1)
		return err
	}
	s.ctx = ctx
	s.done = done
	s.observer = observer
	s.weight = p.window.weigh(len(m.Body))
	if !p.window.TryAcquire(s.weight) {
		// Close fails the sends in flight, which ends this wait.
		if err := p.window.Acquire(ctx, s.weight); err != nil {
			return fmt.Errorf("waiting for one of %d asynchronous sends to end (ProducerConfig.MaxInFlight): %w", p.inFlight.Load(), err)
		}
		s.born = time.Now() // SendTimeout does not count the wait
	}
	if p.ctx.Err() != nil {
		p.window.Release(s.weight)
		return p.Life.NotRunning()
	}
	p.inFlight.Add(1)
	p.pipeline.add(s)
	return nil
}

// prepareAsync encodes m into memory that the caller does not own.
func (p *Producer) prepareAsync(m *message.Message) (*asyncSend, error) {
	s := p.asyncSends.Get().(*asyncSend)
	if m != nil && p.mayShareBatch(m) {
		if err := p.checkMessage(m); err != nil {
			return nil, err
		}
		var props [256]byte
		var key [idLen]byte
		s.born = time.Now()
		s.msgID = string(p.cfg.Keys.AppendNext(key[:0], s.born))
		s.item = message.AppendBatch(s.item[:0], m.Flag, m.Body, m.AppendProperties(props[:0], s.msgID))
	} else {
		out, err := p.prepare(m, Target{})
		if err != nil {
			return nil, err
		}
		if out.req.SysFlag&message.FlagCompressed == 0 {
			out.req.Body = slices.Clone(out.req.Body)
		}
		s.out, s.born = out, out.req.BornTime
	}
	s.stream = stream{m.Topic, orderKey(m), m.Priority}
	return s, nil
}

// mayShareBatch reports whether every broker delivers m the same in a batch as alone.
// RocketMQ 5.5 omits the properties that it adds itself, such as MSG_REGION.
func (p *Producer) mayShareBatch(m *message.Message) bool {
	if p.cfg.DisableBatching || len(m.Body) > maxBatchBytes/4 || p.compresses(m.Body) || message.IsRetryTopic(m.Topic) {
		return false
	}
	if delayed(m) || m.NoWait || m.Tombstone || len(m.LightQueues) > 0 || m.LiteTopic != "" {
		return false
	}
	for name := range m.Properties {
		if strings.HasPrefix(name, "_") { // RocketMQ 5.5 acts on some, such as _SYS_MSG_PRIORITY_
			return false
		}
	}
	return true
}

// complete releases finished sends and runs their callbacks.
func (p *Producer) complete(sends []*asyncSend) {
	var weight, sent int64
	now := time.Now()
	for _, s := range sends {
		weight += s.weight
		p.Metrics.observe(now.Sub(s.born), s.stored)
		if s.stored {
			sent++
		}
	}
	p.sent.Add(sent)
	p.failed.Add(int64(len(sends)) - sent)
	p.inFlight.Add(-int64(len(sends)))
	p.window.Release(weight) // before the callbacks: they may send
	if len(sends) == 1 {
		p.callBack(sends[0])
	} else {
		(&callbacks{p: p, sends: sends}).run()
	}
}

// callbacks runs the callbacks of a batch. One spare goroutine is always on its way while
// some remain, so a callback that blocks delays no other, and quick ones share a goroutine.
type callbacks struct {
	p     *Producer
	sends []*asyncSend
	next  atomic.Int64
	spare atomic.Bool
}

func (c *callbacks) run() {
	for {
		i := int(c.next.Add(1)) - 1
		if i >= len(c.sends) {
			return
		}
		if i < len(c.sends)-1 && !c.spare.Load() && !c.spare.Swap(true) {
			c.p.sends.Enter()
			go func() {
				defer c.p.sends.Leave()
				c.spare.Store(false)
				c.run()
			}()
		}
		c.p.callBack(c.sends[i])
	}
}

func (p *Producer) callBack(s *asyncSend) {
	defer p.sends.Leave()
	var res *Result
	if s.stored {
		res = &s.result
	}
	if s.observer != nil {
		p.recovering("a SendInterceptor panicked", func() { s.observer(res, s.err) })
	}
	p.recovering("SendAsync callback panicked", func() { s.done.Done(res, s.err) })
	if !s.abandoned {
		*s = asyncSend{item: s.item}
		p.asyncSends.Put(s)
	}
}

func (p *Producer) recovering(what string, f func()) {
	defer func() {
		if r := recover(); r != nil {
			p.log.Error(what, "panic", r, "stack", string(debug.Stack()))
		}
	}()
	f()
}
