package broker

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/fastforward"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/timer"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// delayService is the replication.MasterService that delivers delayed messages.
type delayService struct {
	env          node.Env
	levels       []time.Duration
	flushTimeout time.Duration
	log          delayLog
	state        *delay.State
	current      atomic.Pointer[delay.Service] // nil unless the broker is a writable master
}

func (d *delayService) Start(tasks *node.Tasks) {
	if d.log.Storage.ReadOnly() {
		return // the progress is kept until the log is salvaged
	}
	levels := make([]time.Duration, d.log.Levels())
	for i := range levels {
		levels[i] = message.LevelDelay(d.levels, i+1)
	}
	s := delay.NewService(levels, d.state, d.env.Log)
	d.current.Store(s)
	tasks.Go(s.Run)
}

func (d *delayService) Freeze(ctx context.Context) (thaw func(), err error) {
	if s := d.current.Load(); s != nil {
		return s.Freeze(ctx)
	}
	return func() {}, nil
}

func (d *delayService) Stop() { d.current.Store(nil) }

func (d *delayService) arrived(level int, offset, due int64) {
	if s := d.current.Load(); s != nil {
		s.Arrived(level, offset, due, time.Now())
	}
}

func (d *delayService) retryNow() {
	if s := d.current.Load(); s != nil {
		s.Hurry(time.Now())
	}
}

func (d *delayService) persist(ctx context.Context) error {
	if s := d.current.Load(); s != nil {
		return s.Persist(ctx)
	}
	return nil
}

// close saves the progress at shutdown, waiting no longer than a send would.
func (d *delayService) close() error {
	if at := d.log.Storage.Store().Positions(); d.log.Storage.Err() != nil || at.Dispatched < at.Written {
		return nil // the end of the log cannot be synced or confirmed now; the next start replays it
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(d.env.Tasks.Context()), d.flushTimeout)
	defer cancel()
	return d.persist(ctx)
}

// delayLog implements delay.Log.
type delayLog struct {
	*logstate.Log
	configuredLevels int // levels
	shifts           *fastforward.State
	timers           *timer.State
}

func (l delayLog) Levels() int {
	n := l.configuredLevels
	for q := range l.Storage.Store().Queues() {
		if q.Topic == message.ScheduleTopic {
			n = max(n, q.ID+1)
		}
	}
	return n
}

func (l delayLog) Position(level int, offset int64) (int64, error) {
	units, err := l.Storage.Store().Units(message.ScheduleTopic, level, offset, 1)
	if len(units) == 0 {
		return 0, cmp.Or(err, store.ErrNoRecord)
	}
	return units[0].Position, nil
}

func (l delayLog) Positions(level int, offset int64, limit int) ([]int64, error) {
	units, err := l.Storage.Store().Units(message.ScheduleTopic, level, offset, limit)
	positions := make([]int64, len(units))
	for i, u := range units {
		positions[i] = u.Position
	}
	return positions, err
}

func (delayLog) AsTimer(r *message.Record, position, due int64) { timer.Reopen(r, position, due) }

func (l delayLog) MayFollowTimer(due int64) bool { return l.timers.MayPrecede(due) }

func (l delayLog) Bounds(level int) (first, end int64) {
	st := l.Storage.Store()
	return st.MinOffset(message.ScheduleTopic, level), st.MaxOffset(message.ScheduleTopic, level)
}

func (l delayLog) Due(level int, offset int64, limit int) ([]int64, error) {
	units, err := l.Storage.Store().Units(message.ScheduleTopic, level, offset, limit)
	due := make([]int64, len(units))
	for i, u := range units {
		due[i] = u.TagsCode - l.shifts.Since(u.Position)
	}
	return due, err
}

func (l delayLog) Records(level int, offset int64, limit, maxBytes int) ([][]byte, int64, error) {
	got, err := l.Storage.Store().Get(store.GetRequest{Topic: message.ScheduleTopic, QueueID: level, Offset: offset, MaxMessages: limit, MaxBytes: maxBytes})
	if errors.Is(err, store.ErrDamaged) {
		return l.aroundCorruption(level, offset, err)
	}
	return got.Records, got.Next, err
}

// aroundCorruption is Records for a corrupt first record. It takes a replica's copy, and
// skips the record only if there can be none.
func (l delayLog) aroundCorruption(level int, offset int64, cause error) ([][]byte, int64, error) {
	position, err := l.Position(level, offset)
	if err != nil {
		return nil, 0, cause
	}
	switch v, err := l.Read(position); {
	case err == nil && v.QueueOffset() == offset && string(v.Topic()) == message.ScheduleTopic && int(v.QueueID()) == level:
		return [][]byte{v}, offset + 1, nil
	case l.Replica.IsLost(position, err):
		l.Env.Log.Error("a corrupt delayed message is skipped", "level", level+1, "offset", offset, "err", err, risk.Lost())
		return nil, offset + 1, nil
	}
	return nil, 0, cause
}

func (l delayLog) Queue(topic string, id int32) (int32, bool) { return l.Meta.DeliveryQueue(topic, id) }

func (l delayLog) Sync(ctx context.Context) error { return l.Replica.Sync(ctx) }
