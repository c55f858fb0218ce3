package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/concurrency/deadline"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// delivery is the retry state of one send. One goroutine uses it.
type delivery struct {
	p   *Producer
	ctx context.Context // the caller's
	out *outgoing

	attempts     int // limit
	usedAttempts int // attempts refused during a failover do not count
	retries      int // already added to the producer's counter

	route  []message.Queue // queue was chosen from it
	queue  message.Queue   // of the last attempt
	master string          // its broker's address at that time

	tried        []attempt
	routeErr     error         // why the last queue selection failed
	skipped      []string      // broker groups found failing over since the last pause
	pause        time.Duration // length of the next pause
	skippedPause bool          // the last pause was skipped

	electionChecked bool // see allowForElection
}

// attempt records one failed attempt.
type attempt struct {
	broker string
	err    error
}

// deliver performs a synchronous send within SendTimeout.
func (p *Producer) deliver(ctx context.Context, out *outgoing) (*Result, error) {
	p.inFlight.Add(1)
	defer p.inFlight.Add(-1)
	res, err := p.deliverUntil(ctx, out, out.req.BornTime.Add(p.cfg.SendTimeout))
	p.Metrics.observe(time.Since(out.req.BornTime), res != nil || err == nil)
	return res, err
}

// deliverUntil tries brokers until one has stored the message.
// Java: DefaultMQProducerImpl.sendDefaultImpl.
func (p *Producer) deliverUntil(ctx context.Context, out *outgoing, until time.Time) (*Result, error) {
	contexts := new([2]deadline.Context) // never reused: a callee may keep a context
	out.budget, out.first = &contexts[0], &contexts[1]
	out.budget.Set(ctx, until)
	defer contexts[0].End()
	defer func() { out.budget.End() }() // allowForElection may replace it
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("nothing was sent: %w", err)
	}
	if key := out.target.key; key != "" && !out.async && !p.pipeline.awaitStream(out.budget, stream{topic: out.req.Topic, key: key}) {
		return nil, p.withCause(ctx, out.budget, "nothing was sent: earlier asynchronous sends with the same sharding key have not ended")
	}
	d := delivery{p: p, ctx: ctx, out: out, attempts: 1, pause: client.FirstMasterPause}
	if !out.req.Oneway {
		d.attempts += max(p.cfg.Retries, 0)
	}
	for d.hasAttempt() {
		switch err := d.choose(); {
		case err == nil:
			res, err := d.attempt()
			if res != nil || err == nil {
				d.coverEarlierAttempts(res)
				return res, err
			}
			if !d.prepareRetry(err) {
				return nil, d.failure()
			}
		case errors.Is(err, protocol.ErrIllegalMessage): // invalid Target
			return nil, err
		case errors.Is(err, client.ErrNoMaster) && !out.req.Oneway:
			d.routeErr = err
			d.allowForElection()
			d.pauseUnless(p.renewRoute(out.budget, out.req.Topic))
		default:
			d.routeErr = err
			return nil, d.failure()
		}
	}
	return nil, d.failure()
}

// hasAttempt reports whether an attempt and time for it remain. The first attempt is
// always made.
func (d *delivery) hasAttempt() bool {
	if len(d.tried) == 0 && d.routeErr == nil {
		return true
	}
	return d.usedAttempts < d.attempts && !d.ended()
}

// ended reports whether the send timed out or the producer was closed.
func (d *delivery) ended() bool {
	return d.out.budget.Err() != nil || d.p.ctx.Err() != nil
}

// choose selects the queue of the next attempt, on another broker if the target allows
// it. client.ErrNoMaster is temporary.
func (d *delivery) choose() (err error) {
	fixed := d.out.target.fixed()
	if fixed && len(d.tried) > 0 {
		return nil
	}
	p := d.p
	ctx := d.out.budget
	topic := d.out.req.Topic
	if to := d.out.target; to.Readable {
		if route := p.client.Cached(topic); route != nil && slices.Contains(route.Subscribe, *to.Queue) {
			d.route, d.queue = route.Subscribe, *to.Queue
			return nil
		}
	}
	if d.route, err = p.publishRoute(ctx, d.out); err != nil {
		return err
	}
	if q := d.out.target.Queue; q != nil && !slices.Contains(d.route, *q) && !p.masterless(*q) {
		p.refreshRoute(ctx, topic) // it may have been added since
		if d.route, err = p.publishRoute(ctx, d.out); err != nil {
			return err
		}
	}
	from := d.route
	if len(d.tried) > 0 && !fixed {
		from = d.retryQueues()
	}
	if d.out.reply != nil && len(d.tried) == 0 {
		from = d.out.reply.prefer(from)
	}
	if q := d.out.target.first; q.BrokerName != "" && len(d.tried) == 0 && (fixed || slices.Contains(from, q)) {
		d.queue = q
		return nil
	}
	d.queue, err = p.choose(d.out, from, d.queue.BrokerName)
	return err
}

// retryQueues narrows the route for a retry. As long as a queue remains, it leaves out the
// broker groups that are failing over, and then those already tried.
func (d *delivery) retryQueues() []message.Queue {
	var tried []string
	for _, a := range d.tried {
		tried = append(tried, a.broker)
	}
	queues := d.route
	for _, avoid := range [...][]string{d.skipped, tried} {
		if rest := except(queues, avoid); len(rest) > 0 {
			queues = rest
		}
	}
	return queues
}

// attempt sends once; see attemptEnd for its time.
func (d *delivery) attempt() (*Result, error) {
	p := d.p
	if d.usedAttempts > d.retries {
		p.retried.Add(1)
		d.retries = d.usedAttempts
	}
	if d.out.isRequest {
		p.client.ExpectReplies(d.out.budget, d.queue.BrokerName, min(connectWait, d.left(time.Now())/4))
	}
	born := d.out.req.BornTime
	now, try := born.Add(time.Since(born)), d.out.first // one clock reading less than time.Now
	if len(d.tried) > 0 {
		try = new(deadline.Context)
	}
	end, early := d.attemptEnd(now)
	try.Set(d.out.budget, end)
	defer try.End()
	d.master, _ = p.client.MasterAddr(d.queue.BrokerName)
	res, err := d.sendOnce(try, early)
	p.report(d.ctx, d.out, d.queue.BrokerName, res != nil, err, now)
	return res, err
}

// left returns the remaining time of the send.
func (d *delivery) left(now time.Time) time.Duration {
	until, _ := d.out.budget.Deadline()
	return until.Sub(now)
}

// prepareRetry records a failed attempt. If a retry may help, it waits until one is due
// and returns true.
func (d *delivery) prepareRetry(err error) bool {
	d.p.setbacks.Add(1)
	d.tried = append(d.tried, attempt{d.queue.BrokerName, err})
	if d.out.reply != nil && errors.Is(err, protocol.ErrNotFound) {
		return d.seekRequester()
	}
	failure := client.Classify(err)
	failover := failure.FailingOver() && !d.out.req.Oneway
	if !failover {
		d.usedAttempts++
	}
	if !failure.OtherBrokerMayAccept() || errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrAccessDenied) {
		// A transport can refuse a request for its size or credentials too.
		return false
	}
	if failure.BrokerFailed() {
		d.p.client.Suspect()
	}
	if d.out.transactional() && failure.MayHaveEffect {
		// A retry could leave two prepared records, and a check would commit the second.
		d.out.maybeStored = true
		return false
	}
	switch {
	case failover || len(d.skipped) > 0:
		d.skipGroup(err)
	case d.out.relayed && !failure.MasterMayHaveChanged() && (d.out.target.fixed() || oneBroker(d.route)):
		return false // the proxy's client retries that broker itself
	case d.usedAttempts < d.attempts && d.sameGroupNext(err):
		d.awaitNewMaster(err)
	}
	return true
}

// skipGroup directs the next attempt to another broker group. After the last group it
// pauses and starts over. A group that is failing over stores nothing, so repeating the
// request is safe.
func (d *delivery) skipGroup(err error) {
	d.skipped = append(d.skipped, d.queue.BrokerName)
	if !d.out.target.fixed() && len(except(d.route, d.skipped)) > 0 {
		return
	}
	d.skipped = nil
	if failure := client.Classify(err); failure.FailingOver() && !failure.Has(client.TooFewReplicas) {
		d.allowForElection()
	}
	d.pauseUnless(d.masterChanged())
}

// pauseUnless pauses unless the route changed, but at least every second time: name
// servers that disagree report a change on every lookup.
func (d *delivery) pauseUnless(routeChanged bool) {
	if d.skippedPause = routeChanged && !d.skippedPause; !d.skippedPause {
		d.wait(d.pause)
	}
}

// sameGroupNext reports whether the next attempt goes to the same broker group, whose
// master may be changing.
func (d *delivery) sameGroupNext(err error) bool {
	if d.out.target.fixed() {
		return true
	}
	return oneBroker(d.route) && client.Classify(err).MasterMayHaveChanged()
}

// awaitNewMaster reloads the route. If the master is gone, it waits one attempt's share
// of the time for a new one. Otherwise refusals would use up all attempts at once.
func (d *delivery) awaitNewMaster(err error) {
	gone := d.out.target.fixed() && errors.Is(err, protocol.ErrUnreachable) || errors.Is(err, protocol.ErrNotMaster)
	now := time.Now()
	share := now.Add(d.left(now) / time.Duration(d.attempts-d.usedAttempts+1))
	for !d.masterChanged() && gone && time.Now().Before(share) && !d.ended() {
		d.wait(min(d.pause, time.Until(share)))
	}
}

// masterChanged reloads the route and reports whether the queue has a new master.
func (d *delivery) masterChanged() bool {
	d.p.renewRoute(d.out.budget, d.queue.Topic)
	addr, ok := d.p.client.MasterAddr(d.queue.BrokerName)
	return ok && addr != d.master
}

// wait sleeps until the pause, the send or the producer ends, and doubles the pause.
func (d *delivery) wait(pause time.Duration) {
	d.pause = min(2*pause, client.MaxMasterPause)
	t := time.NewTimer(pause)
	defer t.Stop()
	select {
	case <-t.C:
	case <-d.out.budget.Done():
	case <-d.p.ctx.Done():
	}
}

// failure builds the error of a send from its attempts and the avoided brokers.
func (d *delivery) failure() error {
	p := d.p
	took := time.Since(d.out.req.BornTime)
	var kinds []error
	text := "send failed"
	if len(d.tried) > 0 {
		var each []string
		for i, a := range d.tried {
			kinds = append(kinds, a.err)
			t := a.err.Error()
			if !strings.Contains(t, a.broker) {
				t = a.broker + ": " + t
			}
			isRepeated := slices.Contains(each, t) || slices.ContainsFunc(d.tried[i+1:], a.foundSameBrokerFull)
			if !isRepeated {
				each = append(each, t)
			}
		}
		if !d.out.target.fixed() {
			each = append(each, p.avoided(d.route, d.tried)...)
		}
		plural := "s"
		if len(d.tried) == 1 {
			plural = ""
		}
		text = fmt.Sprintf("send failed after %d attempt%s in %v: %s", len(d.tried), plural, took.Round(time.Millisecond), strings.Join(each, "; "))
	} else if d.routeErr != nil {
		text = "send failed: " + d.routeErr.Error()
		kinds = append(kinds, d.routeErr)
	}
	return p.withCause(d.ctx, d.out.budget, text, kinds...)
}

// foundSameBrokerFull reports whether one broker has refused both attempts for space. Their texts differ only in figures.
func (a attempt) foundSameBrokerFull(b attempt) bool {
	return a.broker == b.broker && errors.Is(a.err, protocol.ErrDiskFull) && errors.Is(b.err, protocol.ErrDiskFull)
}

// withCause builds an error that also reports Close, or the end of the caller's ctx or
// of the SendTimeout budget.
func (p *Producer) withCause(ctx, budget context.Context, text string, kinds ...error) error {
	switch {
	case p.ctx.Err() != nil:
		text += "; " + p.Life.Name + " was closed during the call"
		kinds = append(kinds, protocol.ErrClosed)
	case ctx.Err() != nil:
		kinds = append(kinds, ctx.Err())
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			kinds = append(kinds, protocol.ErrTimeout)
		}
	case budget.Err() != nil:
		kinds = append(kinds, protocol.ErrTimeout)
		text += fmt.Sprintf(" (ProducerConfig.SendTimeout is %v)", p.cfg.SendTimeout)
	}
	return protocol.Tagged(text, kinds...)
}

// except returns the queues that are not on the given broker groups.
func except(queues []message.Queue, brokers []string) []message.Queue {
	return slices.DeleteFunc(slices.Clone(queues), func(q message.Queue) bool { return slices.Contains(brokers, q.BrokerName) })
}

// oneBroker reports whether all queues, which are sorted, are on one broker group.
func oneBroker(queues []message.Queue) bool {
	return len(queues) > 0 && queues[0].BrokerName == queues[len(queues)-1].BrokerName
}

// sendOnce sends to the master of the queue's broker group. ctx is the attempt's. Unless that
// ends early, the timeout of a dial does not end the attempt either.
func (d *delivery) sendOnce(ctx context.Context, early bool) (_ *Result, err error) {
	p := d.p
	out := d.out
	queue := d.queue
	addr := d.master
	if addr == "" {
		return nil, fmt.Errorf("broker %s has %w", queue.BrokerName, client.ErrNoMaster)
	}
	var conn protocol.Conn
	if early {
		conn, err = p.client.Broker(ctx, addr)
	} else {
		conn, err = p.client.AwaitMaster(ctx, queue.BrokerName, addr)
	}
	if err != nil {
		return nil, err
	}
	out.req.QueueID = queue.QueueID
	if out.timer {
		if err := p.requireTimers(ctx, addr); err != nil {
			return nil, err
		}
	}
	if out.target.priority > 0 {
		err := p.requirePriorities(ctx, addr, queue)
		if err != nil {
			return nil, err
		}
	}
	if p.cfg.AttemptTimeout == 0 && out.transactional() {
		ctx = out.budget // it is not retried once it has left
	}
	var resp *protocol.SendMessageResponse
	switch {
	case out.reply != nil:
		resp, err = client.Call(ctx, p.client, addr, &protocol.SendReplyRequest{Message: out.req})
	case out.shareable:
		resp, err = p.sendShared(ctx, d.ctx, destination{queue.BrokerName, addr, out.req.Topic, queue.QueueID}, &out.req, new(protocol.SendMessageResponse))
	default:
		resp, err = client.CallOn(ctx, p.client, addr, conn, &out.req)
	}
	if err != nil && resp == nil {
		return nil, p.sendError(queue.BrokerName, &out.req, err)
	}
	if out.req.Oneway {
		return nil, nil
	}
	out.result = Result{
		MsgID: out.msgID, MsgIDs: out.msgIDs, OffsetMsgID: resp.MsgID, RecallHandle: resp.RecallHandle, Region: resp.Region, TraceOn: resp.TraceOn,
		Queue: message.Queue{Topic: queue.Topic, BrokerName: queue.BrokerName, QueueID: resp.QueueID}, QueueOffset: resp.QueueOffset,
		of: out,
	}
	return &out.result, err
}
