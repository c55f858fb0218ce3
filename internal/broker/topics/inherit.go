package topics

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Provisional returns the topics that have the mark.
func (t *Table) Provisional() []protocol.TopicConfig {
	return slices.DeleteFunc(t.All(), func(c protocol.TopicConfig) bool { return !brokerlist.IsProvisional(c.Attributes) })
}

// Inherit atomically gives provisional topics the attributes that they lack, and returns the changed
// configs. The error is the save error.
func (t *Table) Inherit(now time.Time, origins map[string]brokerlist.Origin) (changed []protocol.TopicConfig, err error) {
	diff, err := t.Update(now, func(tx *tx) error {
		for name, theirs := range origins {
			c, _ := tx.Get(name)
			if !brokerlist.IsProvisional(c.Attributes) || c.Incarnation != theirs.Incarnation {
				continue
			}
			all := make(map[string]string)
			if IsCompacted(c.Attributes) == IsCompacted(theirs.Attributes) {
				all = supported(theirs.Attributes).Map()
			} else if IsCompacted(theirs.Attributes) { // its messages are stored without that flag
				all[attrRetention] = "-1"
				t.o.Logger.Warn("a topic is compacted only in other broker groups, so its retention here is unlimited unless it has one: "+
					"consume it, and create it again as a compacted one", "topic", name)
			}
			maps.Copy(all, c.Attributes.Map())
			c.Attributes = brokerlist.Marked(protocol.AttributesOf(all), theirs.Unread)
			tx.Put(c)
		}
		return nil
	})
	return diff.Put, err
}

// elsewhere is lookUp for the missing topics. Retry topics follow the broker's settings.
func (t *Table) elsewhere(configs ...protocol.TopicConfig) map[string]brokerlist.Origin {
	var names []string
	for _, c := range configs {
		if _, ok := t.Get(c.Name); !ok && !message.IsRetryTopic(c.Name) {
			names = append(names, c.Name)
		}
	}
	return t.lookUp(names)
}

// lookUp returns the result of Options.Elsewhere with the attributes to store.
func (t *Table) lookUp(names []string) map[string]brokerlist.Origin {
	if len(names) == 0 || t.o.Elsewhere == nil {
		return nil
	}
	found := t.o.Elsewhere(names)
	for name, origin := range found {
		origin.Attributes = supported(origin.Attributes)
		if origin.CompactedAt != "" {
			origin.Attributes = cmp.Or(origin.Attributes, Compacted)
		}
		origin.Attributes = brokerlist.Marked(origin.Attributes, origin.Unread)
		found[name] = origin
	}
	return found
}

// lookUpAgain follows the creation of topics from first. Admin changes a topic, and then looks for the groups that have
// got it meanwhile. So either it finds this one, or this look-up finds the change.
func (t *Table) lookUpAgain(now time.Time, first map[string]brokerlist.Origin) {
	maps.DeleteFunc(first, func(_ string, origin brokerlist.Origin) bool { return !origin.Found })
	for name, theirs := range t.lookUp(slices.Collect(maps.Keys(first))) {
		if _, err := t.Update(now, func(tx *tx) error {
			c, ok := tx.Get(name)
			unchanged := ok && brokerlist.Marked(c.Attributes, "") == brokerlist.Marked(first[name].Attributes, "")
			if unchanged && theirs.Found && IsCompacted(c.Attributes) == IsCompacted(theirs.Attributes) {
				c.Attributes = theirs.Attributes
				tx.Put(c)
			}
			return nil
		}); err != nil {
			t.o.Logger.Error("a new topic may lack the last change of its attributes: repeat it", "topic", name, "err", err, risk.Unprotected())
		}
	}
}

// supported drops the attributes that only RocketMQ's brokers have.
func supported(a protocol.Attributes) protocol.Attributes {
	all := a.Map()
	maps.DeleteFunc(all, func(name, value string) bool {
		_, ok := checkAttribute(name, value)
		return !ok
	})
	return protocol.AttributesOf(all)
}

// applyRemovals applies the removals among changes to inherited attributes, and returns the other
// changes. A missing attribute is no error: the same request may have removed it at the source.
func applyRemovals(inherited, changes protocol.Attributes) (left, others protocol.Attributes) {
	all, rest := inherited.Map(), changes.Map()
	for change := range rest {
		name, removes := strings.CutPrefix(change, "-")
		if known, _ := checkAttribute(name, ""); removes && known {
			delete(all, name)
			delete(rest, change)
		}
	}
	return protocol.AttributesOf(all), protocol.AttributesOf(rest)
}
