package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// SetOffset moves a consumer group to an offset in one queue.
func (a *Admin) SetOffset(ctx context.Context, group string, q message.Queue, offset int64) error {
	masters, err := a.mastersToChange(ctx, []string{q.BrokerName})
	if err != nil {
		return err
	}
	m := masters[0]
	if clientSide, err := a.resetsClientSide(ctx, m); err != nil {
		return err
	} else if clientSide {
		return a.setOffsetClientSide(ctx, m, group, q, offset)
	}
	resp, err := callMaster(ctx, a, m, &protocol.ResetOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, Offset: &offset})
	switch code := client.ErrorCode(err); {
	case err == nil && !maps.Equal(resp.Offsets, map[int]int64{q.QueueID: offset}):
		return fmt.Errorf("%s does not reset single queues, and moved the group to %v instead: %w", m.name, resp.Offsets, protocol.ErrNotSupported)
	case code == protocol.InvalidParameter:
		return protocol.Tagged(err.Error(), protocol.ErrInvalidConfig, err)
	case code == protocol.SystemError && (strings.Contains(err.Error(), remark.OutsideQueue) || a.outOfRange(ctx, m, q, offset)):
		return protocol.Tagged(err.Error(), protocol.ErrOffsetOutOfRange, err)
	}
	return err
}

// outOfRange reports whether offset is known to be outside q.
func (a *Admin) outOfRange(ctx context.Context, m master, q message.Queue, offset int64) bool {
	low, err := callMaster(ctx, a, m, &protocol.GetMinOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	if err != nil {
		return false
	}
	high, err := callMaster(ctx, a, m, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	return err == nil && (offset < low.Offset || offset > high.Offset)
}

// ResetOffsets moves a consumer group to a time in all queues of a topic, and returns the new
// offsets. The zero time means the end.
func (a *Admin) ResetOffsets(ctx context.Context, group, topic string, to time.Time) (map[message.Queue]int64, error) {
	results, err := changeTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (map[int]int64, error) {
		q := &protocol.ResetOffsetRequest{Group: group, Topic: topic, QueueID: -1, Time: to}
		if clientSide, err := a.resetsClientSide(ctx, m); err != nil {
			return nil, err
		} else if clientSide {
			return a.resetClientSide(ctx, m, q)
		}
		resp, err := callMaster(ctx, a, m, q)
		if err != nil {
			return nil, err
		}
		return resp.Offsets, nil
	})
	return byQueue(topic, results), err
}

// resetsClientSide reports whether a broker only relays a reset to the group's members,
// as RocketMQ 4 does. Such a broker ignores the queue and the offset, and would move all
// queues to their end. Java: Broker2Client.resetOffset.
func (a *Admin) resetsClientSide(ctx context.Context, m master) (bool, error) {
	resp, err := callMaster(ctx, a, m, &protocol.GetBrokerConfigRequest{})
	switch {
	case errors.Is(err, protocol.ErrNotSupported): // an earlier PocketMQ, or a transport without Handle
		return false, nil
	case err != nil:
		return false, err
	}
	return resp.Settings[protocol.SettingServerSideReset] != "true", nil
}

// setOffsetClientSide commits the offset for a group without members. A member would
// overwrite it.
func (a *Admin) setOffsetClientSide(ctx context.Context, m master, group string, q message.Queue, offset int64) error {
	data, err := a.queuesAt(ctx, m, q.Topic)
	switch {
	case err != nil:
		return err
	case q.QueueID >= data.ReadQueues:
		return invalid("there is no queue %v; the topic has %d on that broker", q, data.ReadQueues)
	case a.outOfRange(ctx, m, q, offset):
		return protocol.ErrOffsetOutOfRange
	}
	_, err = callMaster(ctx, a, m, &protocol.GetConsumerConnectionRequest{Group: group})
	switch {
	case err == nil:
		return fmt.Errorf("%w: %s cannot move one queue of a running group without %s=true (RocketMQ 5); stop the consumers, or use ResetOffsets",
			protocol.ErrNotSupported, m.name, protocol.SettingServerSideReset)
	case client.ErrorCode(err) != protocol.ConsumerNotOnline:
		return err
	}
	_, err = callMaster(ctx, a, m, &protocol.UpdateConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset})
	return err
}

// resetClientSide commits the new offsets, then has the broker notify any members. The
// commits go first, because the broker refuses a group that lacks one in any queue.
func (a *Admin) resetClientSide(ctx context.Context, m master, q *protocol.ResetOffsetRequest) (map[int]int64, error) {
	data, err := a.queuesAt(ctx, m, q.Topic)
	if err != nil {
		return nil, err
	}
	offsets := make(map[int]int64)
	for id := range max(data.ReadQueues, data.WriteQueues) {
		if offsets[id], err = a.resetTarget(ctx, m, q, id); err != nil {
			return nil, err
		}
		commit := &protocol.UpdateConsumerOffsetRequest{Group: q.Group, Topic: q.Topic, QueueID: id, Offset: offsets[id]}
		if _, err := callMaster(ctx, a, m, commit); err != nil {
			return nil, err
		}
	}
	switch relayed, err := callMaster(ctx, a, m, q); { // the broker searches again, less exactly
	case err == nil:
		maps.Copy(offsets, relayed.Offsets)
	case client.ErrorCode(err) != protocol.ConsumerNotOnline:
		return nil, err
	}
	return offsets, nil
}

// resetTarget returns the offset that a reset by time selects in one queue.
func (a *Admin) resetTarget(ctx context.Context, m master, q *protocol.ResetOffsetRequest, id int) (int64, error) {
	if q.Time.IsZero() {
		end, err := callMaster(ctx, a, m, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: id})
		if err != nil {
			return 0, err
		}
		return end.Offset, nil
	}
	found, err := callMaster(ctx, a, m, &protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: id, Time: q.Time})
	if err != nil {
		return 0, err
	}
	return found.Offset, nil
}

// queuesAt returns a topic's queues on one broker group.
func (a *Admin) queuesAt(ctx context.Context, m master, topic string) (protocol.QueueData, error) {
	route, err := a.Route(ctx, topic)
	if err != nil {
		return protocol.QueueData{}, err
	}
	for _, data := range route.Queues {
		if data.BrokerName == m.name {
			return data, nil
		}
	}
	return protocol.QueueData{}, fmt.Errorf("topic %q is not on %s: %w", topic, m.name, protocol.ErrNoRoute)
}
