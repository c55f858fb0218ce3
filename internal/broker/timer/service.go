package timer

import (
	"cmp"
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/slowlock"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// A round holds the lock for at most this many records and bytes.
	maxRound      = 256
	maxRoundBytes = 1 << 20
	// smallRoundBytes replaces maxRoundBytes after a failure, whose cause may be a full disk.
	smallRoundBytes = 32 << 10

	firstBackoff = 100 * time.Millisecond
	// maxSleep is the longest backoff. It also limits the lateness after a clock step or a suspend.
	maxSleep = node.MaxWallSleep
)

// Service is the replication.MasterService that delivers timers. It also serves recalls.
type Service struct {
	log   *logstate.Log
	state *State
	lock  slowlock.Mutex         // covers all timers; see logstate.Log
	thaw  atomic.Pointer[func()] // of the last Freeze; idempotent
}

// New registers the recall handler with mux.
func New(mux node.Mux, log *logstate.Log, state *State) *Service {
	s := &Service{log: log, state: state, lock: slowlock.New()}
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
	return f()
}

// worker is the delivery loop of one master role.
type worker struct {
	*Service
	retryAt  time.Time // when to retry skipped timers; zero = none
	failing  bool      // the last round has failed
	moveUpTo int64     // timers up to this position are being moved; 0 = none
}

func (w *worker) run(ctx context.Context) {
	var backoff time.Duration
	for ctx.Err() == nil {
		sleep, err := w.round(ctx)
		if w.failing = err != nil; !w.failing {
			backoff = 0
		} else {
			if backoff == 0 && ctx.Err() == nil {
				w.log.Env.Log.Warn("timers are not delivered: retrying", "err", err)
			}
			w.state.requeue()
			backoff = min(max(2*backoff, firstBackoff), maxSleep)
			sleep = backoff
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

// round delivers and moves some timers, and returns the time until the next round.
func (w *worker) round(ctx context.Context) (sleep time.Duration, err error) {
	if !w.retryAt.IsZero() && !time.Now().Before(w.retryAt) {
		w.retryAt = time.Time{}
		w.state.requeue()
	}
	var next int64
	err = w.Exclusively(ctx, func() error {
		var records []message.Record
		records, next = w.takeDue()
		if err := w.log.Append(records...); err != nil || len(records) == 0 {
			return err
		}
		w.log.Stats.TimersFired.Add(time.Now(), int64(len(records)), 0)
		for i := range records {
			w.log.Stats.Topic(records[i].Topic).TimersFired.Add(1)
		}
		return nil
	})
	if last := w.state.releaseUpTo.Swap(0); last > w.moveUpTo && w.worthMoving(last) {
		w.moveUpTo = last
	}
	switch {
	case w.moveUpTo > 0: // also after an error: it may free the space for the deliveries
		return 0, cmp.Or(err, w.Exclusively(ctx, w.move))
	case err != nil:
		return 0, err
	case next == 0:
		return maxSleep, nil
	}
	return min(time.Until(time.UnixMilli(next)), maxSleep), nil
}

func (w *worker) roundBytes() int {
	if w.failing {
		return smallRoundBytes
	}
	return maxRoundBytes
}

// takeDue returns the deliveries of one round, and when more may be due; 0 = never.
// A timer that cannot be delivered stays pending and does not hold up the others.
func (w *worker) takeDue() (records []message.Record, next int64) {
	now, bytes := time.Now().UnixMilli(), 0
	taken := make(map[int64]bool) // a compaction by a topic deletion undoes take
	var oldest []logstate.Entry
	if w.failing && store.IsDiskFull(w.log.Storage.Store().Err()) { // then only the timers that block retention can be delivered
		oldest = w.state.After(0, maxRound)
	}
	for len(taken) < maxRound && bytes < w.roundBytes() {
		var position, due int64
		if len(oldest) > 0 && oldest[0].Due <= now && w.log.Storage.IsNearStart(oldest[0].Position) {
			position, oldest = oldest[0].Position, oldest[1:]
		} else {
			position, due = w.state.take(now)
		}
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
			rec, err = w.log.Delivery(v, 0)
		}
		if err == nil {
			records, bytes = append(records, rec), bytes+len(v)
		} else if w.retryAt.IsZero() {
			w.retryAt = time.Now().Add(maxSleep)
			w.log.Env.Log.Warn("a due timer cannot be delivered and stays pending", "position", position, "err", err)
		}
	}
	return records, now
}

// worthMoving estimates whether timers take less than half of the log up to a position.
func (w *worker) worthMoving(last int64) bool {
	n, positions := w.state.sample(last, 32)
	var bytes int64
	for _, position := range positions {
		v, _ := w.log.Read(position) // move reports an error
		bytes += int64(len(v))
	}
	return n > 0 && 2*int64(n)*(bytes/int64(len(positions))) < w.log.Storage.Store().BytesBetween(0, last)
}

// move appends the oldest timers again, so that their files can be deleted.
func (w *worker) move() error {
	var records []message.Record
	bytes := 0
	for _, e := range w.state.After(0, maxRound) {
		if e.Position > w.moveUpTo || bytes >= w.roundBytes() {
			break
		}
		v, err := w.log.Read(e.Position)
		if w.log.Replica.IsLost(e.Position, err) {
			return w.log.GiveUp(statemark.Timer, e.Position, err) // the next round moves the others
		} else if err != nil {
			w.log.Env.Log.Warn("an unreadable timer keeps the log from being deleted", "position", e.Position, "err", err)
			break
		}
		if _, ok := w.log.Meta.Topics.Get(string(v.Topic())); !ok {
			break // a copy after the topic's deletion would reopen the timer
		}
		rec := statemark.Timer.Copy(v, message.FlagTransactionPrepared)
		rec.QueueOffset = cmp.Or(v.QueueOffset(), e.Position)                                                              // see origins
		if stored, _ := message.Property(rec.Properties, message.PropTimerOutMs); stored != strconv.FormatInt(e.Due, 10) { // fast-forwarded
			others := message.AppendWithout(nil, rec.Properties, message.PropTimerOutMs)
			rec.Properties = string(message.AppendProperty(others, message.PropTimerOutMs, strconv.FormatInt(e.Due, 10)))
		}
		records, bytes = append(records, rec), bytes+len(v)
	}
	if len(records) == 0 {
		w.moveUpTo = 0
	}
	return w.log.Append(records...)
}
