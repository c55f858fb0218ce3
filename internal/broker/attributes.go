package broker

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/protocol"
)

// A topic that arrives in a broker group takes the attributes that it has in the others. They are
// looked up at that moment, so a deleted topic leaves nothing to inherit.

// attributesElsewhere is the hook of topics.Options.Elsewhere. An unreachable master does not
// prevent the creation of a topic.
func (b *Broker) attributesElsewhere(names []string) map[string]protocol.Attributes {
	found, err := b.lookUpAttributes(names)
	if err != nil && !b.stopped() {
		b.env.Log.Warn("a new topic may lack the attributes that it has in other broker groups: update it with its retention and message type",
			"topic", names[0], "topics", len(names), "err", err)
	}
	return found
}

// lookUpAttributes returns the attributes of those topics that other broker groups have, also after an error.
func (b *Broker) lookUpAttributes(names []string) (map[string]protocol.Attributes, error) {
	found := make(map[string]protocol.Attributes)
	others := slices.DeleteFunc(slices.Clone(b.cluster()), func(other *Broker) bool { return other.env.Name == b.env.Name })
	for _, other := range settingsSources(others) {
		for _, name := range names {
			_, known := found[name]
			if c, ok := other.meta.Topics.Stored(name); ok && !(known && other.stopped()) && !other.listEntry(nil).Misses(name, "") {
				found[name] = cmp.Or(found[name], c.Attributes)
			}
		}
	}
	if b.cfg.Siblings != nil && len(b.remotes.Sources()) == 0 {
		b.catchUp.LookedUp(names, b.isSibling)
		return found, nil
	}
	return found, b.catchUp.Attributes(b.env.Tasks.Context(), b.isSibling, names, found)
}
