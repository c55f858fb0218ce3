package broker

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Scheduled is a message that waits for a delay level or a timer.
type Scheduled struct {
	Due      time.Time
	position int64
	level    int // from 0; -1 for a timer
	offset   int64
}

// Position returns that of its record in the log.
func (s Scheduled) Position() int64 { return s.position }

// Scheduled lists the master's pending messages, in no particular order.
func (b *Broker) Scheduled(ctx context.Context) ([]Scheduled, error) {
	return b.scheduledAfter(ctx, 0, math.MaxInt)
}

// ScheduledRecord returns the record of s with the topic and queue that it will enter, or
// nil if its topic was deleted.
func (b *Broker) ScheduledRecord(s Scheduled) ([]byte, error) {
	v, err := b.log.Read(s.position)
	if err != nil || s.level < 0 {
		return v, err
	}
	r, err := delay.Restore(v)
	if delays := b.delays.current.Load(); err != nil || delays != nil && delays.Dropped(r.Topic, s.level, s.offset) {
		return nil, err
	}
	r.Position = v.Position()
	r.StoreTime = v.StoreTime()
	r.StoreHost = v.StoreHost()
	r.PreparedTransactionOffset = 0
	return message.AppendRecord(nil, &r)
}

// hasPending reports whether an open transaction or a scheduled message matches. When it returns
// false, those that have stopped pending meanwhile are in their queues.
func (b *Broker) hasPending(ctx context.Context, matches func(message.View) bool) (bool, error) {
	if found, err := b.transactions.HasOpen(ctx, matches); found || err != nil {
		return found, err
	}
	list, err := b.Scheduled(ctx)
	if err != nil {
		return false, err
	}
	for _, s := range list {
		if record, err := b.ScheduledRecord(s); err != nil || record != nil && matches(record) {
			return err == nil, b.storage.ReadError(err)
		}
	}
	return false, b.log.CatchUp(ctx)
}

// DeliveryQueue returns the queue that a scheduled record would enter now. Its topic may
// have fewer queues than when it was sent.
func (b *Broker) DeliveryQueue(v message.View) message.Queue {
	topic := string(v.Topic())
	id, _ := b.meta.DeliveryQueue(topic, v.QueueID()) // no group reads a deleted topic
	return message.Queue{Topic: topic, BrokerName: b.env.Name, QueueID: int(id)}
}

// A page of scheduled messages ends after reading this many records or bytes.
const (
	scheduledRecords = 1000
	scheduledBytes   = 1 << 20
)

// A cursor has the delay level, counted from 1, above cursorBits, and the level's next offset
// below. Level 0 stands for the timers, with the position of the last one listed. They come last,
// because a message may move from its level to them.
const cursorBits = 48

func (s Scheduled) cursor() int64 {
	if s.level < 0 {
		return s.position
	}
	return int64(s.level+1)<<cursorBits | (s.offset + 1)
}

// listScheduled returns a page of the messages that Scheduled lists.
func (b *Broker) listScheduled(ctx context.Context, _ *node.Session, q *protocol.ListScheduledRequest) (*protocol.ListScheduledResponse, error) {
	if q.After < 0 {
		return nil, protocol.Errorf(protocol.InvalidParameter, "list scheduled messages: after is %d; use 0 or the previous page's next", q.After)
	}
	list, err := b.scheduledAfter(ctx, q.After, scheduledRecords)
	if err != nil {
		return nil, err
	}
	resp, bytes := &protocol.ListScheduledResponse{}, 0
	for i, s := range list {
		record, err := b.ScheduledRecord(s)
		if err != nil {
			return nil, b.storage.ReadError(err)
		}
		if v := message.View(record); v != nil && (q.Topic == "" || q.Topic == string(v.Topic())) {
			resp.Messages = append(resp.Messages, protocol.ScheduledRecord{Topic: string(v.Topic()), Due: s.Due, Record: statemark.Release(v, b.origin)})
		}
		bytes += len(record)
		if bytes >= scheduledBytes || i == scheduledRecords-1 {
			resp.Next = s.cursor()
			break
		}
	}
	return resp, nil
}

// scheduledAfter returns up to limit pending messages after a cursor.
func (b *Broker) scheduledAfter(ctx context.Context, cursor int64, limit int) (list []Scheduled, err error) {
	first, at := int(cursor>>cursorBits)-1, cursor&(1<<cursorBits-1)
	inTimers := first < 0 && at > 0
	err = b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		if !inTimers {
			if err := delays.Exclusively(ctx, func() (err error) {
				list, err = b.scheduledInLevels(ctx, delays.Offsets(), first, at, limit)
				return err
			}); err != nil {
				return err
			}
			at = 0
		}
		return b.timers.Exclusively(ctx, func() error {
			for _, e := range b.timerState.After(at, limit-len(list)) {
				list = append(list, Scheduled{time.UnixMilli(e.Due), e.Position, -1, 0})
			}
			return nil
		})
	})
	return list, err
}

// scheduledInLevels returns up to limit pending messages, from an offset of level first on. pending holds each level's first.
func (b *Broker) scheduledInLevels(ctx context.Context, pending []int64, first int, at int64, limit int) (list []Scheduled, _ error) {
	if err := b.log.CatchUp(ctx); err != nil {
		return nil, err
	}
	st := b.storage.Store()
	for level, offset := range pending {
		if level == first {
			offset = max(offset, at)
		}
		for end := st.MaxOffset(message.ScheduleTopic, level); level >= first && offset < end && len(list) < limit; {
			units, err := st.Units(message.ScheduleTopic, level, offset, min(limit-len(list), 1024))
			if len(units) == 0 {
				return nil, cmp.Or(err, store.ErrNoRecord)
			}
			for _, u := range units {
				list = append(list, b.inLevel(level, u))
				offset++
			}
		}
	}
	return list, nil
}

// inLevel returns the message of a delay level's entry.
func (b *Broker) inLevel(level int, u store.Unit) Scheduled {
	return Scheduled{time.UnixMilli(u.TagsCode - b.shifts.Since(u.Position)), u.Position, level, u.Offset}
}
