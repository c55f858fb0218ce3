package produce

import (
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// maxRun is the most messages that one round gives a queue.
	maxRun = 512
	// runParts keeps a burst even: a round gives a queue at most this part of what it has had.
	runParts = 24
	// runTime limits a run to what the topic gets in that time. A longer one would overload one consumer.
	runTime = 10 * time.Millisecond
	// burstGap is the pause that ends a burst.
	burstGap = 100 * time.Millisecond
)

// rotation is the state of a topic's choice of queues.
type rotation struct {
	next *fault.Counter

	mu    sync.Mutex // guards burst; taken after pipeline.mu
	burst burst
}

// burst is a series of overlapping sends. It fills one queue's batch before it starts the next,
// as Kafka's sticky partitioner does, and keeps the queues even by deficit round robin. Its runs
// grow with it, so a short burst rotates message by message.
type burst struct {
	last            time.Time
	setbacks        int64 // Producer.setbacks at its start
	messages, bytes int64

	period        time.Time // the start of the current runTime
	counted, pace int64     // messages in it, and in the one before

	queue  message.Queue         // of the current run
	index  int                   // where queue was last found among the candidates
	left   int                   // of the run
	credit map[message.Queue]int // messages that the other queues have left of this round
}

// stickyQueue is nextQueue for a message that may share a batch with the sends in flight.
func (p *Producer) stickyQueue(topic string, queues []message.Queue, size int, now time.Time) message.Queue {
	if len(queues) == 1 {
		return queues[0]
	}
	r := p.rotationOf(topic)
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.burst
	if setbacks := p.setbacks.Load(); now.Sub(b.last) > burstGap || setbacks != b.setbacks {
		*b = burst{setbacks: setbacks}
	}
	b.last, b.messages, b.bytes = later(b.last, now), b.messages+1, b.bytes+int64(size)
	if now.Sub(b.period) >= runTime {
		if b.period, b.pace, b.counted = now, b.counted, 0; b.pace < 2 {
			b.left = 0
		}
	}
	b.counted++
	if b.left > 0 {
		if b.index >= len(queues) || queues[b.index] != b.queue {
			b.index = slices.Index(queues, b.queue)
		}
		if b.index >= 0 {
			b.left--
			return b.queue
		}
		b.credit[b.queue], b.left, b.index = b.left, 0, 0
	}
	run := int(min(maxRun, max(b.pace, b.counted), b.messages/int64(len(queues)*runParts), maxBatchBytes/max(b.bytes/b.messages, 1)))
	q := p.nextQueue(topic, queues, "")
	if run < 2 {
		return q
	}
	for tries := 0; b.credit[q] == 0 && tries < len(queues); tries++ {
		q = p.nextQueue(topic, queues, "")
	}
	if b.credit[q] == 0 {
		b.startRound(queues, run)
	}
	b.queue, b.left, b.credit[q] = q, b.credit[q]-1, 0
	return q
}

// startRound gives each queue a run. A queue that was avoided does not save up more.
func (b *burst) startRound(queues []message.Queue, run int) {
	if b.credit == nil {
		b.credit = make(map[message.Queue]int, len(queues))
	}
	for _, q := range queues {
		b.credit[q] = run
	}
}
