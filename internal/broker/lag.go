package broker

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/protocol"
)

// Lag is a consumer group's backlog in a topic. pocketmq.GroupMetrics documents the fields.
type Lag struct {
	Messages, InFlight, Ready int64
	Age, ReadyAge             time.Duration
	Unknown                   bool
}

// Lags returns the backlog of every consumer group.
func (b *Broker) Lags() map[metrics.Key]Lag {
	lags, now := make(map[metrics.Key]Lag), time.Now()
	add := func(group, topic string, l Lag) {
		k := stats.KeyOf(topic, group)
		if _, known := lags[k]; !known && len(lags) >= metrics.MaxSeries {
			k = k.Overflow()
		}
		sum := lags[k]
		lags[k] = Lag{sum.Messages + l.Messages, sum.InFlight + l.InFlight, sum.Ready + l.Ready,
			max(sum.Age, l.Age), max(sum.ReadyAge, l.ReadyAge), sum.Unknown || l.Unknown}
	}
	for s := range b.progress.Scopes() {
		for _, topic := range s.Topics {
			if s.Positionless() && b.progress.HasTopic(topic) {
				add(s.Group, topic, Lag{Unknown: true})
			}
		}
		for _, topic := range b.progress.Unpulled(s.Group) {
			add(s.Group, topic, Lag{Unknown: true})
		}
		for q := range b.progress.Queues(s) {
			add(s.Group, q.Topic, Lag{})
			for part := range b.progress.Parts(s.Group, q) {
				add(s.Group, q.Topic, b.queueLag(now, part))
			}
		}
	}
	return lags
}

func (b *Broker) queueLag(now time.Time, q protocol.ConsumeStats) (l Lag) {
	l.Messages = q.Lag()
	l.InFlight = min(q.InFlight+q.Pulled, l.Messages)
	l.Ready = l.Messages - l.InFlight
	age := func(offset int64) time.Duration {
		stored, err := b.storage.Store().StoreTime(q.Topic, q.QueueID, offset)
		if err != nil {
			return 0 // deleted meanwhile, or unreadable
		}
		return max(now.Sub(stored), 0)
	}
	if l.Messages > 0 {
		l.Age = age(q.Next())
	}
	if l.Ready > 0 {
		l.ReadyAge = age(q.BrokerOffset - l.Ready)
	}
	return l
}

// UnknownLags returns why the total lag is unknown, by consumer group. It also works after
// the broker has stopped.
func (b *Broker) UnknownLags() map[string]string {
	reasons := make(map[string]string)
	for s := range b.progress.Scopes() {
		if why := s.Unknown(); why != "" {
			reasons[s.Group] = why
		}
	}
	return reasons
}

// UnknownLag is UnknownLags for one group; "" if its lag is known.
func (b *Broker) UnknownLag(group string) string { return b.progress.Scope(group).Unknown() }

// lagSources returns this broker and the master of each broker group, or all members of
// one that has none.
func (b *Broker) lagSources() []progress.Source {
	self := progress.Source{Knowledge: b.progress, Name: b.env.Name}
	if b.cfg.Siblings == nil {
		return append(b.remotes.Sources(), self)
	}
	all := b.cfg.Siblings()
	if !slices.Contains(all, b) { // it is starting
		all = append(all, b)
	}
	masters := mastersOf(all)
	var sources []progress.Source
	for _, other := range all {
		if master := masters[other.env.Name]; master == nil || master == other || other == b && !b.stopped() {
			src := progress.Source{Knowledge: other.progress, Name: other.env.Name, Down: master == nil}
			if src.Down && other != b && slices.ContainsFunc(all, other.isBehind) {
				src.Knowledge = outdated{src.Knowledge}
			}
			sources = append(sources, src)
		}
	}
	for _, src := range b.remotes.Sources() {
		src.Outside = true
		if !b.isSibling(src.Name) {
			sources = append(sources, src)
		}
	}
	return sources
}

// isBehind reports whether another member of its broker group has a later table of consumer groups.
func (b *Broker) isBehind(other *Broker) bool {
	later := other.env.Name == b.env.Name && other.meta.Groups.Revision() > b.meta.Groups.Revision()
	return later && other.replica.AwaitsTables(metadata.GroupTable) == nil
}

// outdated is a member that is behind. Its subscriptions may have been deleted since.
type outdated struct{ progress.Knowledge }

func (outdated) Records(string) groups.Records                      { return nil }
func (outdated) Saved(_, _ string) (none protocol.LastSubscription) { return none }

// knowsSibling reports whether lagSources has the subscriptions of a broker group of this Cluster. After
// a restore, the first members to start may be empty.
func (b *Broker) knowsSibling(group string) bool {
	if b.cfg.Siblings == nil {
		return false
	}
	members := slices.DeleteFunc(b.cfg.Siblings(), func(other *Broker) bool { return other.env.Name != group })
	if master := mastersOf(members)[group]; master != nil {
		return master.replica.AwaitsTables(metadata.GroupTable) == nil
	}
	return len(members) > 0 && len(members) >= members[0].cfg.Replication.GroupSize
}

// currentSources is lagSources and the unconfigured groups, without the subscriptions that a broker group has yet to change.
func (b *Broker) currentSources() []progress.Source {
	sources, list := b.lagSources(), b.catchUp.List()
	for _, u := range b.unconfigured(list) {
		sources = append(sources, progress.Source{Knowledge: u, Name: u.name})
	}
	for i, src := range sources {
		if e := list[src.Name]; len(e.Changes) > 0 && src.Name != b.env.Name {
			sources[i].Knowledge = lagging{src.Knowledge, e}
		}
	}
	return sources
}

type lagging struct {
	progress.Knowledge
	entry brokerlist.Entry
}

func (l lagging) Records(group string) groups.Records {
	return slices.DeleteFunc(slices.Clone(l.Knowledge.Records(group)), func(r protocol.SubscriptionRecord) bool {
		return l.entry.Supersedes(group, r.Topic, time.UnixMilli(r.Version))
	})
}

func (l lagging) Saved(group, topic string) protocol.LastSubscription {
	last := l.Knowledge.Saved(group, topic)
	deleted := l.entry.Supersedes(group, progress.AllTopics, time.UnixMilli(last.Version))
	if deleted {
		return protocol.LastSubscription{}
	}
	return last
}

// mastersOf returns the running master of each broker group that has one. If two members claim
// the role, that is the one with the later epoch.
func mastersOf(brokers []*Broker) map[string]*Broker {
	masters := make(map[string]*Broker)
	for _, b := range brokers {
		role, known := b.replica.Role(), masters[b.env.Name]
		if role.Master && !b.stopped() && (known == nil || role.Epoch > known.replica.Role().Epoch) {
			masters[b.env.Name] = b
		}
	}
	return masters
}

// isSibling reports whether a broker group is in this broker's Cluster.
func (b *Broker) isSibling(group string) bool {
	return b.cfg.Siblings != nil && slices.ContainsFunc(b.cfg.Siblings(), func(other *Broker) bool { return other.env.Name == group })
}

// siblingsDown lists the broker groups of this broker's Cluster that have no master, separated by ";".
// A name server that has restarted does not know them.
func (b *Broker) siblingsDown() string {
	var names []string
	for _, src := range b.lagSources() {
		if src.Down {
			names = append(names, src.Name)
		}
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ";")
}

// Scope returns what counts for a consumer group.
func (b *Broker) Scope(group string) progress.Scope { return b.progress.Scope(group) }

// TopicsVersion changes with the broker's topics.
func (b *Broker) TopicsVersion() protocol.DataVersion { return b.meta.Topics.Version() }

// Register tells the name servers the broker's topics now.
func (b *Broker) Register(ctx context.Context) { b.register(ctx, time.Now()) }

func (b *Broker) stopped() bool { return b.env.Tasks.Context().Err() != nil }

// remoteFetcher returns the task that copies what the masters of other processes know. It fetches
// every RegisterInterval, and sooner after a change of the topics, which may have added a group's.
func (b *Broker) remoteFetcher() func(context.Context, time.Time) {
	var fetched time.Time
	var topics protocol.DataVersion
	return func(ctx context.Context, now time.Time) {
		version := b.meta.Topics.Version()
		unheard := b.catchUp.Unheard()
		if !unheard && version == topics && now.Sub(fetched) < b.cfg.RegisterInterval || b.gate.Pass(ctx) != nil {
			return
		}
		if !unheard && b.cfg.Siblings != nil && !b.isConsumed() { // a Cluster without consumers sends no extra requests
			return
		}
		fetched, topics = now, version
		if err := b.catchUp.VisitMasters(ctx, b.isSibling, b.remotes.Fetch); err != nil && ctx.Err() == nil {
			b.env.Log.Debug("subscriptions of other broker groups not fetched", "err", err)
		}
	}
}

// isConsumed reports whether any consumer group has a topic.
func (b *Broker) isConsumed() bool {
	for s := range b.progress.Scopes() {
		if len(s.Topics) > 0 || len(b.meta.Records(s.Group)) > 0 {
			return true
		}
	}
	return false
}
