package produce

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
)

// stalledAfter is how long a broker group may store nothing of its backlog before
// asynchronous sends avoid it.
const stalledAfter = 200 * time.Millisecond

// backlog is the unfinished asynchronous sends without a sharding key that were assigned to
// one broker group. pipeline.mu guards it.
type backlog struct {
	broker   string
	weight   int64     // of Producer.window
	progress time.Time // when the broker last stored a request, or the backlog began
}

func (pl *pipeline) backlogOf(broker string) *backlog {
	for _, b := range pl.backlogs {
		if b.broker == broker {
			return b
		}
	}
	b := &backlog{broker: broker}
	pl.backlogs = append(pl.backlogs, b)
	return b
}

// assign chooses the queue of a message without a sharding key, and adds it to that backlog.
func (pl *pipeline) assign(s *asyncSend, route *client.Route, now time.Time) message.Queue {
	s.unassign()
	var q message.Queue
	if queues := pl.candidates(route, now); s.out == nil && pl.p.inFlight.Load() >= shareFrom {
		q = pl.p.stickyQueue(s.stream.topic, queues, len(s.item), now)
	} else {
		q = pl.p.nextQueue(s.stream.topic, queues, "")
	}
	if s.backlog = pl.backlogOf(q.BrokerName); s.backlog.weight == 0 {
		s.backlog.progress = now
	}
	s.backlog.weight += s.weight
	return q
}

func (s *asyncSend) unassign() {
	if s.backlog != nil {
		s.backlog.weight -= s.weight
		s.backlog = nil
	}
}

// candidates returns the queues without the broker groups that are stalled or hold their
// share of the window, unless that leaves none. So one of them cannot fill the window.
// Of n groups each has 1/(n-½): with exactly 1/n, a full window would leave no choice of queue.
func (pl *pipeline) candidates(route *client.Route, now time.Time) []message.Queue {
	queues, copied := route.Publish, false
	for _, b := range pl.backlogs {
		if len(route.Brokers) < 2 || b.weight == 0 ||
			b.weight < pl.p.cfg.MaxInFlightBytes/int64(2*len(route.Brokers)-1)*2 && now.Sub(b.progress) < stalledAfter {
			continue
		}
		if !copied {
			pl.open = append(pl.open[:0], queues...)
			queues, copied = pl.open, true
		}
		queues = slices.DeleteFunc(queues, func(q message.Queue) bool { return q.BrokerName == b.broker })
	}
	if len(queues) == 0 {
		return route.Publish
	}
	return queues
}
