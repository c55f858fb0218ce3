package subscribers

import (
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

const (
	never       = math.MaxInt64
	maxAttempts = 256 // that a client can repeat
)

// readyList is the queues that pops have to inspect. A pop takes a queue off the list before it
// inspects it, so no concurrent change is missed. Times are in Unix milliseconds.
type readyList struct {
	owner    Key      // see ListOwner
	clients  int      // of a shared list
	first    []string // they precede ready
	ready    []string // in the order of their changes; it may have unsubscribed ones
	listed   map[string]bool
	blocked  map[string]int64 // until when, unless they change
	earliest int64            // no time in blocked is earlier
}

// ListOwner names the list of a client. The clients of a wildcard group share one, so that a change
// costs the same however many there are. No client has an empty ID.
func ListOwner(k Key, settings lite.Group) Key {
	if settings.Wildcard {
		return Key{Group: k.Group}
	}
	return k
}

func newReadyList(owner Key) *readyList {
	return &readyList{owner: owner, listed: make(map[string]bool), blocked: make(map[string]int64), earliest: never}
}

func (l *readyList) mark(queue string) {
	delete(l.blocked, queue)
	if !l.listed[queue] {
		l.ready = append(l.ready, queue)
		l.listed[queue] = true
	}
}

// unblock lists the queues whose time has come.
func (l *readyList) unblock(now int64) {
	if l.earliest > now {
		return
	}
	l.earliest = never
	for queue, until := range l.blocked {
		if until <= now {
			l.mark(queue)
		} else {
			l.earliest = min(l.earliest, until)
		}
	}
}

func (l *readyList) isEmpty() bool { return len(l.first)+len(l.ready) == 0 }

// take removes the first queue of a list that is not empty.
func (l *readyList) take() (queue string) {
	if len(l.first) > 0 {
		queue, l.first = l.first[0], l.first[1:]
		return queue
	}
	queue, l.ready = l.ready[0], l.ready[1:]
	delete(l.listed, queue)
	return queue
}

// Changed reports that a queue may have a message. An empty field of to stands for all.
func (t *Table) Changed(to Key, queue string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	mark := func(l *readyList) {
		if to.Group == "" || to.Group == l.owner.Group {
			l.mark(queue)
			t.wake(l.owner)
		}
	}
	for _, c := range t.byQueue[queue] {
		if to.ClientID == "" || to.ClientID == c.ClientID {
			mark(c.list)
		}
	}
	for _, l := range t.shared[lite.Topic(queue).Owner()] {
		mark(l)
	}
}

// VisibleAt returns 0 if Next has a queue, or else when it will without a change.
func (t *Table) VisibleAt(k Key, attempt string, now int64) (at int64) {
	t.with(k, func(c *client) {
		c.lastPop = time.UnixMilli(now)
		c.list.unblock(now)
		if c.list.isEmpty() && c.attempts[attempt] == "" {
			at = c.list.earliest
		}
	})
	return at
}

// Candidate is a queue that was taken off a list. It returns there also if its client has left, because
// others may read that list.
type Candidate struct {
	Queue string
	list  *readyList
}

// Next takes a queue off a client's list. That of a repeated attempt goes first. Inspected or
// PutFirst must follow.
func (t *Table) Next(k Key, attempt string) (next Candidate, ok bool) {
	t.with(k, func(c *client) {
		queue := c.attempts[attempt]
		delete(c.attempts, attempt)
		for !c.reads(queue) {
			if c.list.isEmpty() {
				return
			}
			queue = c.list.take()
		}
		next, ok = Candidate{queue, c.list}, true
	})
	return next, ok
}

func (c *client) reads(queue string) bool {
	_, claimed := c.claims[queue]
	return claimed || c.Settings.Wildcard && lite.Topic(queue).Owner() == c.Settings.Parent
}

// Inspected lists a queue again at a time: 0 = now, math.MaxInt64 = only after a change.
func (t *Table) Inspected(c Candidate, at int64) {
	if at == never {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if at == 0 {
		c.list.mark(c.Queue)
	} else {
		c.list.blocked[c.Queue] = at
		c.list.earliest = min(c.list.earliest, at)
	}
	t.wake(c.list.owner) // another poll may have found the list empty meanwhile
}

// PutFirst returns a queue to the front of its list.
func (t *Table) PutFirst(c Candidate) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c.list.first = append(c.list.first, c.Queue)
	t.wake(c.list.owner)
}

// Attempted notes the queue from which a pop with an attempt ID has delivered messages.
func (t *Table) Attempted(k Key, attempt, queue string) {
	t.with(k, func(c *client) {
		if len(c.attempts) >= maxAttempts {
			clear(c.attempts)
		}
		c.attempts[attempt] = queue
	})
}
