package store

import (
	"bytes"
	"context"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A reader stores an offset in each of its light queues.
// The missing offsets of a bound group are debt. For the other subscriptions and for one
// further group, sends leave the room as they do for consumed records.

// AdmitReaders checks that n further readers have room for an offset in each lite topic of a parent.
//
// holding means that the readers are among Rule.UnadmittedReaders. They may then take the room of the others,
// and exceed Config.MaxBytes. Errors: [ErrDiskFull], [ErrClosed] and that of ctx.
func (s *Store) AdmitReaders(ctx context.Context, parent string, n int, holding bool) error {
	if err := s.Measure(ctx); err != nil {
		return err
	}
	state := s.guard.ledger.state()
	if short, refuses := state.RefuseReaders(parent, n, holding); refuses {
		return s.guard.ledger.errorOf(state, short)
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
			c.Owed += int64(rule.NewReaders) * consumerBytes(len(id.Topic))
		}
		c.Owed += rule.PendingBytes
		c.Readers.Most = max(c.Readers.Most, int64(rule.NewReaders+rule.UnadmittedReaders))
	}
	c.Readers.ByParent = make(map[string]int64)
	for name, isStored := range c.liteTopics() {
		parent := lite.Topic(name).Owner()
		c.Readers.ByParent[parent] += consumerBytes(len(name))
		if !isStored { // the later cost of its waiting record has one reader
			c.Owed += int64(max(rules[QueueID{Topic: parent}].NewReaders-1, 0)) * consumerBytes(len(name))
		}
	}
	for parent, size := range c.Readers.ByParent {
		c.Readers.Spare += size
		c.Consumed += size * int64(1+rules[QueueID{Topic: parent}].UnadmittedReaders)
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
