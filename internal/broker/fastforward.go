package broker

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/fastforward"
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
		if len(b.lite.Expirations()) > 0 { // every step expires lite topics, but none has to stop for that
			list = append(list, source{next: time.Now().Add(math.MaxInt64)})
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

// LogStart returns the first position of the log.
func (b *Broker) LogStart() int64 { return b.storage.Store().Positions().Min }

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
				record := fastforward.Record(b.env.Name, d)
				record.BornHost = b.addr
				if err := b.log.AppendFor(store.ForCleaning, 0, record); err != nil {
					return err
				}
				return b.log.CatchUp(ctx)
			})
		}); err != nil {
			return err
		}
		return errors.Join(b.transactions.Advance(ctx, d), b.lite.Expire(ctx))
	})
}
