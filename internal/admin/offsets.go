package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// QueueProgress is a consumer group's position in one queue.
type QueueProgress struct {
	Queue              message.Queue
	Min, Max           int64
	Committed          int64     // -1 = none
	InFlight, Finished int64     // as in protocol.ConsumeStats
	LastConsumed       time.Time // store time of the message before Committed, if known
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
	stats, err := client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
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
	if q.ConsumerOffset != 0 {
		return q.ConsumerOffset, nil
	}
	resp, err := client.Call(ctx, a.client, m.addr, &protocol.QueryConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, CommittedOnly: true})
	if client.ErrorCode(err) == protocol.QueryNotFound {
		return -1, nil
	}
	if err != nil {
		return 0, err
	}
	return resp.Offset, nil
}

// Lag returns a consumer group's progress in all its queues, unordered.
func (a *Admin) Lag(ctx context.Context, group string) ([]QueueProgress, error) {
	g, err := a.connectionsInShare(ctx, group, 3)
	lags, lagErr := a.lag(ctx, group, g.subscriptions)
	return lags, cmp.Or(lagErr, err) // both name the same masters
}

// lag queries every master about a group that has these subscriptions.
func (a *Admin) lag(ctx context.Context, group string, subs []protocol.Subscription) ([]QueueProgress, error) {
	topics := []string{message.RetryTopic(group)}
	for _, sub := range subs {
		topics = append(topics, sub.Topic)
	}
	known, err := onAllMasters(ctx, a, func(ctx context.Context, m master) (*protocol.GetConsumeStatsResponse, error) {
		return inShare(ctx, 2, func(ctx context.Context) (*protocol.GetConsumeStatsResponse, error) {
			return client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group})
		})
	})
	if err != nil && len(known) == 0 {
		return nil, err // no master is known
	}
	for _, result := range known { // a master that failed fails again
		if result.value != nil {
			for _, q := range result.value.Queues {
				topics = append(topics, q.Topic)
			}
		}
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	results, err := onAllMasters(ctx, a, func(ctx context.Context, m master) ([]QueueProgress, error) { return a.lagAt(ctx, m, group, topics) })
	var lags []QueueProgress
	for _, result := range results {
		lags = append(lags, result.value...)
	}
	return lags, err
}

// lagAt queries one master about topics.
func (a *Admin) lagAt(ctx context.Context, m master, group string, topics []string) ([]QueueProgress, error) {
	var lags []QueueProgress
	for _, topic := range topics {
		stats, err := client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
		if errors.Is(err, protocol.ErrNoRoute) {
			continue // not on this broker
		}
		if err != nil {
			return lags, err
		}
		if len(stats.Queues) == 0 {
			continue
		}
		bounds, err := client.Call(ctx, a.client, m.addr, &protocol.GetTopicStatsRequest{Topic: topic})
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
			at, err := a.committedOffset(ctx, m, group, q)
			if err != nil {
				return lags, err
			}
			lags = append(lags, QueueProgress{
				Queue: message.Queue{Topic: q.Topic, BrokerName: m.name, QueueID: q.QueueID}, Min: bounds.Queues[q.QueueID].MinOffset, Max: q.BrokerOffset,
				Committed: at, InFlight: q.InFlight, Finished: q.Finished, LastConsumed: q.LastTime,
			})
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
		if masters, err = a.mastersToChange(ctx, nil); err == nil {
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

// cloneAt copies offsets on one broker. It names each topic, because RocketMQ copies
// nothing for the topic "".
func (a *Admin) cloneAt(ctx context.Context, m master, from, to, topic string) error {
	var topics []string
	if topic == "" {
		all, err := callMaster(ctx, a, m, &protocol.GetAllConsumerOffsetRequest{})
		if err != nil {
			return err
		}
		for _, o := range all.Offsets { // sorted by topic
			if o.Group == from && o.Topic != message.RetryTopic(from) {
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
