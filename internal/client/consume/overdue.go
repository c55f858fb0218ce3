package consume

import (
	"errors"
	"time"
)

// lateLevel is the delay level of messages whose handler took too long.
// Java: ProcessQueue.cleanExpiredMsg.
const lateLevel = 3

var errOverdue = errors.New("the handler did not return within ConsumeTimeout")

// popCallTimeout returns how long an unordered call may have popped messages.
func (c *Config) popCallTimeout() time.Duration { return max(c.ConsumeTimeout, c.Invisible) }

// explainTimeout warns at the first handler that is overdue.
func (re *redelivery) explainTimeout(timeout time.Duration) {
	if !re.timedOut.Swap(true) {
		re.log.Warn("a message is redelivered while its handler still runs: for long jobs, raise ConsumeTimeout or set it to -1; "+
			"if the call hangs, give its context a timeout in the handler",
			"timeout", timeout)
	}
}

// endOverdue sends back overdue messages, and returns the earliest time at which another can be
// overdue.
func (re *redelivery) endOverdue(now time.Time) (next time.Time) {
	limit := now.Add(-re.cfg.ConsumeTimeout)
	earliest := now
	type overdue struct {
		h     *heldQueue
		first taken
		n     int
	}
	var found []overdue
	senders := make(map[string]int) // by broker

	re.table.mu.Lock()
	for _, h := range re.table.held {
		late, other := h.pq.overdue(limit.UnixNano())
		for _, t := range late {
			h.pq.startReturn(t)
			re.enqueueLocked(failedMessage{h: h, t: t, verdict: verdict{level: lateLevel}, failure: errOverdue})
		}
		if len(late) > 0 {
			re.stats.counters.Failed += int64(len(late))
			found = append(found, overdue{h, late[0], len(late)})
			senders[h.queue.BrokerName] += re.addSendersLocked(h.queue.BrokerName)
		}
		if other != 0 {
			if at := time.Unix(0, other); at.Before(earliest) {
				earliest = at
			}
		}
	}
	re.table.mu.Unlock()

	for broker, n := range senders {
		re.spawnSenders(broker, n)
	}
	for _, o := range found {
		re.explainTimeout(re.cfg.ConsumeTimeout)
		re.failures.Warn("handler exceeded ConsumeTimeout, sending its messages back",
			"queue", o.h.queue, "offset", o.first.offset, "messages", o.n, "timeout", re.cfg.ConsumeTimeout)
	}
	return earliest.Add(re.cfg.ConsumeTimeout)
}
