package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/storeapi"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Events receives changes in the health of the store. Its methods must not block.
type Events interface {
	StoreFenced(err error)
	StoreRepaired(cut int)
	MessagesDeleted(store.Deletion)
	DamageFound(err error)
}

// Hooks are called by the store as its log advances; see store.Config.
type Hooks struct {
	Arrived  func(topic string, queueID int, offset, tagsCode int64)
	Written  func(position int64)
	Synced   func(position int64)
	Dropped  func(topic string, position int64)
	Repaired func()

	StateChanged  func(store.StateChange)
	KeepFrom      func(store.Deletion) int64
	Reopened      func(*store.Store) // before its first write
	CompactionDue func(store.Deletion)

	Rules         func() map[store.QueueID]store.Rule
	SaveRules     func()
	Released      func() int64
	HasRetentions func() bool
	CarryDue      func()
	Pins          func() iter.Seq2[int64, int64]
	MovePins      func(ctx context.Context, upTo int64) error
	RemovedRanges func(store.DeletionReason, map[store.QueueID][]store.Range) (allowed bool)
	// Refused follows each write that was refused for lack of space. It must not wait for an append.
	Refused func()
	// WhyFull returns what holds the space and how to free it, or "". It only reads.
	WhyFull func() string
	// Moved returns the waiting message that was first stored at a position, or store.ErrNoRecord. Message calls it.
	Moved func(position int64) (message.View, error)
}

// recordOverhead is an upper bound of a record's size without its body, in bytes.
const recordOverhead = 64 << 10

// Storage is a broker's store across reopens.
type Storage struct {
	removals removals

	cfg       store.Config
	maxRecord int
	retention atomic.Int64 // a time.Duration that replaces that of cfg; 0 = none
	hooks     atomic.Pointer[Hooks]
	current   atomic.Pointer[store.Store]
	methods   atomic.Pointer[storeapi.Methods]
	reopened  atomic.Pointer[chan struct{}] // closed when the latest Reopen returns; nil before the first

	owesReason atomic.Bool // the store is full, and no log line has named what holds the space
}

// Open opens the store and sets the callbacks of cfg. maxBody is in bytes.
func Open(cfg store.Config, maxBody int, events Events) (*Storage, error) {
	s := &Storage{maxRecord: maxBody + recordOverhead}
	s.SetHooks(Hooks{
		Arrived: func(string, int, int64, int64) {}, Written: func(int64) {}, Synced: func(int64) {},
		Dropped: func(string, int64) {}, Repaired: func() {},
		StateChanged: func(store.StateChange) {}, Reopened: func(*store.Store) {}, CompactionDue: func(store.Deletion) {},
		KeepFrom: func(store.Deletion) int64 { return 0 }, // the pins are not known yet
		Rules:    func() map[store.QueueID]store.Rule { return nil }, HasRetentions: func() bool { return false }, CarryDue: func() {},
		RemovedRanges: func(store.DeletionReason, map[store.QueueID][]store.Range) bool { return true }, WhyFull: func() string { return "" },
		Refused:  func() {},
		Pins:     func() iter.Seq2[int64, int64] { return func(func(int64, int64) bool) {} },
		MovePins: func(context.Context, int64) error { return nil },
		Released: func() int64 { return 0 }, SaveRules: func() {},
	})
	cfg.MergeArrivals = true
	cfg.Arrived = func(topic string, queueID int, offset, tagsCode int64) {
		s.hooks.Load().Arrived(topic, queueID, offset, tagsCode)
	}
	cfg.Written = func(position int64) { s.hooks.Load().Written(position) }
	cfg.Synced = func(position int64) { s.hooks.Load().Synced(position) }
	cfg.Dropped = func(topic string, position int64) { s.hooks.Load().Dropped(topic, position) }
	cfg.StateChanged = func(c store.StateChange) { s.hooks.Load().StateChanged(c) }
	cfg.KeepFrom = func(wanted store.Deletion) int64 {
		if reopened := s.reopened.Load(); reopened != nil && !node.IsClosed(*reopened) {
			return 0 // the pins are those of the old log
		}
		return s.hooks.Load().KeepFrom(wanted)
	}
	cfg.CompactionDue = func(wanted store.Deletion) { s.hooks.Load().CompactionDue(wanted) }
	cfg.Rules = func() map[store.QueueID]store.Rule { return s.hooks.Load().Rules() }
	cfg.SaveRules = func() { s.hooks.Load().SaveRules() }
	cfg.Released = func() int64 { return s.hooks.Load().Released() }
	cfg.HasRetentions = func() bool { return s.hooks.Load().HasRetentions() }
	cfg.CarryDue = func() { s.hooks.Load().CarryDue() }
	cfg.Pins = func() iter.Seq2[int64, int64] { return s.hooks.Load().Pins() }
	cfg.MovePins = func(ctx context.Context, upTo int64) error { return s.hooks.Load().MovePins(ctx, upTo) }
	cfg.RemovedRanges = func(why store.DeletionReason, queues map[store.QueueID][]store.Range) bool {
		return s.hooks.Load().RemovedRanges(why, queues)
	}
	cfg.BeginRemoval = s.BeginRemoval
	cfg.Internal.Opened = func(m storeapi.Methods) { s.methods.Store(&m) }
	cfg.Deleted, cfg.Damaged = events.MessagesDeleted, events.DamageFound
	cfg.Fenced = func(err error) {
		events.StoreFenced(withSentinel(err))
	}
	cfg.Repaired = func(cut int) {
		cfg.Logger.Info("store repaired", "refused", cut)
		s.hooks.Load().Repaired()
		events.StoreRepaired(cut)
	}
	cfg.Full = func(full *store.DiskFullError) {
		s.owesReason.Store(full != nil)
		if full == nil {
			events.StoreRepaired(0)
		} else {
			events.StoreFenced(withSentinel(full))
		}
	}
	st, err := store.Open(cfg)
	if err != nil {
		return nil, err
	}
	s.cfg = cfg
	s.current.Store(st)
	if n := st.Cut(); n > 0 {
		events.StoreRepaired(n)
	}
	if s.ReadOnly() {
		events.StoreFenced(s.Err())
	}
	return s, nil
}

// SetHooks connects the parts that are built on top of the open store. Call it
// before the first write.
func (s *Storage) SetHooks(h Hooks) { s.hooks.Store(&h) }

// Store returns the current store. After Reopen the old one returns ErrClosed.
func (s *Storage) Store() *store.Store { return s.current.Load() }

// Internal returns the current store's operations that are not part of its public API.
func (s *Storage) Internal() storeapi.Methods { return *s.methods.Load() }

// Written returns the position of the last record, or 0.
func (s *Storage) Written() int64 { return s.Store().Positions().Written }

// ClockSlack is how far store times may be ahead of the clock and still count as correct.
const ClockSlack = time.Second

// ClockIsBehind reports whether the clock was set back. Store times never decrease, so until it has
// caught up, they do not show when a record was stored.
func (s *Storage) ClockIsBehind() bool { return time.Until(s.Store().LastStoreTime()) > ClockSlack }

// DelayOf returns the delay of a level, counted from 1.
func (s *Storage) DelayOf(level int) time.Duration { return s.cfg.DelayLevels[level-1] }

// ReadOnly reports whether the log was found corrupt when it was opened.
func (s *Storage) ReadOnly() bool { return errors.Is(s.Store().Err(), store.ErrReadOnly) }

// MaxRecord returns an upper bound of a stored record's size, in bytes.
func (s *Storage) MaxRecord() int { return s.maxRecord }

// Retention returns how long messages are kept; negative = forever.
func (s *Storage) Retention() time.Duration {
	return cmp.Or(time.Duration(s.retention.Load()), s.cfg.Retention, store.DefaultRetention)
}

// SetRetention changes the retention of this store and of those that Reopen opens.
func (s *Storage) SetRetention(d time.Duration) {
	s.retention.Store(int64(d))
	s.Store().SetRetention(d)
}

// Reopen closes the store, lets change modify its directory, and opens it again.
// Calls must not overlap. After an error the store stays closed until the next
// Reopen.
func (s *Storage) Reopen(ctx context.Context, change func(*store.Config) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	done := make(chan struct{})
	defer close(done)
	s.reopened.Store(&done)
	switch err := CloseError(s.Store().Close()); {
	case errors.Is(err, protocol.ErrHandlersRunning):
		return fmt.Errorf("close the store to change it: %w", err)
	case err != nil && !errors.Is(err, store.ErrClosed):
		// The store is closed regardless, and Open recovers as after a crash.
		s.cfg.Logger.Warn("store did not close cleanly before reopening", "err", err)
	}
	cfg := s.cfg
	cfg.Retention = s.Retention()
	if err := change(&cfg); err != nil {
		return err
	}
	st, err := store.Open(cfg)
	if err != nil {
		return fmt.Errorf("reopen the store: %w", err)
	}
	s.current.Store(st)
	if d := s.Retention(); d != cfg.Retention { // changed meanwhile
		st.SetRetention(d)
	}
	s.hooks.Load().Reopened(st)
	return nil
}

// Check verifies the store, and starts over if it is reopened meanwhile.
func (s *Storage) Check(ctx context.Context) error {
	for {
		st := s.Store()
		err := st.Check(ctx)
		reopened := s.reopened.Load()
		if !errors.Is(err, store.ErrClosed) || reopened == nil {
			return err
		}
		select {
		case <-*reopened:
		case <-ctx.Done():
			return ctx.Err()
		}
		if s.Store() == st { // the reopen failed, or the broker is stopping
			return err
		}
	}
}
