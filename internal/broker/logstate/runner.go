package logstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Machine is one kind of derived state. Its methods are safe for concurrent use.
type Machine interface {
	Kind() statemark.Kind
	// Name describes the records that it pins, for the status.
	Name() string
	// Apply applies a record of its kind, in log order. It uses no clock, does not block
	// and does not retain the record. Closing an unknown entry does nothing.
	Apply(message.View)
	// DropTopic applies a topic deletion.
	DropTopic(topic string)
	// Oldest returns the lowest position still needed, or 0. A replay from there
	// rebuilds all open entries.
	Oldest() int64
	// Snapshot encodes the state. Equal states have equal encodings.
	Snapshot() []byte
	// Restore replaces the state with a snapshot. nil is the empty state.
	Restore([]byte) error
}

// Releaser is a Machine whose master writes its state again on request. The records of the other
// machines are messages, which the store has them move.
type Releaser interface {
	// Release reports that its pin blocks a deletion. It does not block.
	Release(wanted store.Deletion)
}

// Pin is the oldest record that retention must keep.
type Pin struct {
	Position int64 // 0 = none
	Holder   string
}

// Runner keeps machines in step with a store. It is safe for concurrent use.
type Runner struct {
	// Disk writes the snapshot. Set it before Load.
	Disk vfs.FS
	// BeforeSave, if set, saves what machines keep outside the snapshot. It follows their Snapshot.
	BeforeSave func() error

	machines []Machine
	file     string // of the snapshot; "" = none
	log      *slog.Logger

	mu      sync.Mutex // guards the rest; taken before a machine's lock
	store   *store.Store
	err     error // why the state is incomplete
	applied int64 // no later position has changed the state
	saved   savedSnapshot
	// keepFrom is a pin that no crash can lower. candidate replaces it once the log is
	// durable up to candidate.asOf.
	keepFrom  int64
	candidate struct{ keepFrom, asOf int64 }
}

var errLoading = errors.New("the log is being replayed")

// NewRunner returns a Runner for the store of cfg. Load must follow.
func NewRunner(cfg store.Config, machines ...Machine) *Runner {
	r := &Runner{machines: machines, log: cfg.Logger, err: errLoading}
	if !cfg.Throwaway {
		r.file = filepath.Join(cfg.Dir, store.StateDir, "snapshot")
	}
	return r
}

// Load rebuilds the state from a snapshot and the log. Nothing may be dispatched
// meanwhile. If the log is unreadable, Err says so and the whole log stays pinned.
func (r *Runner) Load(ctx context.Context, st *store.Store) {
	r.mu.Lock()
	r.store = st
	r.err = errLoading
	r.keepFrom = 0
	r.candidate.keepFrom = 0
	r.candidate.asOf = 0
	r.mu.Unlock()

	saved := r.restore(st)
	var err error
	if st.HasState() {
		err = st.ReplayState(ctx, saved.position, r.apply)
	}
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("transactions, timers and POP are suspended until the log is restored or salvaged: %w", err)
		r.log.Error("cannot replay the log", "err", err, risk.Stalled())
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	r.applied = max(saved.position, st.Positions().Dispatched)
	r.saved = saved
}

// Err returns why the state is incomplete, or nil.
func (r *Runner) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Apply is the store's StateChanged hook.
func (r *Runner) Apply(c store.StateChange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.Position > r.applied { // with failover a restart dispatches records again
		r.applied = c.Position
		r.apply(c)
	}
}

func (r *Runner) apply(c store.StateChange) {
	for _, m := range r.machines {
		switch {
		case c.Record == nil && m.Kind() != statemark.Pop && lite.IsQueue(c.DroppedTopic): // its records name the parent
		case c.Record == nil:
			m.DropTopic(c.DroppedTopic)
		case m.Kind().ChangedBy(c.Record):
			m.Apply(c.Record)
		}
	}
}

// Pin returns the oldest record that a machine needs.
func (r *Runner) Pin() (pin Pin) {
	if r.Err() != nil {
		return Pin{1, "replay"}
	}
	for _, m := range r.machines {
		if at := m.Oldest(); at > 0 && (pin.Position == 0 || at < pin.Position) {
			pin = Pin{at, m.Name()}
		}
	}
	return pin
}

// KeepFrom is the store's hook for retention. A pin advances only when the records that
// released it are durable, because their loss would reopen the entries.
func (r *Runner) KeepFrom(wanted store.Deletion) int64 {
	if r.Err() != nil {
		return 0
	}
	r.release(wanted)
	first := min(wanted.Last+1, cmp.Or(r.Pin().Position, math.MaxInt64))

	r.mu.Lock()
	defer r.mu.Unlock()
	switch synced := r.store.Positions().Synced; {
	case r.applied <= synced:
		r.keepFrom = first
	case r.candidate.asOf <= synced:
		r.keepFrom = max(r.keepFrom, r.candidate.keepFrom)
		r.candidate.keepFrom, r.candidate.asOf = first, r.applied
	}
	return r.keepFrom
}

// release makes the machines drop their pins in a deletion. It stops at the first pin that a
// machine cannot drop, because later files would stay anyway.
func (r *Runner) release(wanted store.Deletion) {
	for _, m := range r.machines {
		if _, ok := m.(Releaser); !ok {
			wanted.Last = min(wanted.Last, cmp.Or(m.Oldest(), math.MaxInt64)-1)
		}
	}
	for _, m := range r.machines {
		if releaser, ok := m.(Releaser); ok && cmp.Or(m.Oldest(), math.MaxInt64) <= wanted.Last {
			releaser.Release(wanted)
		}
	}
}
