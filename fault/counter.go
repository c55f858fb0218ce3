package fault

import (
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
)

// Counter selects a topic's queues round-robin. A producer has one Counter per topic. It is
// safe for concurrent use, and neither locks nor allocates. The zero value starts at 0. A
// Counter must not be copied.
//
// Java: ThreadLocalIndex. Differs: all goroutines share one position, whereas each Java
// thread has its own.
type Counter struct{ n atomic.Int32 }

// NewCounter returns a Counter whose first pick starts at index start+1. Any value is
// valid, and overflow is harmless. Producers use a random start, so that they do not all
// begin with the same queue.
func NewCounter(start int32) *Counter {
	c := &Counter{}
	c.n.Store(start)
	return c
}

// Pick returns the next queue that is not on lastBroker. If all queues are on it, Pick
// returns the next one anyway, so a topic on a single broker stays usable after a failure.
// An empty lastBroker excludes nothing. The result is false only if queues is empty. Pick
// neither modifies nor retains queues.
//
// Each queue that it examines advances the counter by one. Java:
// TopicPublishInfo.selectOneMessageQueue(lastBrokerName).
func (c *Counter) Pick(queues []message.Queue, lastBroker string) (message.Queue, bool) {
	if lastBroker != "" {
		if q, ok := c.next(queues, func(broker string) bool { return broker != lastBroker }); ok {
			return q, true
		}
	}
	return c.any(queues)
}

// any returns the next queue on any broker.
func (c *Counter) any(queues []message.Queue) (message.Queue, bool) {
	if len(queues) == 0 {
		return message.Queue{}, false
	}
	return queues[index(c.n.Add(1), len(queues))], true
}

// next returns the next queue on a broker that good accepts, or false if there is none.
// Java: TopicPublishInfo.selectOneMessageQueue(QueueFilter...).
func (c *Counter) next(queues []message.Queue, good func(broker string) bool) (message.Queue, bool) {
	size := len(queues)
	if size == 0 {
		return message.Queue{}, false
	}
	// Scan the whole round from one counter value. If each step read the counter again,
	// concurrent picks could leave a caller with only unacceptable queues.
	n := c.n.Add(1)
	for i := range size {
		q := &queues[index(n+int32(i), size)]
		if good(q.BrokerName) {
			if i > 0 {
				c.n.Add(int32(i))
			}
			return *q, true
		}
	}
	c.n.Add(int32(size - 1))
	// The indexes jump where the counter wraps, so the round may have skipped a queue.
	for i := range queues {
		if good(queues[i].BrokerName) {
			return queues[i], true
		}
	}
	return message.Queue{}, false
}

// index maps a counter value, which may be negative, to a queue index.
func index(n int32, size int) int { return int(n&0x7FFFFFFF) % size }
