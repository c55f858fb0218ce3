package topics

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Replace atomically copies a master's topics, order flags and version to a slave. It
// returns the new configs of added or changed topics and the old configs of removed ones,
// both sorted. Boot topics are kept, but the master's trace topic replaces the slave's.
// Java: SlaveSynchronize.syncTopicConfig.
//
// The version counter may decrease if the slave was once a master. Counters that name
// servers acknowledged are then invalid for ChangedSince.
//
// Errors: protocol.ErrStaleVersion for a former master's topics, InvalidParameter for an
// illegal name or queue count, or the save error.
func (t *Table) Replace(configs []protocol.TopicConfig, version protocol.DataVersion) (changed, gone []protocol.TopicConfig, err error) {
	want := make(map[string]protocol.TopicConfig, len(configs))
	for _, c := range configs {
		if err := checkName(c.Name); err != nil {
			return nil, nil, err
		}
		if c.ReadQueues < 0 || c.WriteQueues < 0 || c.ReadQueues > MaxQueues || c.WriteQueues > MaxQueues {
			return nil, nil, protocol.Errorf(protocol.InvalidParameter, "topic[%s]: %d read and %d write queues; each must be 0 to %d", c.Name, c.ReadQueues, c.WriteQueues, MaxQueues)
		}
		want[c.Name] = c
	}
	delete(want, message.AutoCreateTopic) // Options.AutoCreate decides whether it exists
	t.turn.Lock()
	defer t.turn.Unlock()
	old := t.state.Load()
	if err := version.Follows(old.version, "topics"); err != nil {
		return nil, nil, err
	}
	s := old.clone()
	for _, c := range t.bootTopics() {
		if have := s.find(c.Name); have != nil {
			c = have.config
		}
		if _, ok := want[c.Name]; !ok || c.Name != message.TraceTopic {
			want[c.Name] = c
		}
	}
	for i, topic := range s.topics {
		if topic.changed > version.Counter { // another master's counter
			same := *topic
			same.changed = version.Counter
			s.topics[i] = &same
		}
	}
	for _, topic := range old.topics {
		if _, ok := want[topic.config.Name]; !ok {
			s.remove(topic.config.Name)
			gone = append(gone, topic.config)
		}
	}
	var put []*topic
	for name, c := range want {
		if have := s.find(name); have == nil || have.config != c {
			topic := s.put(c)
			topic.changed = version.Counter
			put = append(put, topic)
			changed = append(changed, c)
		}
	}
	if len(put) == 0 && len(gone) == 0 && version == old.version {
		return nil, nil, nil
	}
	s.version = version
	if err := t.saveLocked(s, put...); err != nil {
		return nil, nil, err
	}
	for _, c := range gone {
		t.byName.Delete(c.Name)
	}
	slices.SortFunc(changed, func(a, b protocol.TopicConfig) int { return strings.Compare(a.Name, b.Name) })
	return changed, gone, nil
}

// SetStateVersion raises the state version to the broker group's epoch and saves the
// table, which makes it newer than any former master's. It ignores an older epoch. The
// error is the save error.
func (t *Table) SetStateVersion(now time.Time, state int64) error {
	t.turn.Lock()
	defer t.turn.Unlock()
	old := t.state.Load()
	if state <= old.version.StateVersion {
		return nil
	}
	s := old.clone()
	s.version = next(old.version, now)
	s.version.StateVersion = state
	return t.saveLocked(s)
}

// EnsureQueues atomically creates or extends topics to cover the given (topic, queue ID)
// pairs, and returns the changed configs, sorted. A new master needs it, because a recent
// topic's messages may have been replicated before its config.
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
	t.turn.Lock()
	defer t.turn.Unlock()
	s := t.state.Load().clone()
	var put []*topic
	for name, n := range need {
		var c protocol.TopicConfig
		switch old := s.find(name); {
		case old == nil && message.IsLightQueue(name):
			continue
		case old == nil:
			c = shape(name, n)
			if c.Name != name {
				panic(fmt.Sprintf("topics: the shape of %q is that of %q", name, c.Name))
			}
		case n > max(old.config.ReadQueues, old.config.WriteQueues):
			c = old.config
			c.ReadQueues = n
		default:
			continue
		}
		put = append(put, s.put(c))
		made = append(made, c)
	}
	if len(put) == 0 {
		return nil, nil
	}
	if err := t.commitLocked(now, s, put...); err != nil {
		return nil, err
	}
	slices.SortFunc(made, func(a, b protocol.TopicConfig) int { return strings.Compare(a.Name, b.Name) })
	return made, nil
}
