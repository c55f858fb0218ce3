package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// Offsets returns a group's committed offsets in a topic. Queues without a commit are
// omitted, so an unknown group has none. If some masters fail, the results of the
// others are returned with an error that names the failed ones.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: examineConsumeStats.
func (a *Admin) Offsets(ctx context.Context, group, topic string) (map[MessageQueue]int64, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	return resultWithin(ctx, a, fmt.Sprintf("offsets of group %s in topic %s", group, topic), func(ctx context.Context) (map[MessageQueue]int64, error) {
		return a.impl.Offsets(ctx, group, topic)
	})
}

// Lag returns a group's progress in every queue that counts for it, sorted, with %RETRY%
// queues last. docs/monitoring.md defines lag. An unknown group has no queues.
// Java: examineConsumeStats.
//
// After an error the total lag is unknown, and the result has the queues whose lag is known.
// Errors: ErrUnreachable or the master's error, naming each broker group that is missing;
// ErrNotFound for a broadcasting group without a connected member, or with one that has not
// pulled; ErrIllegalName.
func (a *Admin) Lag(ctx context.Context, group string) ([]QueueLag, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	queues, err := resultWithin(ctx, a, "lag of group "+group, func(ctx context.Context) ([]admin.QueueProgress, error) {
		return a.impl.Lag(ctx, group)
	})
	if err == nil && len(queues) == 0 {
		err = a.requireGroup(ctx, group)
	}
	return queueLags(queues), err
}

// queueLags converts and sorts a group's progress.
func queueLags(queues []admin.QueueProgress) (lags []QueueLag) {
	for _, q := range queues {
		lags = append(lags, queueLag(q.Queue, q.ConsumeStats))
	}
	slices.SortFunc(lags, compareLags)
	return lags
}

// SetOffset moves a group to an offset in one queue. The queue's consumer continues
// there immediately and ignores the results of messages in flight. Without members, the
// next one starts there. The queue may be that of a lite topic, as in a Job.
// To skip one job and no earlier ones, use CancelJob.
//
// In a broadcasting group it moves every connected member, but none that joins later.
// RocketMQ 5 moves the one that pulls next.
//
// RocketMQ 4, and 5 with useServerSideResetOffset=false, can do this only for a group
// without members. Otherwise the error is ErrNotSupported.
//
// A full durable broker treats finished messages as deleted if retries or dead letters
// may have taken their room.
//
// If a broker cannot save the offsets, the call returns an error. The change is then in
// effect, but a crash would undo it.
//
// Errors: ErrOffsetOutOfRange; ErrNotFound for a group unknown to the broker (create it
// first); ErrNoRoute for a topic unknown to it; ErrInvalidConfig for an unknown
// broker or a missing queue; ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: resetOffsetByQueueId.
func (a *Admin) SetOffset(ctx context.Context, group string, q MessageQueue, offset int64) error {
	if err := cmp.Or(a.checkGroup(group), checkQueueTopic(q.Topic)); err != nil {
		return err
	}
	if q.QueueID < 0 {
		return fmt.Errorf("%w: queue id %d of %v is negative", ErrInvalidConfig, q.QueueID, q)
	}
	what := fmt.Sprintf("offset %d of group %s in %v", offset, group, q)
	if offset < 0 { // a broker reads -1 as a reset by time
		return fmt.Errorf("%w: %s is negative", ErrOffsetOutOfRange, what)
	}
	return a.withTimeout(ctx, what, func(ctx context.Context) error { return a.impl.SetOffset(ctx, group, q, offset) })
}

// checkQueueTopic accepts the name of a topic, or of a lite topic's queue.
func checkQueueTopic(topic string) error {
	if parent, name, isLite := lite.Topic(topic).Split(); isLite && lite.CheckName(name) == nil {
		return message.ValidateTopic(parent)
	}
	return message.ValidateTopic(topic)
}

// ResetOffsets is SetOffset for all queues of a topic. It moves the group to the first
// message stored at or after to, or else to the end, and returns the new offsets. The
// zero time means the beginning. If some masters fail, the results of the others are
// returned with an error that names the failed ones. Call it again in that case.
// Errors: see SetOffset. Java: resetOffsetByTimestamp.
func (a *Admin) ResetOffsets(ctx context.Context, group, topic string, to time.Time) (map[MessageQueue]int64, error) {
	return a.MoveOffsets(ctx, group, topic, OffsetMove{To: FromTime(to)})
}

// SkipBacklog moves a group to the end of all queues of a topic, at once; see
// ResetOffsets. Java: mqadmin skipAccumulatedMessage.
func (a *Admin) SkipBacklog(ctx context.Context, group, topic string) error {
	_, err := a.MoveOffsets(ctx, group, topic, OffsetMove{To: FromEnd})
	return err
}

// OffsetMove is the target of MoveOffsets. Set either To, or Broker with its fields.
type OffsetMove struct {
	To      ConsumeFrom // in all queues: FromFirstOffset, FromEnd or FromTime
	Broker  string      // the broker group of a single queue
	QueueID int
	Offset  int64
	DryRun  bool // return the new offsets without moving the group
}

// MoveOffsets is the general form of ResetOffsets, SkipBacklog and SetOffset, and returns the new
// offsets. Errors: see SetOffset, except that a missing queue is ErrNotFound.
func (a *Admin) MoveOffsets(ctx context.Context, group, topic string, move OffsetMove) (map[MessageQueue]int64, error) {
	if err := a.requireGroup(ctx, group); err != nil {
		return nil, err
	}
	q, to := MessageQueue{Topic: topic, BrokerName: move.Broker, QueueID: move.QueueID}, move.To.at
	return resultWithin(ctx, a, fmt.Sprintf("reset of group %s in topic %s", group, topic), func(ctx context.Context) (map[MessageQueue]int64, error) {
		switch single := move.Broker != ""; {
		case single != (move.To == FromLastOffset) || !single && (move.QueueID != 0 || move.Offset != 0):
			return nil, fmt.Errorf("%w: OffsetMove needs either To (FromFirstOffset, FromEnd or FromTime) or Broker", ErrInvalidConfig)
		case single:
			err := a.impl.CheckOffset(ctx, q, move.Offset, true)
			if err == nil && move.DryRun {
				err = a.impl.PreviewOffset(ctx, group, q)
			} else if err == nil {
				err = a.impl.SetOffset(ctx, group, q, move.Offset)
			}
			if err != nil {
				return nil, err
			}
			return map[MessageQueue]int64{q: move.Offset}, nil
		case !move.To.end && to.Before(time.UnixMilli(0)):
			to = time.UnixMilli(0) // the zero time would mean the end
		}
		if move.DryRun {
			at, _, err := a.OffsetsAt(ctx, topic, move.To)
			if len(at) > 0 {
				err = cmp.Or(err, a.impl.PreviewLite(ctx, group, topic, to, at))
			}
			return at, err
		}
		return a.impl.ResetOffsets(ctx, group, topic, to)
	})
}

// OffsetsAt returns the offset that FromFirstOffset, FromEnd or FromTime selects in each readable
// queue of a topic, and each queue's end. AdminConfig.Timeout limits each request. Partial results
// and errors are as for TopicStats; FromLastOffset is ErrInvalidConfig.
func (a *Admin) OffsetsAt(ctx context.Context, topic string, from ConsumeFrom) (at, end map[MessageQueue]int64, err error) {
	at, err = callWithin(ctx, a, perRequest, "offsets of topic "+topic, func(ctx context.Context) (at map[MessageQueue]int64, err error) {
		if from == FromLastOffset {
			return nil, fmt.Errorf("%w: OffsetsAt needs FromFirstOffset, FromEnd or FromTime", ErrInvalidConfig)
		}
		if at, end, err = a.impl.OffsetsAt(ctx, topic, from.at); from.end {
			at = maps.Clone(end)
		}
		return at, err
	})
	return at, end, err
}

// CloneOffsets copies the committed offsets of group from to group to on every broker,
// for one topic or for all (""). Connected members of to move immediately. Pending
// retries are not copied, and queues in which from has no commit are unchanged. The group
// also gets the subscriptions of from.
//
// If a broker cannot save the offsets, the call returns an error. The change is then in
// effect, but a crash would undo it.
//
// Errors: ErrNotFound if from is unknown; ErrNoRoute for an unknown topic;
// ErrIllegalName, ErrUnreachable, ErrTimeout. A partial copy is not rolled back: call
// CloneOffsets again. Java: cloneGroupOffset.
func (a *Admin) CloneOffsets(ctx context.Context, from, to, topic string) error {
	if err := cmp.Or(a.checkGroup(from), a.checkGroup(to)); err != nil {
		return err
	}
	return a.withTimeout(ctx, fmt.Sprintf("copy offsets of group %s to group %s", from, to), func(ctx context.Context) error {
		return a.impl.CloneOffsets(ctx, from, to, topic)
	})
}
