package broker

import (
	"errors"
	"maps"
	"path/filepath"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Unconfigured holds the settings and subscriptions in the directories of a broker group that its Cluster
// does not run. The running brokers read them here instead of waiting for that group. It is read-only.
type Unconfigured struct {
	name       string
	attributes map[string]protocol.Attributes // by topic
	groups     []protocol.GroupConfig
	records    map[string]groups.Records // by consumer group
	entry      brokerlist.Entry          // with the changes that it has missed
	consumed   bool
}

// ReadUnconfigured reads the latest tables among a group's directories, and neither locks nor changes them.
// The result is usable after an error too.
func ReadUnconfigured(name string, dirs []string) (u Unconfigured, err error) {
	u = Unconfigured{name: name, attributes: make(map[string]protocol.Attributes), records: make(map[string]groups.Records)}
	u.consumed = replication.LeftConsumed(dirs)
	var copies []metadata.Tables
	for _, dir := range dirs {
		tables, openErr := metadata.OpenTables(node.Env{Name: name}, metadata.Config{Dir: filepath.Join(dir, "config")})
		err = errors.Join(err, openErr)
		if openErr == nil {
			copies = append(copies, tables)
		}
	}
	if len(copies) == 0 {
		return u, err
	}
	latest := slices.MinFunc(copies, latestFirst)
	for _, c := range latest.Topics.All() {
		u.attributes[c.Name] = brokerlist.Marked(c.Attributes, "")
	}
	u.groups = latest.Groups.All()
	for _, c := range u.groups {
		records := groups.Records(c.Records)
		for _, topic := range c.Subscribed.Topics { // earlier releases have no records
			implied := !c.Subscribed.Broadcasting && groups.Recordable(c.Name, topic) && records.Of(topic).State == ""
			if implied {
				records = records.Merge(protocol.SubscriptionRecord{Topic: topic, State: protocol.SubscriptionActive})
			}
		}
		if len(records) > 0 {
			u.records[c.Name] = records
		}
	}
	return u, err
}

// Name returns the name of the broker group.
func (u Unconfigured) Name() string { return u.name }

// Consumed reports whether the group is known to hold no unconsumed message.
func (u Unconfigured) Consumed() bool { return u.consumed }

// Groups implements progress.Knowledge, like the methods below. It has no queues that count, and no consumers.
func (u Unconfigured) Groups() []string { return slices.Collect(maps.Keys(u.records)) }

func (u Unconfigured) Records(group string) groups.Records {
	return slices.DeleteFunc(slices.Clone(u.records[group]), func(r protocol.SubscriptionRecord) bool { return u.entry.Deletes(r.Topic) })
}

func (Unconfigured) HasTopic(string) bool                                      { return false }
func (Unconfigured) Assigned(_, _ string) (connected, only []string)           { return nil, nil }
func (Unconfigured) Unpulled(string) []string                                  { return nil }
func (Unconfigured) Saved(_, _ string) (none protocol.LastSubscription)        { return none }
func (Unconfigured) Connected(string) (none protocol.LastSubscription, _ bool) { return none, false }

// settings omits what has changed since the group ran. The brokers that made the change have it.
func (u Unconfigured) settings(want catchup.Wanted) catchup.Source {
	src := catchup.Source{Name: u.name, Stopped: true, Attributes: make(map[string]protocol.Attributes)}
	for _, topic := range want.Topics {
		attributes, has := u.attributes[topic]
		if has && !u.entry.Misses(topic, "") {
			src.Attributes[topic] = attributes
		}
	}
	if want.Groups {
		src.Groups = slices.DeleteFunc(slices.Clone(u.groups), func(c protocol.GroupConfig) bool { return u.entry.Misses("", c.Name) })
	}
	return src
}

// leavesAllConsumed is what a closing broker records for Unconfigured.Consumed.
func (b *Broker) leavesAllConsumed() bool {
	mayBecomeUnconfigured := b.cfg.Siblings != nil && !b.cfg.Store.Throwaway
	informed := !b.storage.ReadOnly() && b.replica.AwaitsLog() == nil && b.replica.AwaitsTables(metadata.AllTables) == nil
	if !mayBecomeUnconfigured || !informed {
		return false
	}
	for level := range b.delays.log.Levels() {
		next, end := b.delays.state.Pending(level)
		if next < end {
			return false
		}
	}
	waiting := len(b.timerState.Positions()) + len(b.transactions.State.Positions())
	return waiting == 0 && b.retention.AllConsumed()
}

// unconfigured returns the groups that are listed as such. The others have started, or were removed.
func (b *Broker) unconfigured(list brokerlist.List) (found []Unconfigured) {
	if b.cfg.Unconfigured == nil {
		return nil
	}
	for _, u := range b.cfg.Unconfigured() {
		u.entry = list[u.name]
		runs := u.name == b.env.Name || b.isSibling(u.name)
		if u.entry.Unconfigured && u.entry.Cluster == b.env.Cluster && !runs {
			found = append(found, u)
		}
	}
	return found
}
