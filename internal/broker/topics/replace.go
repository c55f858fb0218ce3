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
	if err := checkCopies(configs); err != nil {
		return nil, nil, err
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	if err := version.Follows(t.state.version, "topics"); err != nil {
		return nil, nil, err
	}
	want := byName(configs)
	var deleted []string
	for _, topic := range t.state.topics {
		if _, ok := want[topic.config.Name]; !ok {
			deleted = append(deleted, topic.config.Name)
		}
	}
	return t.editLocked(want, deleted, version)
}

// Edit is Replace for some topics: it stores configs as they are, then deletes topics, and
// takes the next version.
func (t *Table) Edit(now time.Time, configs []protocol.TopicConfig, deleted []string) (changed, gone []protocol.TopicConfig, err error) {
	if err := checkCopies(configs); err != nil {
		return nil, nil, err
	}
	t.turn.Lock()
	defer t.turn.Unlock()
	want := byName(configs)
	for _, name := range deleted {
		delete(want, name)
	}
	return t.editLocked(want, deleted, next(t.state.version, now))
}

func (t *Table) editLocked(want map[string]protocol.TopicConfig, deleted []string, version protocol.DataVersion) (changed, gone []protocol.TopicConfig, err error) {
	boot := byName(t.bootTopics())
	d := t.state.draft()
	for _, name := range deleted {
		_, kept := boot[name]
		if old := d.find(name); old != nil && !kept {
			d.remove(name)
			gone = append(gone, old.config)
		}
	}
	for name, c := range want {
		// Options.AutoCreate decides whether the template exists.
		if _, kept := boot[name]; kept && name != message.TraceTopic || name == message.AutoCreateTopic {
			continue
		}
		if have := d.find(name); have == nil || have.config != c {
			d.put(c)
			changed = append(changed, c)
		}
	}
	if len(d.edits) == 0 && version == d.version {
		return nil, nil, nil
	}
	d.version = version
	if err := t.saveLocked(d); err != nil {
		return nil, nil, err
	}
	slices.SortFunc(changed, compareNames)
	slices.SortFunc(gone, compareNames)
	return changed, gone, nil
}

// checkCopies validates topics that come from another broker.
func checkCopies(configs []protocol.TopicConfig) error {
	for _, c := range configs {
		if err := checkName(c.Name); err != nil {
			return err
		}
		if c.ReadQueues < 0 || c.WriteQueues < 0 || c.ReadQueues > MaxQueues || c.WriteQueues > MaxQueues {
			return protocol.Errorf(protocol.InvalidParameter, "topic[%s]: %d read and %d write queues; each must be 0 to %d", c.Name, c.ReadQueues, c.WriteQueues, MaxQueues)
		}
	}
	return nil
}

func byName(configs []protocol.TopicConfig) map[string]protocol.TopicConfig {
	m := make(map[string]protocol.TopicConfig, len(configs))
	for _, c := range configs {
		m[c.Name] = c
	}
	return m
}

func compareNames(a, b protocol.TopicConfig) int { return strings.Compare(a.Name, b.Name) }

// SetStateVersion raises the state version to the broker group's epoch and saves the
// table, which makes it newer than any former master's. It ignores an older epoch. The
// error is the save error.
func (t *Table) SetStateVersion(now time.Time, state int64) error {
	t.turn.Lock()
	defer t.turn.Unlock()
	if state <= t.state.version.StateVersion {
		return nil
	}
	d := t.state.draft()
	d.version = next(d.version, now)
	d.version.StateVersion = state
	return t.saveLocked(d)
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
	d := t.state.draft()
	for name, n := range need {
		var c protocol.TopicConfig
		switch old := d.find(name); {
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
		d.put(c)
		made = append(made, c)
	}
	if len(d.edits) == 0 {
		return nil, nil
	}
	if err := t.commitLocked(now, d); err != nil {
		return nil, err
	}
	slices.SortFunc(made, compareNames)
	return made, nil
}
