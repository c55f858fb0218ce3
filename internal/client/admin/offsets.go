package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// QueueProgress is a consumer group's position in one queue.
type QueueProgress struct {
	protocol.ConsumeStats
	Queue message.Queue
}

// Offsets returns a consumer group's committed offsets in a topic.
func (a *Admin) Offsets(ctx context.Context, group, topic string) (map[message.Queue]int64, error) {
	results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (map[int]int64, error) {
		return a.committedAt(ctx, m, group, topic)
	})
	return byQueue(topic, results), err
}

// byQueue merges the masters' offsets, which are by queue ID.
func byQueue(topic string, results []masterResult[map[int]int64]) map[message.Queue]int64 {
	offsets := make(map[message.Queue]int64)
	for _, result := range results {
		for id, offset := range result.value {
			offsets[message.Queue{Topic: topic, BrokerName: result.from.name, QueueID: id}] = offset
		}
	}
	return offsets
}

// committedAt returns a group's committed offsets in a topic on one broker.
func (a *Admin) committedAt(ctx context.Context, m master, group, topic string) (map[int]int64, error) {
	stats, err := callMaster(ctx, a, m, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
	if err != nil {
		return nil, err
	}
	offsets := make(map[int]int64, len(stats.Queues))
	for _, q := range stats.Queues {
		at, err := a.committedOffset(ctx, m, group, q)
		if err != nil {
			return offsets, err
		}
		if at >= 0 {
			offsets[q.QueueID] = at
		}
	}
	return offsets, nil
}

// committedOffset returns the committed offset of q, or -1. RocketMQ's statistics use 0
// for none, so 0 needs another query.
func (a *Admin) committedOffset(ctx context.Context, m master, group string, q protocol.ConsumeStats) (int64, error) {
	if q.ConsumerOffset != 0 || q.QueueID == protocol.AllQueues {
		return q.ConsumerOffset, nil
	}
	resp, err := callMaster(ctx, a, m, &protocol.QueryConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, CommittedOnly: true})
	if client.ErrorCode(err) == protocol.QueryNotFound {
		return -1, nil
	}
	if err != nil {
		return 0, err
	}
	return resp.Offset, nil
}

// Lag returns a consumer group's progress in all its queues, unordered. After an error the
// result lacks the queues whose lag is unknown.
func (a *Admin) Lag(ctx context.Context, group string) ([]QueueProgress, error) {
	g, err := a.connectionsInShare(ctx, group, 3)
	lags, lagErr := a.lag(ctx, group, g)
	return lags, cmp.Or(lagErr, err) // both name the same masters
}

// lag queries every master about a group. PocketMQ's brokers list the topics that count.
// RocketMQ's omit those without a commit, so the members' subscriptions are added.
func (a *Admin) lag(ctx context.Context, group string, g Group) ([]QueueProgress, error) {
	registered, err := a.BrokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	masters, err := mastersOf(registered, nil)
	if err != nil {
		return nil, err
	}
	var topics, needed []string
	if g.Model != protocol.Broadcasting {
		topics = append(topics, message.RetryTopic(group))
	}
	for _, sub := range g.subscriptions {
		topics = append(topics, sub.Topic)
	}
	known, scopeErr := onMasters(ctx, masters, func(ctx context.Context, m master) (*protocol.GetConsumeStatsResponse, error) {
		return inShare(ctx, 2, func(ctx context.Context) (*protocol.GetConsumeStatsResponse, error) {
			return callMaster(ctx, a, m, &protocol.GetConsumeStatsRequest{Group: group, WithScope: true})
		})
	})
	for _, result := range known {
		if result.value == nil {
			continue
		}
		if why := result.value.Unknown; why != "" && len(g.Members) == 0 {
			return nil, protocol.Tagged(why, protocol.ErrNotFound)
		}
		needed = append(needed, result.value.Brokers...)
		for _, q := range result.value.Queues {
			topics = append(topics, q.Topic)
		}
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	results, err := onMasters(ctx, masters, func(ctx context.Context, m master) ([]QueueProgress, error) { return a.lagAt(ctx, m, group, topics) })
	var lags []QueueProgress
	for _, result := range results {
		lags = append(lags, result.value...)
	}
	errs := []error{cmp.Or(err, scopeErr)} // both name the same masters
	for _, b := range registered {
		if r := replicasOf(b); r.masterErr != nil && len(r.addrs) > 0 && !slices.Contains(needed, b.BrokerName) {
			stats, err := callReplicas(ctx, a, r, &protocol.GetConsumeStatsRequest{Group: group})
			if err != nil || len(stats.Queues) > 0 {
				needed = append(needed, b.BrokerName)
			}
		}
	}
	slices.Sort(needed)
	for _, name := range slices.Compact(needed) {
		if !slices.ContainsFunc(masters, func(m master) bool { return m.name == name }) {
			errs = append(errs, errNoMaster(name))
		}
	}
	return lags, errors.Join(errs...)
}

// lagAt queries one master about topics.
func (a *Admin) lagAt(ctx context.Context, m master, group string, topics []string) ([]QueueProgress, error) {
	var lags []QueueProgress
	for _, topic := range topics {
		stats, err := callMaster(ctx, a, m, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
		if errors.Is(err, protocol.ErrNoRoute) {
			continue // not on this broker
		}
		if err != nil {
			return lags, err
		}
		if len(stats.Queues) == 0 {
			continue
		}
		bounds, err := callMaster(ctx, a, m, &protocol.GetTopicStatsRequest{Topic: topic})
		if errors.Is(err, protocol.ErrNoRoute) {
			continue // deleted meanwhile
		}
		if err != nil {
			return lags, err
		}
		for _, q := range stats.Queues {
			if q.QueueID >= len(bounds.Queues) || q.BrokerOffset == 0 && message.IsRetryTopic(topic) {
				continue
			}
			if q.ConsumerOffset, err = a.committedOffset(ctx, m, group, q); err != nil {
				return lags, err
			}
			if q.QueueID >= 0 { // else it is the sum of the lite topics
				q.Skipped += max(bounds.Queues[q.QueueID].MinOffset-q.Next(), 0) // RocketMQ does not count them
			}
			lags = append(lags, QueueProgress{q, message.Queue{Topic: q.Topic, BrokerName: m.name, QueueID: q.QueueID}})
		}
	}
	return lags, nil
}

// CloneOffsets copies the committed offsets of one consumer group to another, for one topic
// or for all (""). It returns ErrNotFound only if no master knows from.
func (a *Admin) CloneOffsets(ctx context.Context, from, to, topic string) (err error) {
	// Only some brokers may know the group, so ErrNotFound is a result here.
	clone := func(ctx context.Context, m master) (notFound, err error) {
		err = a.cloneAt(ctx, m, from, to, topic)
		if errors.Is(err, protocol.ErrNotFound) {
			return err, nil
		}
		return nil, err
	}
	var results []masterResult[error]
	if topic == "" {
		var masters []master
		var stopped []protocol.BrokerData
		masters, stopped, err = a.reach(ctx, nil)
		if err = cmp.Or(err, requireRunning(withStopped(nil, namesOf(configured(stopped), among(masters))))); err == nil {
			results, err = onMasters(ctx, masters, clone)
		}
	} else {
		results, err = changeTopicMasters(ctx, a, topic, clone)
	}
	if err != nil {
		return err
	}
	for _, result := range results {
		if err = result.value; err == nil {
			break
		}
	}
	return err
}

// hasSnapshots reports whether a master is a PocketMQ broker whose offsets may exceed one response.
func (a *Admin) hasSnapshots(ctx context.Context, m master) (bool, error) {
	empty, err := callMaster(ctx, a, m, &protocol.ReadSnapshotRequest{})
	if errors.Is(err, protocol.ErrNotMaster) { // it has used up the time
		return false, err
	}
	return err == nil && empty.Position > 0, nil
}

// cloneAt copies offsets on one broker. It names each topic for RocketMQ, which copies
// nothing for the topic "". Only PocketMQ reports a position.
func (a *Admin) cloneAt(ctx context.Context, m master, from, to, topic string) error {
	var topics []string
	if topic != "" {
		topics = []string{topic}
	} else if paged, err := a.hasSnapshots(ctx, m); err != nil {
		return err
	} else if !paged {
		all, err := callMaster(ctx, a, m, &protocol.GetAllConsumerOffsetRequest{})
		if err != nil {
			return err
		}
		for _, o := range all.Offsets { // sorted by topic
			if all.Position == 0 && o.Group == from && o.Topic != message.RetryTopic(from) {
				topics = append(topics, o.Topic)
			}
		}
	}
	if len(topics) == 0 {
		topics = []string{topic} // without offsets, the broker still checks both groups
	}
	for _, name := range slices.Compact(topics) {
		_, err := callMaster(ctx, a, m, &protocol.CloneGroupOffsetRequest{From: from, To: to, Topic: name})
		if deleted := topic == "" && errors.Is(err, protocol.ErrNoRoute); err != nil && !deleted {
			return err
		}
	}
	return nil
}
