package produce

import (
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// maxRun is the most messages in a row for one queue.
	maxRun = 512
	// runParts keeps a burst even: a run is at most this part of what a queue has had.
	runParts = 24
	// savedRuns limits how far a queue catches up after its broker was avoided.
	savedRuns = 8
	// maxCandidates is how many queues of the rotation are compared for a run.
	maxCandidates = 64
	// runTime limits a run to what the topic gets in that time. A longer one would overload one consumer.
	runTime = 10 * time.Millisecond
	// burstGap is the pause that ends a burst.
	burstGap = 100 * time.Millisecond
)

// rotation is the state of a topic's choice of queues.
type rotation struct {
	next            *fault.Counter
	priorityBrokers sync.Map // the broker groups that have passed requirePriorities

	mu    sync.Mutex // guards burst; taken after pipeline.mu
	burst burst
}

// burst is a series of overlapping sends. It fills one queue's batch before it starts the next,
// as Kafka's sticky partitioner does, and gives each run to the queue that has had the least. Its
// runs grow with it, so a short burst rotates message by message.
type burst struct {
	last            time.Time
	setbacks        int64 // Producer.setbacks at its start
	messages, bytes int64

	period        time.Time // the start of the current runTime
	counted, pace int64     // messages in it, and in the one before

	queue message.Queue         // of the current run
	index int                   // where queue was last found among the candidates
	left  int                   // of the run
	sent  map[message.Queue]int // in runs, including all of the current one
	most  int                   // the highest value of sent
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
	b.last = later(b.last, now)
	b.messages++
	b.bytes += int64(size)
	if now.Sub(b.period) >= runTime {
		b.period = now
		b.pace = b.counted
		b.counted = 0
		if b.pace < 2 {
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
		b.sent[b.queue], b.left, b.index = b.sent[b.queue]-b.left, 0, 0
	}
	run := int(min(maxRun, max(b.pace, b.counted), b.messages/int64(len(queues)*runParts), maxBatchBytes/max(b.bytes/b.messages, 1)))
	q := p.nextQueue(topic, queues, "")
	if run < 2 {
		return q
	}
	for range min(len(queues), maxCandidates) - 1 {
		if other := p.nextQueue(topic, queues, ""); b.sent[other] < b.sent[q] {
			q = other
		}
	}
	if b.sent == nil {
		b.sent = make(map[message.Queue]int, len(queues))
	}
	b.sent[q] = max(b.sent[q], b.most-savedRuns*run) + run
	b.queue = q
	b.left = run - 1
	b.most = max(b.most, b.sent[q])
	return q
}
