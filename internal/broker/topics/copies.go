package topics

import (
	"iter"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// isBootTopic reports whether this broker's options create a topic.
func (t *Table) isBootTopic(name string) bool {
	return slices.ContainsFunc(t.boot, func(c protocol.TopicConfig) bool { return c.Name == name })
}

// adopt validates a topic from another broker, and leaves out those that this broker's options decide.
func (t *Table) adopt(c protocol.TopicConfig) (_ protocol.TopicConfig, ok bool, _ error) {
	if min(c.ReadQueues, c.WriteQueues) < 0 || max(c.ReadQueues, c.WriteQueues) > MaxQueues {
		return c, false, protocol.Errorf(protocol.InvalidParameter, "topic[%s]: %d read and %d write queues; each must be 0 to %d",
			c.Name, c.ReadQueues, c.WriteQueues, MaxQueues)
	}
	return c, c.Name == message.TraceTopic || !t.isBootTopic(c.Name) && c.Name != message.AutoCreateTopic, checkName(c.Name)
}

// EnsureQueues atomically creates or extends topics to cover the given (topic, queue ID)
// pairs, and returns the changed configs, sorted. A master needs it if its table is lost,
// or may lag its log.
//
// shape returns the config of a missing topic with at least n queues. It runs under the
// table's lock. A topic with too few read and write queues gains only read queues. Illegal
// names and IDs are skipped. The error is the save error.
func (t *Table) EnsureQueues(
	now time.Time, queues iter.Seq2[string, int], shape func(topic string, n int) protocol.TopicConfig,
) (made []protocol.TopicConfig, err error) {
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
				tx.Put(shape(name, n))
			}
		}
		return nil
	})
	return diff.Put, err
}
