package topics

import (
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Replace is statefile.Table.Replace. It returns the new configs of added or changed topics and the
// old configs of removed ones, both sorted. The topics that this broker's options decide stay.
//
// Errors: protocol.ErrStaleVersion, or InvalidParameter for an illegal name or queue count.
func (t *Table) Replace(c statefile.Copy[protocol.TopicConfig], before int64) (changed, gone []protocol.TopicConfig, err error) {
	if err := checkCopies(c.Values); err != nil {
		return nil, nil, err
	}
	isBoot := t.isBootTopic()
	c.Values = copyable(c.Values, isBoot)
	diff, err := t.stored.Replace(c, before, isBoot)
	return diff.Put, diff.Deleted, err
}

// Apply is Replace for a logged change of some topics.
func (t *Table) Apply(now time.Time, revision int64, configs []protocol.TopicConfig, deleted []string) (changed []protocol.TopicConfig, err error) {
	if err := checkCopies(configs); err != nil {
		return nil, err
	}
	diff := t.stored.Apply(now, revision, func(tx *tx) {
		isBoot := t.isBootTopic()
		tx.Put(copyable(configs, isBoot)...)
		tx.Delete(slices.DeleteFunc(slices.Clone(deleted), isBoot)...)
	})
	return slices.Concat(diff.Put, diff.Deleted), nil
}

// Edit saves configs from another broker as they are, and returns the changed ones.
func (t *Table) Edit(now time.Time, configs []protocol.TopicConfig) (changed []protocol.TopicConfig, err error) {
	if err := checkCopies(configs); err != nil {
		return nil, err
	}
	diff, err := t.stored.Edit(now, copyable(configs, t.isBootTopic()))
	return diff.Put, err
}

func (t *Table) isBootTopic() func(name string) bool {
	boot := t.bootTopics()
	return func(name string) bool {
		return slices.ContainsFunc(boot, func(c protocol.TopicConfig) bool { return c.Name == name })
	}
}

// copyable returns configs without the topics that this broker's options decide.
func copyable(configs []protocol.TopicConfig, isBoot func(name string) bool) []protocol.TopicConfig {
	return slices.DeleteFunc(slices.Clone(configs), func(c protocol.TopicConfig) bool {
		return isBoot(c.Name) && c.Name != message.TraceTopic || c.Name == message.AutoCreateTopic
	})
}

// checkCopies validates topics that come from another broker.
func checkCopies(configs []protocol.TopicConfig) error {
	for _, c := range configs {
		if err := checkName(c.Name); err != nil {
			return err
		}
		if c.ReadQueues < 0 || c.WriteQueues < 0 || c.ReadQueues > MaxQueues || c.WriteQueues > MaxQueues {
			return protocol.Errorf(protocol.InvalidParameter, "topic[%s]: %d read and %d write queues; each must be 0 to %d",
				c.Name, c.ReadQueues, c.WriteQueues, MaxQueues)
		}
	}
	return nil
}

// EnsureQueues atomically creates or extends topics to cover the given (topic, queue ID)
// pairs, and returns the changed configs, sorted. A master needs it if its table is lost,
// or may lag its log.
//
// shape returns the config of a missing topic with at least n queues. It runs under the
// table's lock. A topic with too few read and write queues gains only read queues. Illegal
// names and IDs are skipped. The error is the save error.
func (t *Table) EnsureQueues(now time.Time, queues iter.Seq2[string, int], shape func(topic string, n int) protocol.TopicConfig) (made []protocol.TopicConfig, err error) {
	need := make(map[string]int)
	for name, id := range queues {
		if id >= 0 && id < MaxQueues && checkName(name) == nil {
			need[name] = max(need[name], id+1)
		}
	}
	diff, err := t.Update(now, func(tx *tx) error {
		for name, n := range need {
			switch c, ok := tx.Get(name); {
			case ok && n > max(c.ReadQueues, c.WriteQueues):
				c.ReadQueues = n
				tx.Put(c)
			case !ok && !message.IsLightQueue(name):
				if c = shape(name, n); c.Name != name {
					panic(fmt.Sprintf("topics: shape returned topic %q for %q", c.Name, name))
				}
				tx.Put(c)
			}
		}
		return nil
	})
	return diff.Put, err
}
