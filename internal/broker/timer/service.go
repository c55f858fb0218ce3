package timer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// A round holds the lock for at most this many records and bytes.
	maxRound      = 256
	maxRoundBytes = 1 << 20

	// maxSleep limits the lateness after a clock step or a suspend.
	maxSleep = node.MaxWallSleep
)

// Service is the replication.MasterService that delivers timers. It also serves recalls.
type Service struct {
	log    *logstate.Log
	state  *State
	levels []time.Duration        // of the delay levels; not empty
	lock   slowlock.Mutex         // covers all timers; see logstate.Log
	thaw   atomic.Pointer[func()] // of the last Freeze; idempotent
}

// New registers the recall handler with mux.
func New(mux node.Mux, log *logstate.Log, state *State, levels []time.Duration) *Service {
	s := &Service{log: log, state: state, levels: levels, lock: slowlock.New()}
	node.Handle(mux, s.recall, access.Publish, node.MasterOnly)
	return s
}

// Start implements replication.MasterService.
func (s *Service) Start(tasks *node.Tasks) {
	if thaw := s.thaw.Swap(nil); thaw != nil { // a completed handover leaves the lock held
		(*thaw)()
	}
	if s.log.Storage.ReadOnly() || s.log.Err() != nil {
		return
	}
	s.state.beginLimit(time.Now())
	s.log.RestoreTopics(s.state.Topics())
	tasks.Go((&worker{Service: s}).run)
}

// Freeze implements replication.MasterService.
func (s *Service) Freeze(ctx context.Context) (thaw func(), err error) {
	if err := s.lock.LockContext(ctx); err != nil {
		return func() {}, err
	}
	thaw = sync.OnceFunc(s.lock.Unlock)
	s.thaw.Store(&thaw)
	return thaw, nil
}

// Stop implements replication.MasterService.
func (s *Service) Stop() { s.state.requeue() }

// RetryNow ends the backoff after a failed write.
func (s *Service) RetryNow() { node.Signal(s.state.wake) }

// Exclusively runs f with the lock held and the state up to date.
func (s *Service) Exclusively(ctx context.Context, f func() error) error {
	if err := s.lock.LockContext(ctx); err != nil {
		return err
	}
	defer s.lock.Unlock()
	if err := s.log.CatchUp(ctx); err != nil {
		return err
	}
	s.limitToLevels()
	return f()
}

// AwaitRound waits for the deliveries in progress. Unlike Exclusively, it also works while the state is incomplete.
func (s *Service) AwaitRound(ctx context.Context) error {
	if err := s.lock.LockContext(ctx); err != nil {
		return err
	}
	s.lock.Unlock()
	return nil
}

// worker is the delivery loop of one master role.
type worker struct {
	*Service
	retryAt time.Time // when to retry skipped timers; zero = none
	backoff logstate.Backoff
}

func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		sleep, err := w.round(ctx)
		if err == nil {
			w.backoff = logstate.Backoff{}
		} else {
			pause, isFirst := w.backoff.Failed()
			if isFirst && ctx.Err() == nil {
				w.log.Env.Log.Warn("timers are not delivered: retrying", "err", err, risk.Stalled())
			}
			sleep = pause
		}
		if sleep <= 0 {
			continue
		}
		select {
		case <-time.After(sleep):
		case <-w.state.wake:
		case <-ctx.Done():
		}
	}
}

// round delivers some timers, and returns the time until the next round.
func (w *worker) round(ctx context.Context) (sleep time.Duration, err error) {
	if !w.retryAt.IsZero() && !time.Now().Before(w.retryAt) {
		w.retryAt = time.Time{}
		w.state.requeue()
	}
	var next int64
	err = w.Exclusively(ctx, func() error {
		w.state.setDelivering(true)
		defer w.state.setDelivering(false)
		var records []message.Record
		records, next = w.takeDue()
		delivered, err := w.log.AppendPrefix(records)
		if delivered > 0 {
			w.backoff.Progressed()
			w.log.Stats.TimersFired.Add(time.Now(), int64(delivered), 0)
		}
		for i := range delivered {
			w.log.Stats.Topic(records[i].Topic).TimersFired.Add(1)
		}
		if err != nil {
			w.state.requeue()
		}
		return err
	})
	switch {
	case err != nil:
		return 0, err
	case next == 0:
		return maxSleep, nil
	}
	return min(time.Until(time.UnixMilli(next)), maxSleep), nil
}

// takeDue returns the deliveries of one round, and when more may be due; 0 = never.
// A timer that cannot be delivered stays pending and does not hold up the others.
func (w *worker) takeDue() (records []message.Record, next int64) {
	now, bytes := time.Now().UnixMilli(), 0
	taken := make(map[int64]bool) // a compaction by a topic deletion undoes take
	for len(taken) < maxRound && bytes < maxRoundBytes {
		position, due := w.state.take(now)
		if position == 0 {
			return records, due
		}
		if taken[position] {
			continue
		}
		taken[position] = true
		var rec message.Record
		v, err := w.log.Read(position)
		if err == nil {
			rec, err = w.delivery(v)
		}
		if err == nil {
			records, bytes = append(records, rec), bytes+len(v)
		} else if w.retryAt.IsZero() {
			w.retryAt = time.Now().Add(maxSleep)
			w.log.Env.Log.Warn("a due timer cannot be delivered and stays pending", "position", position, "err", err, risk.Stalled())
		}
	}
	return records, now
}

// delivery returns the record that closes a timer and enters its queue.
func (s *Service) delivery(v message.View) (message.Record, error) {
	rec, err := s.log.Delivery(v, 0)
	if err == nil && levelOf(v) > 0 {
		removeDueTime(&rec)
	}
	return rec, err
}
