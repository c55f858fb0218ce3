package broker

import (
	"cmp"
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/protocol"
)

// siblingSettings is the hook of catchup.Broker.Siblings.
func (b *Broker) siblingSettings(known brokerlist.List, want catchup.Wanted) (sources []catchup.Source) {
	members := slices.DeleteFunc(slices.Clone(b.cluster()), func(other *Broker) bool { return other.env.Name == b.env.Name })
	slices.SortFunc(members, func(a, b *Broker) int { // the one with the latest tables stands for its group
		return cmp.Or(cmp.Compare(a.env.Name, b.env.Name), latestFirst(a.meta.Tables, b.meta.Tables), cmp.Compare(a.env.ID, b.env.ID))
	})
	for _, other := range slices.CompactFunc(members, func(a, b *Broker) bool { return a.env.Name == b.env.Name }) {
		src := catchup.Source{Name: other.env.Name, Stopped: other.stopped(), Entry: other.listEntry(known), Attributes: map[string]protocol.Attributes{}}
		for _, name := range want.Topics {
			if c, ok := other.meta.Topics.Stored(name); ok {
				src.Attributes[name] = brokerlist.Marked(c.Attributes, "")
			}
		}
		if want.Groups {
			src.Groups = other.meta.Groups.All()
		}
		sources = append(sources, src)
	}
	for _, u := range b.unconfigured(known) {
		sources = append(sources, u.settings(want))
	}
	return sources
}

// latestFirst orders the tables of a broker group's members.
func latestFirst(a, b metadata.Tables) int {
	return cmp.Or(cmp.Compare(b.Groups.Revision(), a.Groups.Revision()), cmp.Compare(b.Topics.Revision(), a.Topics.Revision()))
}

// inherit is the hook of catchup.Broker.Inherit.
func (b *Broker) inherit(ctx context.Context, groups []protocol.GroupConfig, origins map[string]brokerlist.Origin) error {
	if err := b.gate.Pass(ctx); err != nil {
		return err
	}
	if _, err := b.replica.BeginWrite(protocol.CodeCreateTopic); err != nil {
		return err
	}
	defer b.replica.ReplicateCommit(ctx, false)
	defer b.replica.EndWrite()
	return b.meta.Inherit(groups, origins)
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
