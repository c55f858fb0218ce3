package produce

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/transport/sharedsend"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// shareFrom is the number of concurrent sends from which they share requests.
	shareFrom = 8
	// maxGather limits how often a shared request yields to the senders.
	maxGather = 4
	// maxShareWait limits how long a shared request waits for the one before it; see ShareAndWait.
	maxShareWait = time.Millisecond
	// usualShared is how long a send waits for its shared request before it watches the context
	// of its attempt, whose Done costs a sixth of the send.
	usualShared = 5 * time.Millisecond
	// deadlineParts: the deadlines in a shared request differ from the first by at most this part of its
	// remaining time. A broker responds within 90% of the latest, which is before the earliest.
	deadlineParts = 32
	// maxDeadlineGap also limits that difference with ShareAtOnce, where it would shift virtual times.
	maxDeadlineGap = 500 * time.Microsecond
)

// Sharing is how concurrent synchronous sends share requests.
type Sharing int

const (
	ShareNothing Sharing = iota
	ShareAtOnce          // sends that are ready at the same time; it shifts no virtual time
	ShareAndWait         // also those that arrive during the previous round trip
)

// sharedRequests lets concurrent synchronous sends to one queue share a batch. They share
// one attempt only: each keeps its own context, timeout and retries.
type sharedRequests struct {
	mu     sync.Mutex // guards latest, and the open requests in it
	latest map[destination]*sharedRequest
}

type destination struct {
	broker, addr, topic string
	queueID             int
}

type sharedRequest struct {
	req      protocol.SendMessageRequest
	buf      *[]byte // its body
	n        int
	deadline time.Time // the latest of its attempts
	closed   bool      // to further messages

	firstDeadline time.Time
	tolerance     time.Duration // see deadlineParts

	ctx     context.Context // ends when done is closed, or all its sends have left
	abandon context.CancelFunc
	left    int // sends whose context has ended

	unwatched    context.Context // ends after usualShared, or when done is closed
	endUnwatched context.CancelFunc

	done chan struct{} // closed when the fields below are set
	resp *protocol.SendMessageResponse
	ids  []string
	err  error
}

// sendShared makes an attempt as part of a batch, whose response it narrows into own. ctx is the
// attempt's context: the application's, caller, with a deadline.
func (p *Producer) sendShared(ctx, caller context.Context, to destination, q *protocol.SendMessageRequest,
	own *protocol.SendMessageResponse) (*protocol.SendMessageResponse, error) {
	r, i := p.joinShared(ctx, to, q)
	if r == nil {
		return client.Call(ctx, p.client, to.addr, q)
	}
	if p.cfg.Sharing == ShareAndWait || caller.Done() == nil {
		<-r.unwatched.Done() // a select costs a tenth of the send
	} else {
		select {
		case <-r.unwatched.Done():
		case <-caller.Done():
		}
	}
	if !node.IsClosed(r.done) {
		select {
		case <-r.done:
		case <-ctx.Done():
			p.shared.leave(r)
			return nil, fmt.Errorf("no response from %s: %w: %w", to.addr, ctx.Err(), protocol.ErrUnknownOutcome)
		}
	}
	switch {
	case r.resp == nil && sharedsend.Refused(r.err): // perhaps for another message
		return client.Call(sharedsend.Repeat(ctx), p.client, to.addr, q)
	case r.resp == nil:
		return nil, r.err
	}
	*own = *r.resp
	own.MsgID, own.QueueOffset = r.ids[min(i, len(r.ids)-1)], own.QueueOffset+int64(i)
	return own, r.err
}

// joinShared adds a message to the open request of its queue, and returns its index there. It
// returns nil if the deadline of ctx does not fit that request.
func (p *Producer) joinShared(ctx context.Context, to destination, q *protocol.SendMessageRequest) (*sharedRequest, int) {
	deadline, _ := ctx.Deadline()
	p.shared.mu.Lock()
	defer p.shared.mu.Unlock()
	r := p.shared.latest[to]
	if r == nil || r.closed || len(*r.buf)+len(q.Body)+len(q.Properties) > p.batchLimit(to.broker) {
		before := r
		r = &sharedRequest{req: p.request(q.Topic, nil, q.BornTime), buf: p.bodies.get(), done: make(chan struct{})}
		r.req.Batch = true
		r.req.Shared = true
		r.req.QueueID = q.QueueID
		*r.buf = (*r.buf)[:0]
		left := time.Until(deadline)
		r.firstDeadline, r.tolerance = deadline, left/deadlineParts
		if p.cfg.Sharing == ShareAtOnce {
			r.tolerance = min(r.tolerance, maxDeadlineGap)
		}
		r.ctx, r.abandon = context.WithCancel(p.ctx)
		r.unwatched, r.endUnwatched = context.WithTimeout(r.ctx, min(usualShared, left-r.tolerance))
		p.shared.latest[to] = r
		p.sends.Enter()
		go p.runShared(to, r, before)
	} else if deadline.Sub(r.firstDeadline).Abs() > r.tolerance {
		return nil, 0
	}
	*r.buf = message.AppendBatch(*r.buf, q.Flag, q.Body, q.Properties)
	r.n, r.deadline = r.n+1, later(r.deadline, deadline)
	return r, r.n - 1
}

// runShared sends r, with ShareAndWait when the request before it has ended or is slow.
func (p *Producer) runShared(to destination, r, before *sharedRequest) {
	defer p.sends.Leave()
	growStack()
	if before != nil && p.cfg.Sharing == ShareAndWait {
		timer := time.NewTimer(maxShareWait)
		select {
		case <-before.done:
		case <-timer.C:
		}
		timer.Stop()
	}
	p.shared.gather(r)

	ctx, cancel := context.WithDeadline(r.ctx, r.deadline)
	if r.resp, r.err = client.Call(ctx, p.client, to.addr, &r.req); r.resp != nil {
		r.ids = strings.Split(r.resp.MsgID, ",")
	} else {
		r.err = p.sendError(to.broker, &r.req, r.err)
	}
	cancel()
	p.bodies.put(r.buf)

	p.shared.mu.Lock()
	if p.shared.latest[to] == r {
		delete(p.shared.latest, to)
	}
	p.shared.mu.Unlock()
	close(r.done)
	r.endUnwatched()
	r.abandon()
}

// leave cancels r when its last send has left, as a single send would be cancelled.
func (s *sharedRequests) leave(r *sharedRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.left++
	if r.left == r.n {
		r.closed = true
		r.abandon()
	}
}

// gather yields while that makes more senders join r, and then closes r. A new goroutine
// runs before the runnable senders, so r would otherwise leave with few messages.
func (s *sharedRequests) gather(r *sharedRequest) {
	for turn, joined := 0, 0; ; turn++ {
		s.mu.Lock()
		closed := r.n == joined || turn == maxGather
		joined = r.n
		r.closed = closed
		r.req.Body = *r.buf
		s.mu.Unlock()
		if closed {
			return
		}
		runtime.Gosched()
	}
}
