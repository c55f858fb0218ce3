package broker

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/shift"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// shifted applies a fast-forward to the due times that are kept in memory.
func (b *Broker) shifted(d time.Duration) {
	b.timerState.Advance(d)
	b.popState.Advance(d)
	if s := b.delays.current.Load(); s != nil {
		s.Recheck(time.Now())
	}
}

// whileMaster runs f with the delay service of the current role, and a context that ends
// with the broker.
func (b *Broker) whileMaster(ctx context.Context, f func(context.Context, *delay.Service) error) error {
	delays := b.delays.current.Load()
	if delays == nil || b.gate.Paused() {
		why := b.NotWritable(b.replica.Role().Master, b.storage.Err())
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s is not a running master: %s", b.env.Node(), why)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.env.Tasks.Context(), cancel)()
	return f(ctx, delays)
}

// source is a sequence of things that become due in order: a delay level, the timers, the
// transaction checks or the invisible times.
type source struct {
	next time.Time
	// lastDue is as in logstate.Table. It is nil if a client may react to every due time.
	lastDue func(limit int64, stop func(topic string) bool) int64
}

// sources returns those that have something pending, by their next due time.
func (b *Broker) sources(ctx context.Context) (list []source, err error) {
	err = b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		if err := b.log.CatchUp(ctx); err != nil {
			return err
		}
		levels, levelErr := delays.NextDue(ctx)
		timer, timerErr := b.timers.NextDue(ctx) // also waits until the levels' deliveries are readable
		list = []source{{timer, b.timerState.LastDue}, {next: b.transactions.NextDue()}, {next: b.popState.NextDue(time.Now())}}
		for level, next := range levels {
			list = append(list, source{next, func(limit int64, stop func(string) bool) int64 { return delays.LastDue(level, limit, stop) }})
		}
		return errors.Join(levelErr, timerErr)
	})
	list = slices.DeleteFunc(list, func(s source) bool { return s.next.IsZero() })
	slices.SortFunc(list, func(a, b source) int { return a.next.Compare(b.next) })
	return list, err
}

// NextDue returns when the master next delivers a scheduled message, checks a transaction
// or ends an invisible time; the zero time if never. A time in the past means that
// deliveries are still running.
func (b *Broker) NextDue(ctx context.Context) (next time.Time, err error) {
	list, err := b.sources(ctx)
	if len(list) > 0 {
		next = list[0].next
	}
	return next, err
}

// NextStop is NextDue, but skips the messages of topics that isRead does not accept, as far
// as one FastForward delivers them in order.
func (b *Broker) NextStop(ctx context.Context, isRead func(topic string) bool) (time.Time, error) {
	list, err := b.sources(ctx)
	if len(list) == 0 {
		return time.Time{}, err
	}
	first, limit := list[0], int64(math.MaxInt64)
	if first.lastDue == nil {
		return first.next, err
	}
	if len(list) > 1 { // sources deliver independently of each other
		limit = list[1].next.UnixMilli() - 1
	}
	return time.UnixMilli(max(first.lastDue(limit, isRead), first.next.UnixMilli())), err
}

// FastForward makes everything that is pending at the master due d earlier.
func (b *Broker) FastForward(ctx context.Context, d time.Duration) error {
	return b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		// The locks keep the services from acting on due times read before the record.
		if err := delays.Exclusively(ctx, func() error {
			return b.timers.Exclusively(ctx, func() error {
				record := shift.Record(b.env.Name, d)
				record.BornHost = b.addr
				if err := b.log.Append(record); err != nil {
					return err
				}
				return b.log.CatchUp(ctx)
			})
		}); err != nil {
			return err
		}
		return b.transactions.Advance(ctx, d)
	})
}

// Scheduled is a message that waits for a delay level or a timer.
type Scheduled struct {
	Due      time.Time
	position int64
	level    int // from 0; -1 for a timer
	offset   int64
}

// Scheduled lists the master's pending messages, in no particular order.
func (b *Broker) Scheduled(ctx context.Context) (list []Scheduled, err error) {
	err = b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		if err := delays.Exclusively(ctx, func() error {
			if err := b.log.CatchUp(ctx); err != nil {
				return err
			}
			for level, offset := range delays.Offsets() {
				for end := b.storage.Store().MaxOffset(message.ScheduleTopic, level); offset < end; {
					units, err := b.storage.Store().Units(message.ScheduleTopic, level, offset, 1024)
					if len(units) == 0 {
						return cmp.Or(err, store.ErrNoRecord)
					}
					for _, u := range units {
						list = append(list, Scheduled{time.UnixMilli(u.TagsCode - b.shifts.Since(u.Position)), u.Position, level, offset})
						offset++
					}
				}
			}
			return nil
		}); err != nil {
			return err
		}
		return b.timers.Exclusively(ctx, func() error {
			for _, e := range b.timerState.Pending() {
				list = append(list, Scheduled{time.UnixMilli(e.Due), e.Position, -1, 0})
			}
			return nil
		})
	})
	return list, err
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
	r.Position, r.StoreTime, r.StoreHost, r.PreparedTransactionOffset = v.Position(), v.StoreTime(), v.StoreHost(), 0
	return message.AppendRecord(nil, &r)
}
