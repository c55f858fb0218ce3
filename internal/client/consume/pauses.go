package consume

import (
	"sync"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// pauseSet is the paused queues: some, all, or all but some. The zero value pauses none.
type pauseSet struct {
	mu     sync.Mutex // guards everything below; a leaf
	all    bool
	except map[message.Queue]bool // the queues to which all does not apply

	retryTopic string // fixed; resumed with any other queue, because Assignment leaves it out
}

// set pauses or resumes queues. Without queues it applies to all, including future ones.
func (p *pauseSet) set(paused bool, queues []message.Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(queues) == 0 {
		p.all, p.except = paused, nil
		return
	}
	if p.except == nil {
		p.except = make(map[message.Queue]bool)
	}
	for _, q := range queues {
		if paused == p.all {
			delete(p.except, q)
		} else {
			p.except[q] = true
		}
	}
}

// has reports whether q is paused.
func (p *pauseSet) has(q message.Queue) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if q.QueueID == protocol.AllQueues && !p.all { // a pop cannot leave out one queue
		for other := range p.except {
			if other.Topic == q.Topic && other.BrokerName == q.BrokerName {
				return true
			}
		}
	}
	if p.all && len(p.except) > 0 && q.Topic == p.retryTopic {
		return false
	}
	return p.all != p.except[q]
}

// Pause stops pulling and delivering the given queues, or all if none is given. The consumer
// keeps the queues. Running handlers continue, and messages from a long poll in flight wait in
// the cache. It does not block. Java: suspend.
func (c *Consumer) Pause(queues ...message.Queue) { c.setPaused(true, queues) }

// Resume undoes Pause. Java: resume.
func (c *Consumer) Resume(queues ...message.Queue) { c.setPaused(false, queues) }

func (c *Consumer) setPaused(paused bool, queues []message.Queue) {
	c.pauses.set(paused, queues)
	if r := c.run.Load(); r != nil {
		r.flow.reblock("")
		if paused {
			r.popper.returnPrefetched()
		}
	}
}
