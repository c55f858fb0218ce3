package subscribers

import (
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/lite"
)

const (
	never       = math.MaxInt64
	maxAttempts = 256 // that a client can repeat
)

// readiness is the queues that a client's pops have to inspect. A pop takes a queue off the list
// before it inspects it, so no concurrent change is missed. Times are in Unix milliseconds.
type readiness struct {
	ready    []string // in the order of their changes; it may have unsubscribed ones
	listed   map[string]bool
	blocked  map[string]int64  // until when, unless they change
	earliest int64             // no time in blocked is earlier
	attempts map[string]string // the queues of recent deliveries, by attempt ID
	lastPop  time.Time
}

func newReadiness() readiness {
	return readiness{listed: make(map[string]bool), blocked: make(map[string]int64), earliest: never, attempts: make(map[string]string)}
}

func (r *readiness) mark(queue string) {
	if delete(r.blocked, queue); !r.listed[queue] {
		r.ready, r.listed[queue] = append(r.ready, queue), true
	}
}

// Changed reports that a queue may have a message. An empty field of to stands for all.
func (t *Table) Changed(to Key, queue string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, subscribed := range [...]string{queue, Wildcard(lite.Topic(queue).Owner())} {
		for _, c := range t.byQueue[subscribed] {
			if (to.Group == "" || to.Group == c.Group) && (to.ClientID == "" || to.ClientID == c.ClientID) {
				c.mark(queue)
				t.wake(c.Key)
			}
		}
	}
}

// VisibleAt returns 0 if Next has a queue, or else when it will without a change.
func (t *Table) VisibleAt(k Key, attempt string, now int64) (at int64) {
	t.with(k, func(c *client) {
		if c.lastPop = time.UnixMilli(now); c.earliest <= now {
			c.earliest = never
			for queue, until := range c.blocked {
				if until <= now {
					c.mark(queue)
				} else {
					c.earliest = min(c.earliest, until)
				}
			}
		}
		if len(c.ready) == 0 && c.attempts[attempt] == "" {
			at = c.earliest
		}
	})
	return at
}

// Next takes a queue off a client's list, or returns "". That of a repeated attempt goes first.
// Inspected must follow.
func (t *Table) Next(k Key, attempt string) (queue string) {
	t.with(k, func(c *client) {
		queue = c.attempts[attempt]
		delete(c.attempts, attempt)
		for !c.reads(queue) {
			if queue = ""; len(c.ready) == 0 {
				return
			}
			queue, c.ready = c.ready[0], c.ready[1:]
			delete(c.listed, queue)
		}
	})
	return queue
}

func (c *client) reads(queue string) bool {
	_, claimed := c.claims[queue]
	return claimed || c.Settings.Wildcard && lite.Topic(queue).Owner() == c.Settings.Parent
}

// Inspected lists a queue again at a time: 0 = now, math.MaxInt64 = only after a change. attempt
// names the pop if it has delivered messages.
func (t *Table) Inspected(k Key, queue, attempt string, at int64) {
	t.with(k, func(c *client) {
		if attempt != "" {
			if len(c.attempts) >= maxAttempts {
				clear(c.attempts)
			}
			c.attempts[attempt] = queue
		}
		switch at {
		case never:
			return
		case 0:
			c.mark(queue)
		default:
			c.blocked[queue], c.earliest = at, min(c.earliest, at)
		}
		t.wake(k) // another poll may have found the list empty meanwhile
	})
}
