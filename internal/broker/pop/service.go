package pop

import (
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Config holds the broker parts that POP uses.
type Config struct {
	Log     *logstate.Log
	State   *State
	Scanner *scan.Scanner
	Chaos   chaos.Hooks
	Lite    *subscribers.Table
	// DeadLetter returns the copy of a message for a group's %DLQ% topic, which it creates. It counts one more failure.
	DeadLetter func(group string, v message.View) (message.Record, error)
	// Outcome calls write with the purposes that a copy of a message may have; see send.Handlers.Outcome.
	Outcome     func(group string, position int64, rec message.Record, write func(store.Purpose, message.Record) error) error
	RecordStart func(group, topic string) // see progress.Tracker
	// Use renews a subscription, and StartOffset returns where it begins in a queue.
	Use         func(ctx context.Context, group, topic string)
	StartOffset func(group, topic string, queue int, fromLast bool) (offset int64, ok bool)
	IsMember    func(group string, session uint64) bool
	// AwaitResume blocks while the broker is paused.
	AwaitResume func(context.Context) error
}

// Service serves POP requests. It is also the replication.MasterService that makes dead
// letters and releases the log.
type Service struct {
	Config
	Orphans lastrun.Orphans // set before Start

	waiters    waiters
	seed       maphash.Seed
	stripes    [32]stripe
	rotation   atomic.Uint32 // selects the queue that a pop reads first
	selections sync.Pool     // of *selection
	pops       node.InFlight // those that are taking messages
	draining   atomic.Bool
}

// New registers the handlers with mux.
func New(mux node.Mux, cfg Config) *Service {
	s := &Service{Config: cfg, seed: maphash.MakeSeed(), waiters: waiters{byTopic: make(map[string][]*line)}}
	s.selections.New = func() any { return new(selection) }
	for i := range s.stripes {
		for j := range laneCount {
			s.stripes[i].lanes[j].Mutex = slowlock.New()
		}
	}
	// A long poll is not MasterOnly, because a handover would wait for it.
	node.Handle(mux, s.pop, access.Consume)
	node.Handle(mux, s.notification, access.Consume)
	node.Handle(mux, s.pollingInfo, access.Consume)
	node.Handle(mux, s.peek, access.Consume, node.MasterOnly)
	node.Handle(mux, s.listUnfinished, access.DescribeGroup, node.MasterOnly)
	node.Handle(mux, s.deleteDeadLetters, access.Admin, node.MasterOnly, node.GivesUp)
	node.Handle(mux, s.ack, access.Consume, node.MasterOnly)
	node.Handle(mux, s.batchAck, access.Typed(access.BatchAck), node.MasterOnly)
	node.Handle(mux, s.changeInvisibleTime, access.Consume, node.MasterOnly)
	return s
}

// Start implements replication.MasterService.
func (s *Service) Start(tasks *node.Tasks) {
	if s.Log.Storage.ReadOnly() || s.Log.Err() != nil {
		return
	}
	s.State.spare(time.Now())
	if s.Log.Storage.Store().Positions().Dispatched >= s.Log.Storage.Written() {
		_ = s.expireOrphans(tasks.Context()) // it has nothing to wait for
	}
	s.State.observe(s.changed)
	tasks.Go((&worker{Service: s}).run)
}

// Freeze implements replication.MasterService. Every append is within BeginWrite, for
// which a handover has waited.
func (s *Service) Freeze(context.Context) (thaw func(), err error) { return func() {}, nil }

// Stop implements replication.MasterService.
func (s *Service) Stop() { s.State.observe(nil) }

// Drain makes pops find no more messages, and waits for those that have found some.
func (s *Service) Drain(ctx context.Context) {
	s.draining.Store(true)
	s.pops.Wait(ctx)
}

// Waiting returns the number of long polls.
func (s *Service) Waiting() int { return int(s.waiters.count.Load()) }

// QueueChanged wakes the long polls of a queue after a message, a reset or a change of
// the topic. It does not block.
func (s *Service) QueueChanged(topic string, queue int) {
	s.wake(Key{Topic: topic, Queue: queue}, false)
}

func (s *Service) wake(k Key, orderedOnly bool) {
	s.waiters.wake(k, orderedOnly)
	if lite.IsQueue(k.Topic) {
		s.Lite.Changed(subscribers.Key{Group: k.Group}, k.Topic)
	}
}

// GroupChanged makes a group's long polls check their permissions again.
func (s *Service) GroupChanged(group string) { s.waiters.wakeGroup(group) }

// RoleChanged makes all long polls check the broker's role again.
func (s *Service) RoleChanged() { s.waiters.wakeGroup("") }

// Forget ends the state of the matching queues, and then runs move, which changes their
// offsets. No pop runs in between. Call it within BeginWrite.
func (s *Service) Forget(ctx context.Context, match func(group, topic string, queue int) bool, move func()) error {
	return s.ForgetKeys(ctx, func() (keys []Key) {
		s.State.each(func(k Key, _ *queue) {
			if match(k.Group, k.Topic, k.Queue) {
				keys = append(keys, k)
			}
		})
		return keys
	}, move)
}

// ForgetKeys is Forget for the queues that choose returns. No pop runs from that call on.
func (s *Service) ForgetKeys(ctx context.Context, choose func() []Key, move func()) error {
	return s.Log.Replica.Limited(ctx, func(ctx context.Context) error { return s.forget(ctx, choose, move) })
}

func (s *Service) forget(ctx context.Context, choose func() []Key, move func()) error {
	return s.lockedAll(ctx, func() error {
		var changes []change
		for _, k := range choose() {
			s.State.view(k, func(*queue) { changes = append(changes, change{Key: k, forget: true}) })
		}
		if len(changes) > 0 && s.Log.Err() == nil {
			for i := range s.stripes {
				stripe := &s.stripes[i]
				for j := range stripe.lanes {
					stripe.minPopTime = max(stripe.minPopTime, stripe.lanes[j].lastPopTime+1) // old receipts match no new entry
				}
			}
			if err := s.appendAll(changes); err != nil {
				return err
			}
			// The new offsets are saved at once. A state that outlived them would undo them.
			if err := s.Log.Replica.Sync(ctx); err != nil {
				return s.Log.Storage.WriteError(err)
			}
		}
		move()
		s.waiters.wakeGroup("")
		return nil
	})
}

// changed keeps the committed offset and the long polls in step with the state.
func (s *Service) changed(c *change, committed int64) {
	meta := s.Log.Meta
	if _, ok := meta.Topics.Get(c.Topic); ok && committed >= 0 {
		meta.Offsets.TakeReset(c.Group, c.Topic, c.Queue) // after a restart it may be pending again
		meta.Offsets.Advance(c.Group, c.Topic, c.Queue, committed)
	}
	s.wake(c.Key, c.next == 0 && !c.forget)
	s.Log.Env.Watch.Changed(c.Group)
}
