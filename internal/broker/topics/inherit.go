package topics

import (
	"maps"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Inherit atomically gives existing topics the attributes that they have in other broker groups and
// lack here, and returns the changed configs. It skips a topic whose cleanup policy differs.
// The error is the save error.
func (t *Table) Inherit(now time.Time, elsewhere map[string]protocol.Attributes) (changed []protocol.TopicConfig, err error) {
	diff, err := t.Update(now, func(tx *tx) error {
		for name, theirs := range elsewhere {
			if c, ok := tx.Get(name); ok && theirs != "" && IsCompacted(c.Attributes) == IsCompacted(theirs) {
				all := supported(theirs).Map()
				maps.Copy(all, c.Attributes.Map())
				c.Attributes = protocol.AttributesOf(all)
				tx.Put(c)
			}
		}
		return nil
	})
	return diff.Put, err
}

// elsewhere calls Options.Elsewhere for the missing topics. Retry topics follow the broker's settings.
func (t *Table) elsewhere(configs ...protocol.TopicConfig) map[string]protocol.Attributes {
	var names []string
	for _, c := range configs {
		if _, ok := t.Get(c.Name); !ok && !message.IsRetryTopic(c.Name) {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 || t.o.Elsewhere == nil {
		return nil
	}
	found := t.o.Elsewhere(names)
	for name, theirs := range found {
		found[name] = supported(theirs)
	}
	return found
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
