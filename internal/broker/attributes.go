package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// A topic that arrives in a broker group takes the attributes that it has in the others. They are
// looked up at that moment, so a deleted topic leaves nothing to inherit.

const (
	// lookUpTimeout limits the wait for the masters of other processes.
	lookUpTimeout = time.Second
	// maxSingleLookUps is the number of topics above which a master's whole table is fetched.
	maxSingleLookUps = 16
)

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

// inheritConfigured is the periodic task for the topics that the config has created.
func (b *Broker) inheritConfigured(ctx context.Context, _ time.Time) {
	if b.gate.Pass(ctx) != nil || b.replica.Role().Fenced {
		return
	}
	if err := b.meta.InheritConfigured(b.lookUpAttributes); err != nil && ctx.Err() == nil {
		b.env.Log.Debug("attributes of configured topics not copied from other broker groups yet", "err", err)
	}
}

// lookUpAttributes returns the attributes of those topics that other broker groups have, also after an error.
func (b *Broker) lookUpAttributes(names []string) (map[string]protocol.Attributes, error) {
	found := make(map[string]protocol.Attributes)
	others := slices.DeleteFunc(slices.Clone(b.cluster()), func(other *Broker) bool { return other.env.Name == b.env.Name })
	for _, other := range settingsSources(others) {
		for _, name := range names {
			_, known := found[name]
			if c, ok := other.meta.Topics.Stored(name); ok && !(known && other.stopped()) && !other.missedDeletion(name) {
				found[name] = cmp.Or(found[name], c.Attributes)
			}
		}
	}
	if b.cfg.Siblings != nil && len(b.remotes.Sources()) == 0 {
		return found, nil
	}
	ctx, cancel := context.WithTimeout(b.env.Tasks.Context(), lookUpTimeout)
	defer cancel()
	var mu sync.Mutex // guards found
	return found, b.registrar.VisitMasters(ctx, b.isSibling, func(ctx context.Context, _ string, master protocol.Handler) error {
		theirs, err := fetchAttributes(ctx, master, names)
		mu.Lock()
		defer mu.Unlock()
		for _, name := range names {
			if attributes, ok := theirs[name]; ok {
				found[name] = cmp.Or(found[name], attributes)
			}
		}
		return err
	})
}

// fetchAttributes returns a master's attributes of at least those of the topics that it has.
func fetchAttributes(ctx context.Context, master protocol.Handler, names []string) (map[string]protocol.Attributes, error) {
	found := make(map[string]protocol.Attributes)
	if len(names) > maxSingleLookUps {
		resp, err := protocol.Call(ctx, master, &protocol.GetAllTopicConfigRequest{})
		if err != nil {
			return nil, err
		}
		for _, c := range resp.Topics {
			found[c.Name] = c.Attributes
		}
		return found, nil
	}
	for _, name := range names {
		switch resp, err := protocol.Call(ctx, master, &protocol.GetTopicConfigRequest{Topic: name}); {
		case err == nil:
			found[name] = resp.Config.Attributes
		case !errors.Is(err, protocol.ErrNoRoute):
			return found, err
		}
	}
	return found, nil
}

// noteDeletion keeps the stopped brokers of the Cluster from passing on a deleted topic's attributes.
func (b *Broker) noteDeletion(topic string) {
	if !b.serving.Load() || !b.replica.Role().Master { // it may replay an old deletion
		return
	}
	for _, other := range b.cluster() {
		if _, has := other.meta.Topics.Stored(topic); has && other.stopped() {
			other.missedDeletions.Store(topic, true)
		}
	}
}

func (b *Broker) missedDeletion(topic string) bool {
	_, missed := b.missedDeletions.Load(topic)
	return missed
}
