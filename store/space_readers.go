package store

import (
	"bytes"
	"context"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A reader stores an offset in each of its light queues. See docs/internals/space.md, "New lite groups".

// readerLoad is what the offsets in light queues need.
type readerLoad struct {
	most     int64            // readers that a new light queue may get
	byParent map[string]int64 // the bytes for one reader of all its lite topics
	spare    int64            // the part of load.consumed for one further reader of each parent
}

// AdmitReaders checks that n further readers have room for an offset in each lite topic of a parent.
//
// holding means that the readers are among Rule.UnadmittedReaders. They may then take the room of the others,
// and exceed Config.MaxBytes. Errors: [ErrDiskFull], [ErrClosed] and that of ctx.
func (s *Store) AdmitReaders(ctx context.Context, parent string, n int, holding bool) error {
	if err := s.Measure(ctx); err != nil {
		return err
	}
	return s.guard.ledger.admitReaders(parent, n, holding)
}

// admitReaders refuses readers that would cause a deficit. Small offsets always pass, so that they can help to drain a full disk.
func (l *ledger) admitReaders(parent string, n int, holding bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.stateLocked()
	ld := state.load
	size := int64(n) * ld.readers.byParent[parent]
	for _, lim := range state.limits {
		if holding && lim.ofDir || size <= lim.unit()/2 {
			continue
		}
		floor := lim.free + lim.missing(ld) + size
		if !holding { // the garbage may be theirs to keep
			floor += ld.gain + ld.consumed - ld.readers.spare
		}
		if lim.free < floor {
			return l.refusalOf(lim, lim.free, floor, state.used)
		}
	}
	return nil
}

// newQueueBytes returns the cost of one reader in each light queue that a batch names, and that does not exist yet.
func (l *ledger) newQueueBytes(b *Batch) (total int64) {
	for _, r := range b.records {
		for name := range bytes.SplitSeq(lightQueuesOf(message.View(b.buf[r.at:r.at+r.size])), []byte{','}) {
			if len(name) > 0 && l.queues.Find(string(name), 0) == nil {
				total += consumerBytes(len(name))
			}
		}
	}
	return total
}

// addReaders adds the offsets that readers have yet to store. It follows addPins.
func (c *counting) addReaders(rules map[QueueID]Rule) {
	if !c.cfg.keeps() {
		return
	}
	for id, rule := range rules {
		if isLight(consumequeue.Key(id)) {
			c.owed += int64(rule.NewReaders) * consumerBytes(len(id.Topic))
		}
		c.owed += rule.PendingBytes
		c.readers.most = max(c.readers.most, int64(rule.NewReaders+rule.UnadmittedReaders))
	}
	c.readers.byParent = make(map[string]int64)
	for name, isStored := range c.liteTopics() {
		parent := lite.Topic(name).Owner()
		c.readers.byParent[parent] += consumerBytes(len(name))
		if !isStored { // the later cost of its waiting record has one reader
			c.owed += int64(max(rules[QueueID{Topic: parent}].NewReaders-1, 0)) * consumerBytes(len(name))
		}
	}
	for parent, size := range c.readers.byParent {
		c.readers.spare += size
		c.consumed += size * int64(1+rules[QueueID{Topic: parent}].UnadmittedReaders)
	}
}

// liteTopics returns those that have records, as true, and those that only waiting records name.
func (c *counting) liteTopics() map[string]bool {
	isStored := make(map[string]bool)
	for _, w := range c.mu.waiting {
		if w.liteTopic != "" {
			isStored[w.liteTopic] = false
		}
	}
	for _, q := range c.queues.All() {
		if !lite.IsQueue(q.Key.Topic) {
			continue
		}
		if readable := q.Readable(); readable.Min < readable.Max {
			isStored[q.Key.Topic] = true
		}
	}
	return isStored
}
