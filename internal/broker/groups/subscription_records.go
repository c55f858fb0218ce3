package groups

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Records are the subscription records of one group, sorted by topic. They are read-only.
type Records []protocol.SubscriptionRecord

func (rs Records) search(topic string) (int, bool) {
	return slices.BinarySearchFunc(rs, topic, func(r protocol.SubscriptionRecord, topic string) int { return strings.Compare(r.Topic, topic) })
}

// Of returns the record of a topic, or one without a state.
func (rs Records) Of(topic string) protocol.SubscriptionRecord {
	if i, ok := rs.search(topic); ok {
		return rs[i]
	}
	return protocol.SubscriptionRecord{Topic: topic}
}

// Merge returns the records with others merged in by MergeRecord. It copies only for a change.
func (rs Records) Merge(others ...protocol.SubscriptionRecord) Records {
	shared := true
	for _, other := range others {
		i, found := rs.search(other.Topic)
		if found {
			if other = MergeRecord(rs[i], other); other == rs[i] {
				continue
			}
		}
		if shared {
			rs, shared = slices.Clone(rs), false
		}
		if found {
			rs[i] = other
		} else {
			rs = slices.Insert(rs, i, other)
		}
	}
	return rs
}

// MergeRecord combines two brokers' records of one subscription, in either order. The later one
// wins, but only a deletion ends a declaration, which the other broker may not have known.
func MergeRecord(a, b protocol.SubscriptionRecord) protocol.SubscriptionRecord {
	if supersedes(b, a) {
		a, b = b, a
	}
	if a.State != protocol.SubscriptionDeleted && b.State != protocol.SubscriptionDeleted {
		a.WasBound = a.WasBound || b.WasBound
		b.WasBound = a.WasBound
	}
	if b.State == protocol.SubscriptionDeclared && a.State != protocol.SubscriptionDeleted {
		b.Version = a.Version
		return b
	}
	if Keeps(a) && Keeps(b) {
		a.FromStart, a.Since = a.FromStart || b.FromStart, min(cmp.Or(a.Since, b.Since), cmp.Or(b.Since, a.Since))
	}
	return a
}

// supersedes orders records by version. Among equal versions, the one that keeps longer wins.
func supersedes(a, b protocol.SubscriptionRecord) bool {
	rank := func(r protocol.SubscriptionRecord) int {
		return slices.Index([]protocol.SubscriptionState{
			protocol.SubscriptionDeleted, protocol.SubscriptionExpired, protocol.SubscriptionActive, protocol.SubscriptionDeclared,
		}, r.State)
	}
	return slices.Compare([]int64{a.Version, int64(rank(a)), -a.UnusedMillis}, []int64{b.Version, int64(rank(b)), -b.UnusedMillis}) > 0
}

// Recordable reports whether a subscription can have a record.
func Recordable(group, topic string) bool {
	ownRetries := message.IsRetryTopic(topic) && topic[len(message.RetryPrefix):] == group
	return group != message.ToolsGroup && !message.IsSystemGroup(group) && !ownRetries && !lite.IsQueue(topic)
}

// CheckRecordable is Recordable with the reason.
func CheckRecordable(group, topic string) error {
	if Recordable(group, topic) {
		return nil
	}
	return fmt.Errorf("group %s can't have a subscription to %s: system groups keep nothing, and a group always keeps its retries", group, topic)
}

// Keeps reports whether a record is in force.
func Keeps(r protocol.SubscriptionRecord) bool {
	return r.State == protocol.SubscriptionActive || r.State == protocol.SubscriptionDeclared
}

// begunAfter returns the subscriptions in force that began after a time. The zero time gives none.
func (rs Records) begunAfter(t time.Time) Records {
	return slices.DeleteFunc(slices.Clone(rs), func(r protocol.SubscriptionRecord) bool { return t.IsZero() || !Keeps(r) || r.Since <= t.UnixMilli() })
}

// NextRecord returns the successor of a record in a state.
func NextRecord(old protocol.SubscriptionRecord, state protocol.SubscriptionState, now time.Time) protocol.SubscriptionRecord {
	next := protocol.SubscriptionRecord{Topic: strings.Clone(old.Topic), State: state, Version: max(now.UnixMilli(), old.Version+1)}
	switch {
	case state == protocol.SubscriptionDeleted:
	case old.State == "" || old.State == protocol.SubscriptionDeleted:
		next.Since = now.UnixMilli()
	default: // also after an expiry, a consumer that returns skips nothing that is left
		next.Since, next.FromStart = old.Since, old.FromStart
		next.WasBound = old.WasBound
	}
	next.FromStart = next.FromStart || state == protocol.SubscriptionDeclared
	return next
}

// EditRecords saves what edit makes of the records of existing groups.
func (s *Settings) EditRecords(now time.Time, names []string, edit func(group string, old Records) Records) error {
	return s.updateExisting(now, names, func(c *protocol.GroupConfig) { c.Records = edit(c.Name, c.Records) })
}

// Declare saves declared subscriptions, by group, and creates the missing groups. After an error nothing has changed.
func (s *Settings) Declare(now time.Time, topics map[string][]string) error {
	_, err := s.Update(now, func(tx *tx) error {
		for name, declared := range topics {
			c, exists := tx.Get(name)
			if !exists {
				if err := apache.ValidateLongGroup(name); err != nil {
					return CannotCreate(name, err)
				}
				c = protocol.DefaultGroupConfig(name)
			}
			for _, topic := range declared {
				if old := Records(c.Records).Of(topic); old.State != protocol.SubscriptionDeclared {
					c.Records = Records(c.Records).Merge(NextRecord(old, protocol.SubscriptionDeclared, now))
				}
			}
			tx.Put(cloneConfig(c))
		}
		return nil
	})
	return err
}

// MergeRecords merges records into those of an existing group, without waiting for a save.
func (s *Settings) MergeRecords(now time.Time, name string, others ...protocol.SubscriptionRecord) (changed bool) {
	topics := make([]string, len(others))
	for i, r := range others {
		topics[i] = r.Topic
	}
	return s.Amend(now, strings.Clone(name), topics, Merging(map[string]Records{name: others})) // do not retain the request
}

// Merging returns the edit that merges records into those of existing groups, by name.
func Merging(records map[string]Records) func(*tx) {
	return func(tx *tx) {
		for name, others := range records {
			if c, ok := tx.Get(name); ok {
				c.Records = Records(c.Records).Merge(others...)
				tx.Put(c)
			}
		}
	}
}
