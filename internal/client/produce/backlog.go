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

	route *client.Route // for which share was computed
	share int64         // of Producer.window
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
	if queues := pl.candidates(route, s.stream.priority, now); s.out == nil && pl.p.inFlight.Load() >= shareFrom {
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

// candidates returns the queues of a priority without the broker groups that are stalled or hold their
// share of the window, unless that leaves none. So one of them cannot fill the window.
func (pl *pipeline) candidates(route *client.Route, priority int, now time.Time) []message.Queue {
	all := priorityQueues(route, priority)
	queues, copied := all, false
	for _, b := range pl.backlogs {
		if len(route.Brokers) < 2 || b.weight == 0 || b.weight < b.shareOf(pl.p.cfg.MaxInFlightBytes, route) && now.Sub(b.progress) < stalledAfter {
			continue
		}
		if !copied {
			pl.open = append(pl.open[:0], queues...)
			queues, copied = pl.open, true
		}
		queues = slices.DeleteFunc(queues, func(q message.Queue) bool { return q.BrokerName == b.broker })
	}
	if len(queues) == 0 {
		return all
	}
	return queues
}

// shareOf returns the broker group's share of the window, which follows its share of the writable queues.
// The shares of n groups add up to at most n/(n-½): with exactly 1, a full window would leave no choice of queue.
func (b *backlog) shareOf(window int64, route *client.Route) int64 {
	if b.route != route {
		own, n := 0.0, float64(len(route.Brokers))
		for _, q := range route.Publish {
			if q.BrokerName == b.broker {
				own += 1 / float64(len(route.Publish))
			}
		}
		b.route, b.share = route, int64(float64(window)*min(own*n/(n-0.5), (1+own)/2))
	}
	return b.share
}
