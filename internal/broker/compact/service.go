package compact

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Config holds the settings and the broker parts that compaction uses.
type Config struct {
	Interval           time.Duration
	TombstoneRetention time.Duration

	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Holds   func(forAge bool) bool // no message may be removed yet
}

// Service is the replication.MasterService that compacts.
type Service struct {
	Config
	env      node.Env
	due      chan store.Deletion // one slot: the store repeats it
	carry    chan struct{}       // likewise
	step     atomic.Int64        // the position up to which the running Carry needs a compaction; 0 = none
	copied   atomic.Int64        // bytes that the running Carry has appended
	requests chan request
	writing  slowlock.Mutex                  // held during an append, and by Freeze
	thaw     atomic.Pointer[func()]          // of the last Freeze; idempotent
	role     atomic.Pointer[<-chan struct{}] // closed when the last worker's role ends
}

// request is a compaction of one topic, queued for the worker.
type request struct {
	topic string
	done  chan error // one slot: the caller may have left
}

// New registers the handler with mux.
func New(env node.Env, mux node.Mux, cfg Config) *Service {
	s := &Service{Config: cfg, env: env, due: make(chan store.Deletion, 1),
		carry: make(chan struct{}, 1), requests: make(chan request), writing: slowlock.New()}
	node.Handle(mux, s.compactTopic, access.Admin) // not MasterOnly, or a handover would wait for the compaction
	return s
}

// Start implements replication.MasterService.
func (s *Service) Start(tasks *node.Tasks) {
	if thaw := s.thaw.Swap(nil); thaw != nil { // a completed handover leaves the turn held
		(*thaw)()
	}
	done := tasks.Context().Done()
	s.role.Store(&done)
	st := s.Storage.Store()
	tasks.Go((&worker{Service: s, mark: st.Positions().Dispatched, overdue: len(st.CompactedQueues()) > 0}).run)
}

// Freeze implements replication.MasterService.
func (s *Service) Freeze(ctx context.Context) (thaw func(), err error) {
	if err := s.writing.LockContext(ctx); err != nil {
		return func() {}, err
	}
	thaw = sync.OnceFunc(s.writing.Unlock)
	s.thaw.Store(&thaw)
	return thaw, nil
}

// Stop implements replication.MasterService.
func (s *Service) Stop() {}

// Unfrozen runs f, which appends for a step of the store's cleaner. A handover waits for it.
func (s *Service) Unfrozen(ctx context.Context, f func() error) error {
	if err := s.writing.LockContext(ctx); err != nil {
		return err
	}
	defer s.writing.Unlock()
	st := s.Storage.Store()
	before := st.Positions().Written
	err := f()
	s.copied.Add(st.BytesBetween(before, st.Positions().Written))
	return err
}

// Due is the store's CompactionDue hook.
func (s *Service) Due(wanted store.Deletion) {
	switch {
	case wanted.Reason == store.DeletedForCompaction:
		s.step.Store(wanted.Last)
	case s.Replica.Role().Master:
		select {
		case s.due <- wanted:
		default:
		}
	}
}

// CarryDue is the store's hook of that name.
func (s *Service) CarryDue() { node.Signal(s.carry) }

// compactTopic compacts everything that was acknowledged before. The compaction continues
// if the caller cancels.
func (s *Service) compactTopic(ctx context.Context, _ *node.Session, q *protocol.CompactTopicRequest) (*protocol.CompactTopicResponse, error) {
	notMaster := protocol.Errorf(protocol.ServiceNotAvailable, "%s %s is not the master of %s, which alone compacts",
		protocol.RemarkRole, s.env.Node(), s.env.Name)
	ended := s.role.Load()
	if ended == nil || !s.Replica.Role().Master {
		return nil, notMaster
	}
	switch topic, err := s.Meta.Topic(q.Topic); {
	case err != nil:
		return nil, err
	case !topics.IsCompacted(topic.Attributes):
		return nil, protocol.Errorf(protocol.IllegalOperation, "topic %s is not compacted: set TopicConfig.Compacted when you create a topic", q.Topic)
	}
	r := request{q.Topic, make(chan error, 1)}
	for requests := s.requests; ; requests = nil {
		select {
		case requests <- r:
		case err := <-r.done:
			switch {
			case err == nil:
				return &protocol.CompactTopicResponse{}, nil
			case node.IsClosed(*ended):
				return nil, notMaster
			}
			return nil, s.Storage.WriteError(err)
		case <-*ended:
			return nil, notMaster
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// worker is the compaction loop of one master role.
type worker struct {
	*Service
	// mark is the end of the log at the last periodic check, and aged the mark before it.
	// Records up to aged have been readable for an interval.
	mark, aged int64
	overdue    bool          // the role began with compacted queues, which a downtime has left unchecked
	complaint  string        // the last error logged
	backoff    time.Duration // after the last failed Carry
	pace       pace
}

func (w *worker) run(ctx context.Context) {
	for pause := time.Millisecond; w.Holds(true); pause = min(2*pause, time.Second) {
		select {
		case <-time.After(pause):
		case r := <-w.requests:
			r.done <- w.topic(ctx, r.topic)
		case <-ctx.Done():
			return
		}
	}
	w.Storage.Store().DeleteExpired() // the program may stop before the store's next tick
	if w.overdue {
		w.mark = w.lastBefore(time.Now().Add(-w.Interval))
		w.report(ctx, w.periodic(ctx))
	}
	tick := time.NewTimer(w.Interval)
	defer tick.Stop()
	carry, resume := w.carry, (<-chan time.Time)(nil)
	for {
		select {
		case <-tick.C:
			w.report(ctx, w.periodic(ctx))
			tick.Reset(w.Interval)
		case wanted := <-w.due:
			w.report(ctx, w.release(ctx, wanted))
		case <-carry:
			carry, resume = nil, time.After(w.carryForward(ctx))
		case <-resume:
			carry = w.carry
		case r := <-w.requests:
			r.done <- w.topic(ctx, r.topic)
		case <-ctx.Done():
			return
		}
	}
}

// lastBefore returns the last dispatched position that was stored before a time, or 0.
func (w *worker) lastBefore(limit time.Time) (last int64) {
	st := w.Storage.Store()
	for low, high := st.Positions().Min, st.Positions().Dispatched; low <= high; {
		mid := low + (high-low)/2
		if at, ok := st.LoggedAt(mid); ok && at.Before(limit) {
			last, low = mid, mid+1
		} else {
			high = mid - 1
		}
	}
	return last
}

func (w *worker) report(ctx context.Context, err error) {
	switch {
	case err == nil:
		w.complaint = ""
	case ctx.Err() == nil && err.Error() != w.complaint:
		w.complaint = err.Error()
		w.env.Log.Warn("compaction failed: old log files stay until it succeeds", "err", err, risk.Stalled())
	}
}

// carryForward runs a Carry, and returns the pause before the next one. Slaves need it to sync
// the copies and delete the old files. It grows after failures, which may leave useless copies.
func (w *worker) carryForward(ctx context.Context) (pause time.Duration) {
	st := w.Storage.Store()
	before := st.Positions().Written
	w.step.Store(0)
	w.copied.Store(0)
	err := st.Carry(ctx, func(ctx context.Context, b *store.Batch) error { return w.write(ctx, b, store.ForCleaning) })
	if upTo := w.step.Load(); upTo > 0 {
		err = errors.Join(err, st.WithReserve(func() error { return w.compact(ctx, st.CompactedQueues(), upTo, store.ForCleaning) }))
	}
	if err == nil && st.Positions().Written > before {
		err = w.Replica.AwaitDispatched(ctx)
		pause = time.Second
		if w.Replica.Standalone() {
			pause = w.pace.pauseAfter(time.Now(), w.copied.Load(), w.Replica.SentBytes(), st.BytesBetween(st.Positions().Min, before))
		}
	}
	if err == nil {
		w.backoff = 0
		return pause
	}
	w.report(ctx, err)
	w.backoff = min(max(2*w.backoff, time.Second), 10*time.Minute)
	if errors.Is(err, protocol.ErrDiskFull) || store.IsDiskFull(err) { // the next step uses this one's copies
		w.backoff = min(w.backoff, store.DefaultCleanInterval)
	}
	return w.backoff
}

// periodic compacts once the new records take half as much space as the survivors, which
// bounds both the disk use and the copying. It covers all queues: they share the files.
func (w *worker) periodic(ctx context.Context) error {
	st := w.Storage.Store()
	w.aged = w.mark
	defer func() { w.mark = st.Positions().Dispatched }() // afterwards: the next run must cover the copies
	enough := max(st.CompactedBytes()/2, 1)
	if bytes, err := st.UncompactedBytes(w.aged, enough); err != nil || bytes < enough {
		return err
	}
	return w.compact(ctx, st.CompactedQueues(), w.aged, store.ForMessage)
}

// release moves the surviving records out of the files that retention wants to delete.
func (w *worker) release(ctx context.Context, wanted store.Deletion) error {
	st := w.Storage.Store()
	if w.Meta.KeepsUnconsumed() && store.IsDiskFull(st.Err()) {
		return nil // Carry compacts in steps that fit
	}
	pin, err := st.CompactionPin() // files before it may still await their deletion
	if err != nil {
		return err
	}
	if wanted.Reason != store.DeletedForAge && 2*st.CompactedBytes() > st.BytesBetween(pin, st.Positions().Written) {
		return nil // the log would not shrink by much
	}
	upTo := wanted.Last
	if wanted.Reason != store.DeletedForSpace { // there is room to do the next files as well
		upTo = max(upTo, w.aged)
	}
	return w.compact(ctx, st.CompactedQueues(), upTo, store.ForDelivery)
}

func (w *worker) topic(ctx context.Context, name string) error {
	if err := w.Replica.AwaitDispatched(ctx); err != nil {
		return err
	}
	st := w.Storage.Store()
	queues := slices.DeleteFunc(st.CompactedQueues(), func(q store.QueueID) bool { return q.Topic != name })
	return w.compact(ctx, queues, st.Positions().Dispatched, store.ForDelivery)
}

// compact compacts queues up to a position. A queue that fails does not stop the others.
func (w *worker) compact(ctx context.Context, queues []store.QueueID, upTo int64, purpose store.Purpose) error {
	var errs []error
	for _, q := range queues {
		c := store.Compaction{
			Queue: q, UpTo: upTo, TombstoneRetention: w.TombstoneRetention,
			Append: func(ctx context.Context, b *store.Batch) error { return w.append(ctx, b, purpose) },
		}
		err := w.Storage.Store().Compact(ctx, c)
		if errors.Is(err, store.ErrDamaged) && w.repair(ctx, q) {
			err = w.Storage.Store().Compact(ctx, c)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// repair reads a whole queue as consumers do, which restores corrupt records from other
// replicas. It reports whether it got to the end.
func (w *worker) repair(ctx context.Context, q store.QueueID) bool {
	st, r := w.Storage.Store(), store.GetRequest{Topic: q.Topic, QueueID: q.ID, MaxMessages: 256, MaxBytes: 1 << 20}
	for end := st.MaxOffset(q.Topic, q.ID); r.Offset < end; {
		got, err := w.Replica.Get(st, r)
		if err != nil || ctx.Err() != nil || got.Next <= r.Offset {
			return false
		}
		r.Offset = got.Next
	}
	return true
}

// append returns when the batch is dispatched, so a compaction does not outrun the slaves
// that could be elected.
func (w *worker) append(ctx context.Context, b *store.Batch, purpose store.Purpose) error {
	if err := w.write(ctx, b, purpose); err != nil || w.Replica.Failover() {
		return err
	}
	return w.Replica.AwaitDispatched(ctx)
}

// write is append, but waits only for slaves and not for an fsync.
func (w *worker) write(ctx context.Context, b *store.Batch, purpose store.Purpose) error {
	if err := w.writing.LockContext(ctx); err != nil {
		return err
	}
	w.copied.Add(int64(b.Bytes()))
	// Not ctx: it must not be written after the role has ended.
	_, err := w.Replica.Append(w.env.Tasks.Context(), b, replication.Options{Wait: replication.NoWait, Purpose: purpose})
	w.writing.Unlock()
	if err != nil || !w.Replica.Failover() {
		return err
	}
	return w.Replica.AwaitDispatched(ctx)
}
