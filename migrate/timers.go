package migrate

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// timers knows the scheduled messages that the target has, pending or delivered. A timer that was
// copied fires at both sides, and its delivery at the source is not copied. Safe for concurrent use.
type timers struct {
	mu       sync.Mutex // guards the maps
	atTarget map[timerID]*timer
	// recent holds the latest deliveries at a RocketMQ source, whose topics do not show which
	// overdue timers are still pending.
	recent map[timerID]bool
	// Messages that are known by their ID count as delivered timers; see record.isKnownByID.
	hasImports atomic.Bool
}

// timer is a scheduled message at the target.
type timer struct {
	pendingIn string // its topic, if an earlier run has copied it and it has not fired
	atSource  bool
	// Where it has fired at the source; zero if it has not.
	queue  queue
	offset int64
}

// maxLateness is how long after its due time a RocketMQ broker may deliver a timer.
const maxLateness = 5 * time.Minute

func (t *timers) add(id timerID, pendingIn string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.atTarget[id] == nil {
		t.atTarget[id] = new(timer)
	}
	t.atTarget[id].pendingIn = pendingIn
}

func (t *timers) get(id timerID) *timer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.atTarget[id]
}

// firedAtSource notes a delivery in a source queue, and reports whether the target has the timer.
func (t *timers) firedAtSource(rec record, o origin, q queue) bool {
	if !rec.isTimer(o) && !t.hasImports.Load() {
		return false
	}
	id := rec.timerID(o)
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.apache && rec.isTimer(o) && time.Since(time.UnixMilli(rec.StoreTime())) < 2*maxLateness {
		t.recent[id] = true
	}
	known := t.atTarget[id]
	if known != nil {
		known.atSource = true
		known.queue = q
		known.offset = rec.offset
	}
	return known != nil
}

// scheduled is a message that waits for a timer or a delay level.
type scheduled struct {
	record
	queueID int
	due     time.Time
}

// scheduled calls f for the broker's scheduled messages. With RocketMQ these may include some that
// were delivered within maxLateness. rep, if not nil, records those that cannot be listed.
func (b *broker) scheduled(ctx context.Context, rep *reporter, f func(scheduled) error) error {
	for q := (protocol.ListScheduledRequest{}); b.hasMigrationAPI; {
		page, err := call(ctx, b, new(q))
		if err != nil {
			return err
		}
		for _, s := range page.Messages {
			v, err := message.ParseView(s.Record)
			if topic, ok := b.userTopic(s.Topic); err == nil && ok {
				err = f(scheduled{newRecord(v, topic), int(v.QueueID()), s.Due})
			}
			if err != nil {
				return err
			}
		}
		if q.After = page.Next; q.After == 0 {
			return nil
		}
	}
	if rep != nil && b.hasTimers() && !b.listsTimers() {
		rep.reportMissing("the timers of %s, if any: it cannot list them, because it is an older PocketMQ or keeps them in RocksDB", b.name)
	}
	if err := b.delayed(ctx, f); err != nil || !b.apache || !b.hasTimers() {
		return err
	}
	return b.wheelTimers(ctx, f)
}

// listTargetTimers starts m.timers with the pending messages of the target.
func (m *migration) listTargetTimers(ctx context.Context) error {
	m.timers = &timers{atTarget: make(map[timerID]*timer), recent: make(map[timerID]bool)}
	return each(ctx, m.target.brokers, func(b *broker, ctx context.Context) error {
		return b.scheduled(ctx, nil, func(s scheduled) error {
			switch o := s.origin(); {
			case !m.migrates(s.topic) && !message.IsRetryTopic(s.topic):
			case o != origin{} && time.Until(s.due) > 0:
				m.timers.add(s.timerID(o), s.topic)
			default:
				m.timers.add(s.timerID(o), "")
			}
			return nil
		})
	})
}

// copyTimers schedules the source's pending messages at the target, in the queues of their copiers.
func (m *migration) copyTimers(ctx context.Context) error {
	return each(ctx, m.source.brokers, func(b *broker, ctx context.Context) error {
		w, listed := newWriter(m.reporter, m.DryRun), make(map[timerID]bool)
		return b.scheduled(ctx, m.reporter, func(s scheduled) error {
			copiers, id := m.copiers[s.topic], s.timerID(s.origin())
			if len(copiers) == 0 || listed[id] || m.timers.recent[id] { // recent changes only while messages are copied
				return nil
			}
			listed[id] = true
			i := slices.IndexFunc(copiers, func(o *queueCopier) bool { return o.from.broker == b && o.from.id == s.queueID })
			to := copiers[max(i, 0)].to
			c, err := m.timers.copy(ctx, w, to, origin{timer: id, scheduledBy: b.name, position: s.Position()}, copyOf(s.record, m.source, to, nil), s.due)
			m.count(s.topic, Count{}, c)
			return err
		})
	})
}

// copy schedules a message unless the target has it, and returns its counts.
func (t *timers) copy(ctx context.Context, w *writer, to queue, o origin, out outgoing, due time.Time) (Count, error) {
	if known := t.get(o.timer); known != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		known.atSource = true
		return Count{Source: 1, Target: 1}, nil
	}
	out.setOrigin(to.topic, o)
	c, err := w.schedule(ctx, to, out, due)
	if c.Target > 0 {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.atTarget[o.timer] = &timer{atSource: true}
	}
	return c, err
}

// warnOfPending counts the pending copies whose originals are gone or consumed.
func (m *migration) warnOfPending() {
	n, late := 0, 0
	for _, t := range m.timers.atTarget {
		if m.copiers[t.pendingIn] == nil {
			continue
		} else if !t.atSource {
			n++
		} else if t.queue.broker != nil &&
			slices.ContainsFunc(m.sourceProgress[t.queue.key()], func(gp *groupProgress) bool { return gp.end > t.offset && gp.unfinished[t.offset] == nil }) {
			late++
		}
	}
	if late > 0 {
		m.warn("%d scheduled messages have been consumed at the source, and are still pending at the target", late)
	}
	if n > 0 {
		m.warn("%d scheduled messages from an earlier run are not at the source; if they were recalled or consumed there, the target still delivers them", n)
	}
}
