package replication

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/store"
)

// replicaLog implements ha.MasterLog and ha.SlaveLog on the broker's store.
type replicaLog struct{ *Replica }

func (l replicaLog) Bounds() (first, end int64) {
	p := l.store().Positions()
	return p.Min, p.Written
}

func (l replicaLog) Epochs() []ha.Epoch {
	epochs := l.store().Epochs()
	list := make([]ha.Epoch, len(epochs))
	for i, e := range epochs {
		list[i] = ha.Epoch(e)
	}
	return list
}

// Read is readLog that passes a corrupt record: with another replica's copy, or with
// a lost entry once every replica has responded without one.
func (l replicaLog) Read(from int64, maxBytes int) (ha.Batch, error) {
	b, err := l.readLog(from, maxBytes)
	if !errors.Is(err, store.ErrDamaged) {
		return b, err
	}
	b, none := l.findCopy(from)
	if len(b.Records) > 0 {
		return b, nil
	}
	if !none {
		return ha.Batch{}, err
	}
	entry, lostErr := l.store().LostEntry(from)
	if lostErr != nil {
		return ha.Batch{}, errors.Join(err, lostErr)
	}
	l.env.Log.Error("a record is corrupt and no replica has a copy: a slave continues without it", "position", from, risk.Lost())
	b.Records = [][]byte{entry}
	return b, nil
}

func (l replicaLog) BytesBetween(from, to int64) int64 { return l.store().BytesBetween(from, to) }

func (l replicaLog) Beginning(lastFile bool) (position int64, state []byte, err error) {
	var b store.Beginning
	if lastFile {
		b, err = l.store().BeginningOfLastFile(l.env.Tasks.Context())
	}
	if pinned := l.hooks.Pinned(); !lastFile || pinned > 0 && pinned < b.Position {
		b = l.store().Beginning()
	}
	if err != nil || b.Position == 1 {
		return b.Position, nil, err
	}
	state, err = json.Marshal(b)
	// Once a slave has restarted its log, its position no longer shows the age of its tables.
	return b.Position, state, errors.Join(err, l.RestoreTables(l.env.Tasks.Context(), metadata.AllTables))
}

func (l replicaLog) Confirmed() int64 {
	return max(l.dispatchedSinceElection(), l.state.confirmed.Load())
}

// dispatchedSinceElection returns the last position that consumers may have read
// under an elected master, or 0. The log must not be truncated below it.
func (r *Replica) dispatchedSinceElection() int64 {
	if at := r.store().Positions().Dispatched; r.Failover() && at > r.state.preElection.Load() {
		return at
	}
	return 0
}

// PrepareEmpty is called by ha.Receiver before it acknowledges an empty log.
func (l replicaLog) PrepareEmpty(ctx context.Context) error {
	if l.tables.Load() != tablesLoaded {
		return nil
	}
	return l.prepareTablesForLog(ctx, nil)
}

func (l replicaLog) Append(ctx context.Context, b ha.Batch) error {
	// Offsets beyond the end of the old epoch refer to messages that were lost.
	if b.Epoch > l.lastEpoch() {
		l.meta.ClampOffsets()
		if err := l.meta.SaveLowered(); err != nil {
			return err
		}
	}
	err := l.store().Replicate(ctx, store.LogBatch(b))
	node.Signal(l.advanced)
	return err
}

func (l replicaLog) Confirm(position int64) error {
	if l.Failover() {
		l.state.markElected()
		err := l.store().SetConfirmed(position)
		node.Signal(l.advanced)
		return err
	}
	l.state.confirmed.Raise(min(position, l.storage.Written()))
	if l.state.saved.Load().Confirmed == 0 { // any saved value keeps an empty master from clearing this log
		return l.Persist()
	}
	return nil
}

func (l replicaLog) Cut(ctx context.Context, last int64) error {
	err := l.rewrite(ctx, last, last, func(cfg *store.Config) error {
		_, err := store.CutEnd(*cfg, last)
		return err
	})
	if err == nil {
		l.meta.ClampOffsets()
	}
	return err
}

func (l replicaLog) Begin(ctx context.Context, position int64, state []byte) error {
	var b *store.Beginning
	if len(state) > 0 {
		if err := json.Unmarshal(state, &b); err != nil || b == nil || b.Position != position {
			return fmt.Errorf("the master's log begins at %d, but its start state %q is invalid: %w", position, truncate.Name(string(state)), store.ErrDamaged)
		}
	}
	if err := l.prepareTablesForLog(ctx, cmp.Or(b, new(store.Beginning)).Queues); err != nil {
		return err
	}
	defer l.forgetLostRecords() // the log may now end before the confirmed position
	return l.rewrite(ctx, 0, position-1, func(cfg *store.Config) error {
		err := store.Clear(*cfg)
		cfg.Begin = b
		return err
	})
}

// rewrite reopens the store around a change that keeps the records up to kept and
// leaves a log that ends at end. With failover it lowers the saved confirmed
// position first, and again afterwards in case Persist has raised it meanwhile.
func (l replicaLog) rewrite(ctx context.Context, kept, end int64, change func(*store.Config) error) error {
	l.masterFirst.Store(0) // it may be that of another log
	if !l.Failover() {
		return l.storage.Reopen(ctx, change)
	}
	if err := l.state.lowerConfirmed(kept); err != nil {
		return err
	}
	if err := l.storage.Reopen(ctx, change); err != nil {
		return err
	}
	if err := l.state.lowerConfirmed(end); err != nil {
		l.env.Log.Error("confirmed position not persisted", "err", err)
	}
	return nil
}
