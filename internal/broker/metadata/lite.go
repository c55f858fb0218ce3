package metadata

import (
	"context"
	"iter"
	"math"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// LiteQueues yields the stored lite topics of a parent, or for "" of all, unordered. It scans all queues.
func (m *Metadata) LiteQueues(parent string) iter.Seq2[string, store.Range] {
	return func(yield func(string, store.Range) bool) {
		for q, stored := range m.storage.Store().Queues() {
			if own, _, ok := lite.Topic(q.Topic).Split(); ok && (parent == "" || own == parent) && !yield(q.Topic, stored) {
				return
			}
		}
	}
}

// DropLiteQueues deletes lite topics with their offsets, except those that have grown beyond the
// given ends. None may have POP state or be popped meanwhile. It does not sync the log.
//
// The next message of a name gets offset 0, which an old consumer offset would skip. The offsets
// therefore go first, from the file and through the log, and a crash only repeats messages.
// announce is called after that, unless it has failed.
func (m *Metadata) DropLiteQueues(ctx context.Context, ends map[string]int64, announce func()) (dropped []string, err error) {
	committed := make(map[string]map[string]int64)
	for queue := range ends {
		if committed[queue] = m.Offsets.OfQueue(queue, 0); len(committed[queue]) > 0 {
			m.Offsets.DeleteTopic(queue)
		}
	}
	if err = m.Offsets.Persist(); err == nil {
		_, err = m.LogChanges()
	}
	if err == nil {
		announce()
	}
	for queue, end := range ends {
		if err == nil {
			var gone bool
			if gone, err = m.storage.Store().DropQueue(ctx, queue, end); gone || err != nil { // an error leaves it unknown
				dropped = append(dropped, queue)
				continue
			}
		}
		for group, offset := range committed[queue] {
			m.Offsets.Set(group, queue, 0, offset)
		}
	}
	return dropped, err
}

// dropLiteTopicsOf is DropLiteQueues for all lite topics of a deleted parent.
func (m *Metadata) dropLiteTopicsOf(ctx context.Context, parent string) error {
	ends := make(map[string]int64)
	for queue := range m.LiteQueues(parent) {
		ends[queue] = math.MaxInt64
	}
	if len(ends) == 0 || parent == "" {
		return nil
	}
	_, err := m.DropLiteQueues(ctx, ends, func() {})
	return err
}

// IsParent reports whether a consumer group is bound to the lite topics of a topic.
func (m *Metadata) IsParent(topic string) bool {
	known := m.parents.Load()
	if known == nil || known.version != m.Groups.Version() {
		known = &derived[bool]{topics: make(map[string]bool)}
		known.version = m.Groups.Each(func(c *protocol.GroupConfig) {
			if parent := c.Attributes[lite.AttrParent]; parent != "" {
				known.topics[parent] = true
			}
		})
		m.parents.Store(known)
	}
	return known.topics[topic]
}
