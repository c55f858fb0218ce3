package litetopics

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// Config holds the broker parts that lite topics use.
type Config struct {
	*retain.Policy
	Pop            *pop.Service
	MaxLightQueues int // only for queries; package send enforces it
	// Shift returns by how many milliseconds the record at a position has been fast-forwarded.
	Shift func(position int64) int64
	// HasPending reports whether an open transaction or a scheduled message matches.
	HasPending func(ctx context.Context, matches func(message.View) bool) (bool, error)
}

// Service serves the requests. It is also the replication.MasterService that expires lite topics.
type Service struct {
	Config
	turn slowlock.Mutex // held for a whole check or change of subscriptions
	wake chan struct{}  // one slot: see Wake

	refusedSend atomic.Bool // since the last yield

	admissions admissions
	leavers    leavers
	starters   starters
}

// New registers the handlers with mux.
func New(mux node.Mux, cfg Config) *Service {
	s := &Service{Config: cfg, turn: slowlock.New(), wake: make(chan struct{}, 1)}
	s.admissions = admissions{turn: slowlock.New(), joining: make(map[joiner]time.Time)}
	node.Handle(mux, s.sync, access.Consume, node.MasterOnly)
	node.Handle(mux, s.brokerInfo, access.Admin)
	node.Handle(mux, s.listLightQueues, access.Admin, node.MasterOnly)
	node.Handle(mux, s.parentInfo, access.Admin)
	node.Handle(mux, s.topicInfo, access.Admin)
	node.Handle(mux, s.clientInfo, access.DescribeGroup)
	node.Handle(mux, s.groupInfo, access.DescribeGroup)
	node.Handle(mux, s.triggerDispatch, access.Admin)
	return s
}

// Start implements replication.MasterService. Its first scan does what is overdue, but leaves each
// backlog to the consumers that are about to start.
func (s *Service) Start(tasks *node.Tasks) {
	tasks.Go(func(ctx context.Context) {
		s.report(ctx, s.expire(ctx, s.Expirations, false))
		node.Every(ctx, scanInterval, func(ctx context.Context, _ time.Time) {
			s.report(ctx, s.Expire(ctx))
			s.Wake()
		})
	})
	tasks.Go(s.freeSpace)
}

// Wake makes the master look for lite topics and offsets that only take space. It does not block.
func (s *Service) Wake() { node.Signal(s.wake) }

// NoteRefusal is Wake after a refused send.
func (s *Service) NoteRefusal() {
	s.refusedSend.Store(true)
	s.Wake()
}

// freeSpace serves Wake until ctx ends.
func (s *Service) freeSpace(ctx context.Context) {
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		s.report(ctx, s.dropUnusedParentOffsets(ctx))
		s.report(ctx, s.yield(ctx))
	}
}

// Freeze implements replication.MasterService. Every append is within BeginWrite.
func (s *Service) Freeze(context.Context) (thaw func(), err error) { return func() {}, nil }

// Stop implements replication.MasterService. Clients change their sets at the next master.
func (s *Service) Stop() { s.Lite.Remove(func(subscribers.Key, subscribers.Conn) bool { return true }) }

// SessionClosed forgets the clients of a connection.
func (s *Service) SessionClosed(id uint64) {
	s.starters.remove(id)
	s.Lite.Remove(func(_ subscribers.Key, c subscribers.Conn) bool { return c.Session == id })
}

// Evict is SessionClosed for the clients of one consumer group and parent.
func (s *Service) Evict(session uint64, group, parent string) {
	s.Lite.Remove(func(k subscribers.Key, c subscribers.Conn) bool {
		return c.Session == session && k.Group == group && c.Settings.Parent == parent
	})
}
