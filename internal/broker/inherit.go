package broker

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/brokerlist"
)

// Lister is a name server, which has a list of broker groups.
type Lister interface{ List() brokerlist.List }

// Inherited collects the settings for an added broker group. The brokers may have stopped, and then
// only the name servers know what they have missed.
func Inherited(brokers []*Broker, servers []Lister) (in metadata.Inherited) {
	var listed brokerlist.List
	for _, s := range servers {
		listed = listed.Merge(s.List())
	}
	for _, b := range settingsSources(brokers) {
		in.Add(b.meta.Tables, b.listEntry(listed).Misses)
	}
	return in
}

// listEntry returns the entry of the broker's group in known and in the lists of its cluster's brokers.
func (b *Broker) listEntry(known brokerlist.List) brokerlist.Entry {
	for _, other := range b.cluster() {
		if e := other.catchUp.List()[b.env.Name]; len(e.Changes)+len(e.Applied) > 0 {
			known = known.Merge(brokerlist.List{b.env.Name: e})
		}
	}
	return known[b.env.Name]
}

// settingsSources returns the member of each broker group that has the latest
// tables. Stopped brokers come last, because they may have missed changes.
func settingsSources(brokers []*Broker) (ordered []*Broker) {
	sorted := slices.SortedFunc(slices.Values(brokers), func(a, b *Broker) int {
		return cmp.Or(cmp.Compare(a.env.Name, b.env.Name), cmp.Compare(b.meta.Groups.Revision(), a.meta.Groups.Revision()),
			cmp.Compare(b.meta.Topics.Revision(), a.meta.Topics.Revision()), cmp.Compare(a.env.ID, b.env.ID))
	})
	sources := slices.CompactFunc(sorted, func(a, b *Broker) bool { return a.env.Name == b.env.Name })
	for _, stopped := range []bool{false, true} {
		for _, b := range sources {
			if stopped == b.stopped() {
				ordered = append(ordered, b)
			}
		}
	}
	return ordered
}

// Readers collects the consumers and the queues in which they may hold an offset, for the empty brokers
// that replace these. Such a consumer would skip the new messages. The brokers may have stopped.
func Readers(brokers []*Broker) (in metadata.Inherited) {
	in.Leftovers = new(groups.Leftovers)
	for _, b := range brokers {
		in.Leftovers.Add(b.members, b.meta.Leftovers())
		restart := func(group, topic string, queue int) { in.Restart(b.env.Name, group, topic, queue) }
		b.meta.Offsets.Advanced(restart)
		for _, group := range b.members.Names() { // they may not have committed yet
			for _, topic := range b.members.Topics(group) {
				config, _ := b.meta.Topics.Get(topic)
				for id := range config.ReadQueues {
					if b.pullers.Offset(group, topic, id) > 0 {
						restart(group, topic, id)
					}
				}
			}
		}
	}
	return in
}
