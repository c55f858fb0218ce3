package txn

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Events receives transaction events. Its methods must not block.
type Events interface {
	TransactionDiscarded(t protocol.OpenTransaction, reason string)
}

// Config holds the settings and the broker parts that transactions use.
type Config struct {
	ScanInterval time.Duration
	Immunity     *settings.Value[time.Duration]
	MaxChecks    *settings.Value[int]

	Log     *logstate.Log
	State   *State
	Members *groups.Registry
	Events  Events
	// BacklogAhead and GroupBehind are those of retain.Policy.
	BacklogAhead func(rec *message.Record, position int64) string
	GroupBehind  func(position int64) string
	// AwaitResume blocks while the broker is paused.
	AwaitResume func(context.Context) error
	// Shift returns by how many milliseconds the record at a position was fast-forwarded.
	Shift func(position int64) int64
}

// Service serves transaction requests, and is the replication.MasterService that scans
// the table.
type Service struct {
	Config
	Orphans    lastrun.Orphans // set before Start
	orphansEnd atomic.Int64    // no orphan has a later position

	locks  [61]lock // by position; see logstate.Log
	checks atomic.Pointer[checkCounts]
	scans  int // since Start; owned by the scan

	resumesAlone atomic.Bool // see appendResumed

	waiting sync.Map      // by position, the *protocol.EndTransactionRequest that awaits space
	refused chan struct{} // one slot: waiting has an entry

	// resumeAt holds where the last scan left each producer group whose window was full, by
	// Entry.Hash. The scan owns it.
	resumeAt map[uint32]int64

	joined         chan struct{}                   // one slot: a producer has sent a heartbeat
	advance        chan advanceRequest             // unbuffered; received by run
	stopped        atomic.Pointer[<-chan struct{}] // closed when the role ends
	nextScan       atomic.Pointer[time.Time]
	sent, answered atomic.Int64 // checks
}

// New registers the handlers with mux.
func New(mux node.Mux, cfg Config) *Service {
	s := &Service{Config: cfg, advance: make(chan advanceRequest), joined: make(chan struct{}, 1), refused: make(chan struct{}, 1)}
	s.nextScan.Store(new(time.Time))
	for i := range s.locks {
		s.locks[i].Mutex = slowlock.New()
	}
	s.checks.Store(new(checkCounts))
	node.Handle(mux, s.end, access.Typed(s.mayEnd), node.MasterOnly)
	node.Handle(mux, s.resume, access.Admin, node.MasterOnly)
	node.Handle(mux, s.list, access.Admin, node.MasterOnly)
	return s
}

// Start implements replication.MasterService.
func (s *Service) Start(tasks *node.Tasks) {
	s.stopped.Store(new(tasks.Context().Done()))
	if s.Log.Storage.ReadOnly() || s.Log.Err() != nil {
		return
	}
	s.scans, s.resumeAt = 0, nil
	s.claimOrphans()
	s.Log.RestoreTopics(s.State.Topics())
	next := time.Now().Add(s.ScanInterval)
	s.nextScan.Store(&next)
	tasks.Go(s.run)
	tasks.Go(s.storeWaiting)
}

// ProducerJoined lets a new master send its overdue checks, and those of orphans, before its first scan, which a
// program with short runs would never reach. It does not block.
func (s *Service) ProducerJoined() { node.Signal(s.joined) }

// Freeze implements replication.MasterService. There is nothing to do: a scan writes
// under Replica.BeginWrite.
func (s *Service) Freeze(context.Context) (thaw func(), err error) { return func() {}, nil }

// Stop implements replication.MasterService.
func (s *Service) Stop() { s.checks.Store(new(checkCounts)) }

// lock covers some transactions.
type lock struct {
	slowlock.Mutex
	closedUpTo int64 // no record after this position has closed one of them
}

func (s *Service) lockOf(position int64) *lock {
	return &s.locks[uint64(position)%uint64(len(s.locks))]
}

// wrote follows an append that may have closed a transaction of a lock.
func (s *Service) wrote(l *lock) { l.closedUpTo = s.Log.Storage.Written() }

// catchUp waits until the state shows which transactions of a lock are open.
func (s *Service) catchUp(ctx context.Context, l *lock) error {
	if s.Log.Storage.Store().Positions().Dispatched >= l.closedUpTo {
		return s.Log.Err()
	}
	return s.Log.CatchUp(ctx)
}

// locked runs f with a transaction's lock held and the state up to date.
func (s *Service) locked(ctx context.Context, position int64, f func() error) error {
	lock := s.lockOf(position)
	if err := lock.LockContext(ctx); err != nil {
		return err
	}
	defer lock.Unlock()
	if err := s.Log.CatchUp(ctx); err != nil {
		return err
	}
	defer s.wrote(lock)
	return f()
}
