package fault

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// Select returns the queue for the next send attempt, or false if queues is empty.
// lastBroker is the broker at which the previous attempt failed, or "". In order of
// preference, the result is:
//
//  1. the next queue on a broker that is not isolated and is not lastBroker;
//  2. the next queue on a broker that is reachable and is not lastBroker;
//  3. the next queue.
//
// next is the topic's counter. queues is the topic's route, in any order. Select neither
// modifies nor retains it. If more brokers are isolated than [Config.MaxIsolated] allows,
// some count as available, as that field describes. Without [Config.Enabled], Select is next.Pick.
// It does not allocate for routes of up to 32 brokers.
//
// Java: MQFaultStrategy.selectOneMessageQueue. Differs: a retry continues from the shared
// counter, whereas Java resets the thread's index to a random value.
func (t *Tracker) Select(queues []message.Queue, lastBroker string, next *Counter, now time.Time) (message.Queue, bool) {
	if !t.cfg.Enabled {
		return next.Pick(queues, lastBroker)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	q, ok := t.firstChoiceLocked(queues, lastBroker, next, now)
	if ok {
		return q, true
	}
	q, ok = next.next(queues, func(broker string) bool {
		return broker != lastBroker && t.table[broker].reachable()
	})
	if ok {
		return q, true
	}
	return next.any(queues)
}

// firstChoiceLocked is step 1 of Select.
func (t *Tracker) firstChoiceLocked(queues []message.Queue, lastBroker string, next *Counter, now time.Time) (message.Queue, bool) {
	if !now.Before(t.isolatedUntil) { // no broker is isolated
		return next.next(queues, func(broker string) bool { return broker != lastBroker })
	}
	if t.cfg.MaxIsolated > 0 {
		var room [roomFor]isolation
		spared := t.beyondLimitLocked(room[:0], queues, now)
		return next.next(queues, func(broker string) bool {
			return broker != lastBroker && (t.table[broker].available(now) || hasBroker(spared, broker))
		})
	}
	return next.next(queues, func(broker string) bool { return broker != lastBroker && t.table[broker].available(now) })
}

// roomFor is the number of brokers in a route that Select handles without allocating.
const roomFor = 32

// isolation is an isolated broker and the time of its last extension.
type isolation struct {
	broker string
	since  time.Time
}

// beyondLimitLocked returns the isolated brokers of queues that exceed Config.MaxIsolated, which
// are those isolated longest. room is scratch space.
func (t *Tracker) beyondLimitLocked(room []isolation, queues []message.Queue, now time.Time) []isolation {
	var names [roomFor]string
	brokers := names[:0]
	for i := range queues {
		b := queues[i].BrokerName
		if i > 0 && b == queues[i-1].BrokerName || slices.Contains(brokers, b) {
			continue // routes are sorted, so the first test usually decides
		}
		brokers = append(brokers, b)
		if r := t.table[b]; !r.available(now) {
			room = append(room, isolation{b, r.isolated.since})
		}
	}
	over := len(room) - t.cfg.limit(len(brokers))
	if over <= 0 {
		return nil
	}
	slices.SortFunc(room, func(a, b isolation) int {
		return cmp.Or(a.since.Compare(b.since), strings.Compare(a.broker, b.broker))
	})
	return room[:over]
}

func hasBroker(list []isolation, broker string) bool {
	return slices.ContainsFunc(list, func(i isolation) bool { return i.broker == broker })
}
