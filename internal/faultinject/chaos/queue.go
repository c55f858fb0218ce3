package chaos

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// Poll is how often a reader that is held back should call Limit again.
	Poll = 10 * time.Millisecond
	// slowFor is how long a slow queue holds back a consumer group, from its first read.
	slowFor = 300 * time.Millisecond
	// copyPatience is how long a duplicate waits for a consumer group to commit the original.
	copyPatience = 500 * time.Millisecond
)

// mark is a fault at an offset of a queue. It acts once on each consumer group.
type mark struct {
	offset   int64
	kind     kinds
	message  *tracked
	repeated bool // the message has entered a queue before
	groups   map[string]*visit
}

// visit is a consumer group's arrival at a mark.
type visit struct {
	since  time.Time
	waited bool // it waits for no time or commit any more
	passed bool
}

// Entering plans the faults of a record that is about to be appended to its queue. With batch,
// rec.Body is a batch body. If twice is true, the caller appends the record or batch twice. It
// calls done with the result of the append.
func (e Hooks) Entering(rec *message.Record, batch bool) (twice bool, done func(error)) {
	r := e.current()
	b := e.Broker
	items := itemsOf(rec.Topic, rec.Properties, rec.Body, batch)
	queue := message.Queue{Topic: strings.Clone(rec.Topic), BrokerName: b.Env().Name, QueueID: int(rec.QueueID)}
	offset := b.NextOffset(queue.Topic, queue.QueueID) // a concurrent append only makes a hold begin early
	e.mu.Lock()
	defer e.mu.Unlock()
	if r == nil || r.topics[rec.Topic] == nil {
		return false, func(error) {}
	}
	t := r.topics[rec.Topic]
	var added []*mark
	add := func(m *tracked, k kinds, index int) {
		added = append(added, &mark{offset + int64(index), k, m, m.entered, make(map[string]*visit)})
	}
	var original *tracked
	for i, it := range items {
		m := cmp.Or(t.messages[it.identity], t.messages[identify(rec.Topic, "", it.body)]) // the broker may have added the key
		if m == nil {
			continue
		}
		for _, k := range [...]kinds{slowQueue, rebalance} {
			if m.faults.has(k) {
				add(m, k, i)
			}
		}
		if m.entered { // a repeated send: the mark only notes the delivery of this copy
			add(m, lostResponse, i)
		} else {
			m.queue = queue
		}
		// Message 1 may be delayed, rolled back or never repeated.
		if original == nil && (m.faults.has(duplicate) || !t.duplicated && r.spec.kinds.has(duplicate)) {
			original, t.duplicated = m, true
			add(m, duplicate, len(items))
			for _, it := range items {
				e.copies[it.identity]++
			}
		}
		m.entered = true
		m.faults &^= rebalance | duplicate // a repeated send is slow in its queue too
	}
	t.marks[queue] = append(t.marks[queue], added...)
	slices.SortStableFunc(t.marks[queue], func(a, b *mark) int { return cmp.Compare(a.offset, b.offset) })
	return original != nil, func(err error) {
		if err != nil {
			r.unmark(t, queue, added)
		} else if original != nil {
			r.report(b, original, duplicate, "is delivered twice to each consumer group, with the same message ID and another offset%s", withBatch(len(items)))
		}
	}
}

// unmark leaves the faults of a failed append to the next attempt.
func (r *run) unmark(t *topic, queue message.Queue, marks []*mark) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t.marks[queue] = slices.DeleteFunc(t.marks[queue], func(k *mark) bool { return slices.Contains(marks, k) })
	for _, k := range marks {
		k.message.faults, k.message.entered = k.message.faults|k.kind&^lostResponse, k.repeated
		t.duplicated = t.duplicated && k.kind != duplicate
	}
}

// Limit returns where a consumer group's read of the offsets from to end must stop. That is from
// itself while the group is held back. s is nil for POP.
func (e Hooks) Limit(s *node.Session, group, topic string, queue int, from, end int64) int64 {
	r, b := e.current(), e.Broker
	if r == nil || group == message.ToolsGroup {
		return end
	}
	var ahead []*mark
	e.mu.Lock()
	if t := r.topics[topic]; t != nil {
		for _, k := range t.marks[message.Queue{Topic: topic, BrokerName: b.Env().Name, QueueID: queue}] {
			if k.offset < from || end <= k.offset {
				continue
			}
			passed := k.groups[group] != nil && k.groups[group].passed
			if passed && k.kind == rebalance { // a redelivery
				k.message.reached |= rebalance
			}
			// In a reassignment, the former owner may pull after the next one has passed.
			if !passed || r.reassigned[group] != nil {
				ahead = append(ahead, k)
			}
		}
	}
	e.mu.Unlock()
	for _, k := range ahead {
		if k.offset > from || r.holds(b, s, k, strings.Clone(group), b.Reader(group, topic, queue, s)) {
			return k.offset
		}
	}
	return end
}

// holds injects the fault of a mark that a reader has reached, and reports whether it must wait.
func (r *run) holds(b Broker, s *node.Session, k *mark, group string, reader Reader) bool {
	now := time.Now()
	r.mu.Lock()
	v, known := k.groups[group]
	if !known {
		v = &visit{since: now}
		k.groups[group] = v
	}
	if k.kind == slowQueue && r.reassigned[group] != nil { // the other queues are not advancing
		v.since = now
	}
	age := now.Sub(v.since)
	slowed := k.kind == slowQueue && age < slowFor
	awaitsCommit := k.kind == duplicate && age < copyPatience && reader.Committed < k.offset
	held := !v.waited && (slowed || awaitsCommit)
	released := !held && !v.waited
	v.waited = !held
	r.mu.Unlock()

	switch {
	case k.kind == slowQueue && !known && !k.repeated:
		r.report(b, k.message, slowQueue, "and the rest of its queue reached consumer group %s late, while other queues continued", group)
	case k.kind == rebalance && released && r.reassign(b, s, group, reader):
		r.report(b, k.message, rebalance, "was in flight when its consumer in group %s lost its queues for a moment", group)
	case k.kind == duplicate && released && len(b.Members(group)) > 1 && r.spec.kinds.has(rebalance) && r.reassign(b, s, group, reader):
		r.report(b, k.message, rebalance, "had its queue reassigned to another member of consumer group %s before its second delivery", group)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if a := r.reassigned[group]; k.kind == duplicate && a != nil && !a.returned && a.from == reader.Member {
		held = true // the next owner gets the duplicate
		k.message.reached |= rebalance
	}
	passesNow := !held && !v.passed
	if passesNow && (k.kind.has(duplicate|lostResponse) || k.kind == slowQueue && r.overtakenLocked(k.message)) {
		k.message.reached |= k.kind
	}
	v.passed = v.passed || !held
	if held {
		r.heldUntil[group] = now.Add(2 * Poll)
	}
	return held
}

// overtakenLocked reports whether a later message is in another queue.
func (r *run) overtakenLocked(m *tracked) bool {
	if t := r.topics[m.topic]; t != nil {
		for _, other := range t.messages {
			if other.entered && other.number > m.number && other.queue != m.queue {
				return true
			}
		}
	}
	return false
}
