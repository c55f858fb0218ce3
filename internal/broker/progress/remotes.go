package progress

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
)

// forgetAfter is how long a broker group may be absent before it counts as removed.
const forgetAfter = 24 * time.Hour

// Remotes holds copies of the Knowledge of other broker groups. The zero value is empty.
// Safe for concurrent use.
type Remotes struct {
	mu     sync.Mutex // guards copies; a leaf
	copies map[string]remote
}

// remote is a copy of one master's Knowledge. Its maps are read-only.
type remote struct {
	saved   map[string]protocol.LastSubscription
	records map[string]groups.Records
	topics  map[string]bool
	fetched time.Time
}

func (r remote) Groups() []string                              { return slices.Collect(maps.Keys(r.saved)) }
func (r remote) Records(group string) groups.Records           { return r.records[group] }
func (r remote) HasTopic(topic string) bool                    { return r.topics[topic] }
func (remote) Assigned(_, _ string) (connected, only []string) { return nil, nil }
func (remote) Unpulled(string) []string                        { return nil }
func (r remote) Saved(group, topic string) protocol.LastSubscription {
	return only(topic, r.saved[group])
}
func (remote) Connected(string) (protocol.LastSubscription, bool) {
	return protocol.LastSubscription{}, false
}

// Fetch replaces the copy of a broker group. After an error the previous one stays.
func (r *Remotes) Fetch(ctx context.Context, name string, master protocol.Handler) error {
	configs, err := protocol.Call(ctx, master, &protocol.GetAllGroupConfigRequest{WithSubscribed: true})
	if err != nil {
		return err
	}
	topics, err := protocol.Call(ctx, master, &protocol.GetAllTopicConfigRequest{})
	if err != nil {
		return err
	}
	next := remote{make(map[string]protocol.LastSubscription), make(map[string]groups.Records), make(map[string]bool), time.Now()}
	for _, g := range configs.Groups {
		next.saved[g.Name], next.records[g.Name] = g.Subscribed, g.Records
	}
	for _, t := range topics.Topics {
		next.topics[t.Name] = t.ReadQueues > 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.copies == nil {
		r.copies = make(map[string]remote)
	}
	r.copies[name] = next
	return nil
}

// HasFetched reports whether Fetch has ever succeeded for a broker group.
func (r *Remotes) HasFetched(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.copies[name].fetched.IsZero()
}

// Forget removes a deleted consumer group from the copies.
func (r *Remotes) Forget(group string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, c := range r.copies {
		c.saved, c.records = maps.Clone(c.saved), maps.Clone(c.records)
		delete(c.saved, group)
		delete(c.records, group)
		r.copies[name] = c
	}
}

// Sources returns the copies. None is Down: the caller that sums up finds that out.
func (r *Remotes) Sources() (sources []Source) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for name, c := range r.copies {
		if time.Since(c.fetched) <= forgetAfter {
			sources = append(sources, Source{Knowledge: c, Name: name})
		}
	}
	return sources
}
