package broker

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
)

// Inherited collects the settings for an added broker group from the master of each other
// group, or else from its member with the latest table. The brokers may have stopped.
func Inherited(brokers []*Broker) (in metadata.Inherited) {
	rank := func(b *Broker) []int64 {
		_, version := b.meta.Groups.Snapshot()
		var master int64
		if b.replica.Role().Master {
			master = 1
		}
		return []int64{version.StateVersion, master, version.Counter}
	}
	sorted := slices.SortedFunc(slices.Values(brokers), func(a, b *Broker) int {
		return cmp.Or(cmp.Compare(a.env.Name, b.env.Name), slices.Compare(rank(b), rank(a)))
	})
	sources := slices.CompactFunc(sorted, func(a, b *Broker) bool { return a.env.Name == b.env.Name })
	for _, stopped := range []bool{false, true} { // a stopped broker may have missed changes
		for _, b := range sources {
			if stopped == (b.env.Tasks.Context().Err() != nil) {
				in.Add(b.meta.Tables)
			}
		}
	}
	return in
}
