package consume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	sendBackTimeout = 5 * time.Second // Java: consumerSendMessageBack's 5000
	fallbackTimeout = 3 * time.Second // of all attempts. Java: sendMsgTimeout of the inner producer
	// keepDelay is how long a message waits for a local retry after its send-back has failed.
	// Java: submitConsumeRequestLater's 5000.
	keepDelay = 5 * time.Second

	// innerProducer is the producer group of a consumer's own sends. Java:
	// MixAll.CLIENT_INNER_PRODUCER_GROUP.
	innerProducer = "CLIENT_INNER_PRODUCER"
)

// GroupMaximum as Config.MaxReconsume applies the limit in the consumer group's settings.
const GroupMaximum = -1

// redelivery sends failed messages back to their brokers. If none accepts a message, it retries
// that locally, unless the broker only lacks space or the handler has asked for a dead letter or a
// longer wait. Send-backs have their own goroutines, so an unresponsive broker occupies no worker.
//
// Invariant: a failed message stays unfinished, and counts for flow control, until a broker has
// acknowledged its copy. An unknown outcome can thus duplicate a message but never lose it.
type redelivery struct {
	shared
	timedOut  atomic.Bool // see explainTimeout
	flow      *flowControl
	commits   *committer
	decoder   *decoder
	outcomes  *outcomeWaiter
	rebalance func()        // triggers a round; does not block
	sooner    chan struct{} // one slot: retries has a new first element

	// Guarded by queueTable.mu.
	lists   map[string]*sendBackList // by broker group
	retries retryHeap
}

// failedMessage is a message that waits for its send-back.
type failedMessage struct {
	h *heldQueue
	t taken
	verdict
	undecodable error // why no handler got it; nil if a handler failed
	failure     error // of the handler
}

// sendBackList is the pending send-backs of one broker group. Each has its own, so that an
// unresponsive one delays no other.
type sendBackList struct {
	waiting []failedMessage // oldest first
	senders int             // goroutines in sendLoop
}

// enqueueLocked adds a message to the list of its broker group.
func (re *redelivery) enqueueLocked(b failedMessage) {
	broker := b.h.queue.BrokerName
	l := re.lists[broker]
	if l == nil {
		l = new(sendBackList)
		re.lists[broker] = l
	}
	l.waiting = append(l.waiting, b)
}

// addSendersLocked counts the further goroutines that a broker group's list needs, up to
// Concurrency in all. The caller passes the result to spawnSenders after unlocking.
func (re *redelivery) addSendersLocked(broker string) int {
	l := re.lists[broker]
	if l == nil {
		return 0
	}
	n := max(min(len(l.waiting), re.cfg.Concurrency)-l.senders, 0)
	l.senders += n
	return n
}

// spawnSenders starts n goroutines that addSendersLocked has counted.
func (re *redelivery) spawnSenders(broker string, n int) {
	for range n {
		re.tasks.spawn(func() { re.sendLoop(broker) })
	}
}

// sendLoop sends back the messages of a broker group until its list is empty or the handlers are
// cancelled. Messages left then stay unfinished, for the queue's next owner.
func (re *redelivery) sendLoop(broker string) {
	for {
		re.table.mu.Lock()
		l := re.lists[broker]
		for len(l.waiting) > 0 && !l.waiting[0].h.pq.returning(l.waiting[0].t) {
			l.waiting = l.waiting[1:] // dropped or reset, so it will be pulled again
		}
		if len(l.waiting) == 0 || re.tasks.handlerCtx.Err() != nil {
			l.waiting = nil
			l.senders--
			re.table.mu.Unlock()
			return
		}
		b := l.waiting[0]
		l.waiting[0] = failedMessage{}
		l.waiting = l.waiting[1:]
		joined := b.h.outcomes.count > 0 && re.outcomes.joinLocked(b.h, re.outcomeOf(b))
		re.table.mu.Unlock()
		if joined {
			continue
		}
		if refusal := re.attempt(re.tasks.settleCtx, b); refusal != nil {
			re.outcomes.add(b.h, re.outcomeOf(b), refusal)
		}
	}
}

// attempt sends a message back and settles it. It returns a refusal for lack of space instead.
func (re *redelivery) attempt(ctx context.Context, b failedMessage) (refusal error) {
	err := re.sendBack(ctx, b.h.queue, b.t, b.verdict, cmp.Or(b.failure, b.undecodable))
	if lacksSpace(err) {
		re.flow.noteFullBroker()
		return err
	}
	re.settle(b, err)
	return nil
}

// outcomeOf returns a send-back that waits for space. The commit before it shows the broker that
// the message is the oldest, and the one after it lets the broker free the original.
func (re *redelivery) outcomeOf(b failedMessage) *handlerOutcome {
	store := func(ctx context.Context) error {
		re.table.mu.Lock()
		held := b.h.pq.returning(b.t)
		re.table.mu.Unlock()
		if !held { // dropped or reset, so it will be pulled again
			return nil
		}
		re.commits.commitProgress(ctx, b.h)
		if refusal := re.attempt(ctx, b); refusal != nil {
			return refusal
		}
		re.commits.commitProgress(ctx, b.h)
		return nil
	}
	return &handlerOutcome{line: outcomeLine{b.h.queue, outcomeCopy}, offset: b.t.offset, store: store}
}

// settle finishes a message after its send-back. If that failed, it schedules a local retry.
func (re *redelivery) settle(b failedMessage, err error) {
	if err != nil && re.tasks.settleCtx.Err() != nil {
		return // it stays unfinished
	}
	now := time.Now()
	var wake []*heldQueue
	var sooner, kept bool
	var data []byte
	if err != nil {
		// Copy the record, or it would keep the whole response in memory while it waits.
		data = bytes.Clone(b.t.data)
	} else if b.undecodable != nil {
		re.decoder.reportUnreadable(b.h.queue, b.t.offset, true, b.undecodable)
	}
	re.table.mu.Lock()
	if err == nil {
		if b.undecodable == nil {
			re.stats.counters.SentBack++
		}
		if freed, ok := b.h.pq.returned(b.t); ok {
			re.table.cachedBytes -= freed
			wake = re.flow.roomLocked(nil, b.h)
		}
	} else if b.dead || b.wait() > keepDelay { // the handler must not get it now, so the send-back is repeated
		if kept = b.h.pq.returning(b.t); kept {
			sooner = re.scheduleLocked(retry{due: now.Add(keepDelay), h: b.h, back: &b})
		}
	} else if kept = b.h.pq.keep(b.t, data); kept {
		sooner = re.scheduleLocked(retry{due: now.Add(cmp.Or(b.wait(), keepDelay)), h: b.h, seq: b.t.seq})
	}
	re.table.mu.Unlock()

	signalRoom(wake)
	if sooner {
		node.Signal(re.sooner)
	}
	if kept {
		re.failures.Warn("send-back failed, the message will be retried locally", "queue", b.h.queue, "offset", b.t.offset, "delay", keepDelay, "error", err)
	}
	if err == nil && re.cfg.client.Cached(re.cfg.retryTopic) == nil {
		re.rebalance() // the broker has created the retry topic by now
	}
}

// sendBack has the broker of q store a failed message again, for a delayed redelivery or as a dead
// letter. If that fails, it sends the message to any broker that has the retry topic, except one
// that has just lacked space. It returns nil once a broker has acknowledged the copy. After an
// error the message must stay unfinished, although a broker may have stored it. Java:
// ConsumeMessageConcurrentlyService.sendMessageBack, DefaultMQPushConsumerImpl.sendMessageBack.
//
// t.attempts counts the failures before this one that the record does not show.
func (re *redelivery) sendBack(ctx context.Context, q message.Queue, t taken, v verdict, cause error) error {
	if client.IsBatchItem(t.data) { // a send-back would repeat the whole batch
		return re.sendToRetry(ctx, "", nil, re.fallbackFor(t, v, cause))
	}
	first := re.requestSendBack(ctx, q, t, v, cause)
	if first == nil || ctx.Err() != nil {
		return first
	}
	isTemporary := client.Classify(first).Causes != 0
	if isTemporary && isDiscarded(t.data) { // only its broker's copy can be resumed
		return fmt.Errorf("send-back: %w", first)
	}
	second := re.sendToRetry(ctx, q.BrokerName, first, re.fallbackFor(t, v, cause))
	if second == nil {
		re.failures.Warn("send-back failed, sent the message to the retry topic instead", "queue", q, "offset", t.offset, "error", first)
		return nil
	}
	if lacksSpace(first) {
		return fmt.Errorf("send-back: %w", first)
	}
	return fmt.Errorf("send-back: %w; send to the retry topic: %w", first, second)
}

// requestSendBack sends the send-back request to the master that has the message. It logs a dead
// letter that the warning of the failure has not announced.
func (re *redelivery) requestSendBack(ctx context.Context, q message.Queue, t taken, v verdict, cause error) error {
	req := re.sendBackRequest(t, v, reasonOf(cause))
	attempt := t.retries(q) + 1
	timedOut := errors.Is(cause, errOverdue)
	announced := v.dead || re.cfg.MaxReconsume != GroupMaximum && !timedOut
	return re.brokers.callMaster(ctx, q.BrokerName, sendBackTimeout, func(ctx context.Context, conn protocol.Conn) error {
		resp, err := protocol.Call(ctx, conn, req)
		isDead := err == nil && resp != nil && resp.DeadLetter
		if isDead && !announced {
			re.failures.Warn("a failed message has no retries left and is now a dead letter",
				"queue", q, "offset", t.offset, "attempt", attempt, "deadLetter", true, "error", cause)
		}
		return err
	})
}

func (re *redelivery) sendBackRequest(t taken, v verdict, reason string) *protocol.ConsumerSendMsgBackRequest {
	rec := message.View(t.data)
	props := rec.Properties()
	id, _ := message.PropertyBytes(props, message.PropUniqKey)
	topic, _ := message.PropertyBytes(props, message.PropRetryTopic)
	req := &protocol.ConsumerSendMsgBackRequest{
		Group:      re.cfg.Group,
		Position:   rec.Position(),
		DelayLevel: v.brokerLevel(re.cfg.DelayLevels),
		Delay:      v.wait(),
		MsgID:      string(id),
		Topic:      string(topic),
		LastError:  reason,
	}
	if v.unhandled {
		req.Attempts = -1
	} else if t.attempts > 0 {
		req.Attempts = int(rec.ReconsumeTimes()+t.attempts) + 1
	}
	if len(id) == 0 {
		req.MsgID = message.OffsetMsgID(rec.StoreHost(), rec.Position())
	}
	if len(topic) == 0 {
		req.Topic = string(rec.Topic())
	}
	if re.cfg.MaxReconsume != GroupMaximum {
		most := int32(re.cfg.MaxReconsume)
		req.MaxReconsumeTimes = &most
	}
	return req
}

// fallbackFor is fallback with the handler's error.
func (re *redelivery) fallbackFor(t taken, v verdict, cause error) *protocol.SendMessageRequest {
	req := fallback(re.cfg, t.data, int(t.attempts), v)
	req.Properties = message.WithLastError(req.Properties, reasonOf(cause))
	return req
}

// fallback returns the ordinary send to the retry topic that replaces a send-back. It has the
// record's body and properties, except those that apply only to the original send. A broker turns
// it into a dead letter if it has failed too often, or if v requests that.
//
// Differs: Java loses the requested level here, and retries a requested dead letter.
func fallback(cfg *Config, rec message.View, attempts int, v verdict) *protocol.SendMessageRequest {
	failures, level := int(rec.ReconsumeTimes())+attempts, v.brokerLevel(cfg.DelayLevels)
	props := message.DecodeProperties(string(rec.Properties()))
	if props == nil {
		props = make(map[string]string)
	}
	if props[message.PropRetryTopic] == "" {
		props[message.PropRetryTopic] = string(rec.Topic())
	}
	if props[message.PropOriginMessageID] == "" {
		if props[message.PropOriginMessageID] = props[message.PropUniqKey]; props[message.PropOriginMessageID] == "" {
			props[message.PropOriginMessageID] = message.OffsetMsgID(rec.StoreHost(), rec.Position())
		}
	}
	for _, name := range []string{
		message.PropTransactionPrepared, message.PropWait, message.PropRealTopic, message.PropRealQueueID,
		message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs,
		message.PropTimerOutMs, message.PropTimerEnqueueMs, message.PropTimerDequeueMs, message.PropTimerRollTimes,
		message.PropProducerGroup, message.PropTransactionID, message.PropTransactionPreparedQueueOffset,
		message.PropTransactionCheckTimes, message.PropCheckImmunityTime,
		message.PropReconsumeTime, message.PropMaxReconsumeTimes, message.PropDelay, message.PropCRC32,
		message.PropPopCK, message.PropInnerMultiDispatch, message.PropInnerMultiQueueOffset,
	} {
		delete(props, name)
	}
	req := &protocol.SendMessageRequest{
		ProducerGroup:      innerProducer,
		Topic:              message.RetryTopic(cfg.Group),
		DefaultTopic:       message.AutoCreateTopic,
		DefaultTopicQueues: 1,
		QueueID:            -1,
		SysFlag:            rec.SysFlag() & (message.FlagCompressed | message.FlagCompressionMask),
		BornTime:           time.UnixMilli(rec.BornTime()),
		Flag:               rec.Flag(),
		ReconsumeTimes:     int32(failures + 1),
		Body:               rec.Body(),
	}
	if most := int32(cfg.MaxReconsume); level < 0 {
		req.MaxReconsumeTimes = new(int32) // 0 is exceeded, so it becomes a dead letter at once
	} else if cfg.MaxReconsume != GroupMaximum {
		req.MaxReconsumeTimes = &most
	}
	if level = delayLevel(level, failures); level > 0 {
		props[message.PropDelay] = strconv.Itoa(level)
	}
	if wait := v.wait(); wait > 0 && !v.dead { // PocketMQ prefers it to the level, and RocketMQ does not
		props[message.PropTimerDelayMs] = strconv.FormatInt(int64((wait+time.Millisecond-1)/time.Millisecond), 10)
	}
	req.Properties = message.EncodeProperties(props)
	return req
}

// sendToRetry sends req to a broker group that has the retry topic. It tries last, which has
// just returned failure, after the others, and not at all if that lacks space.
func (re *redelivery) sendToRetry(ctx context.Context, last string, failure error, req *protocol.SendMessageRequest) error {
	ctx, cancel := context.WithTimeout(ctx, fallbackTimeout)
	defer cancel()
	route, err := re.cfg.client.Route(ctx, req.Topic)
	if err != nil {
		return err
	}
	var brokers []string
	for _, q := range route.Publish { // sorted: the queues of a broker follow each other
		if n := len(brokers); q.BrokerName != last && (n == 0 || brokers[n-1] != q.BrokerName) {
			brokers = append(brokers, q.BrokerName)
		}
	}
	rand.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	for _, q := range route.Publish {
		if q.BrokerName == last && !lacksSpace(failure) {
			brokers = append(brokers, last)
			break
		}
	}
	if len(brokers) == 0 {
		return fmt.Errorf("topic %q has no writable queue: %w", req.Topic, protocol.ErrNoRoute)
	}
	end, _ := ctx.Deadline()
	var errs []error
	for i, broker := range brokers {
		share := time.Until(end) / time.Duration(len(brokers)-i)
		err := re.brokers.callMaster(ctx, broker, share, sendOnly(req))
		if err == nil || stored(err) {
			return nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return joinErrors(errs...)
}

// stored reports whether a send stored its message despite err. A producer would not repeat it
// either.
func stored(err error) bool {
	return errors.Is(err, protocol.ErrFlushDiskTimeout) || errors.Is(err, protocol.ErrFlushSlaveTimeout) || errors.Is(err, protocol.ErrSlaveNotAvailable)
}

// setAside turns an undecodable message into a dead letter, if q keeps any, and reports it. After
// an error the message must stay unfinished.
func (re *redelivery) setAside(ctx context.Context, q message.Queue, t taken, cause error) error {
	dead := re.cfg.keepsDeadLetters(q)
	if dead {
		if err := re.sendBack(ctx, q, t, verdict{dead: true, unhandled: true}, cause); err != nil {
			return unreadableError(q, t.offset, fmt.Errorf("%w; storing it as a dead letter failed: %w", cause, err))
		}
	}
	re.decoder.reportUnreadable(q, t.offset, dead, cause)
	return nil
}
