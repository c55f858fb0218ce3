package metadata

import (
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A message is durable if it was stored up to the end of the last run with Config.Durable, or if it
// has FlagDurable. See docs/internals/durable.md.

// FlagDurable is the system flag of a later copy of a durable message. It is part of the storage format.
const FlagDurable int32 = 1 << 28

const durableName = "durable.json"

// Values of DurableMark.until other than a store time. They are part of the storage format.
const (
	neverDurable    = 0
	durableFinished = -1 // all durable messages were consumed or deleted
	stillDurable    = math.MaxInt64
)

// savedMark is the content of config/durable.json.
type savedMark struct {
	Until int64 `json:"until"`
}

// DurableMark records which messages of a directory are durable. Safe for concurrent use.
type DurableMark struct {
	until  atomic.Int64 // Unix milliseconds; it is stillDurable throughout a run with Config.Durable
	copies atomic.Int64 // see Copies

	saving slowlock.Mutex // guards the rest
	file   *statefile.File
	saved  int64
}

// OpenDurableMark reads the mark of cfg.Dir. It writes nothing. If the file is corrupt, all stored messages are durable.
func OpenDurableMark(cfg Config) *DurableMark {
	file := statefile.Options{File: filepath.Join(cfg.Dir, durableName), NoSync: cfg.NoSync, Disk: cfg.FS}.Open()
	d := &DurableMark{saving: slowlock.New(), file: file}
	var saved savedMark
	intact := statefile.LoadJSON(file, &saved, "") == nil && file.Damaged() == nil
	if intact {
		d.saved = saved.Until
	}
	d.until.Store(d.saved)
	if cfg.Durable || !intact {
		d.until.Store(stillDurable)
	}
	return d
}

// Any reports whether some messages may be durable.
func (d *DurableMark) Any() bool { return d.until.Load() > 0 }

// Until returns the last store time of the run with Config.Durable, or the zero time unless Partial.
func (d *DurableMark) Until() time.Time {
	until := d.until.Load()
	if until <= 0 || until == stillDurable {
		return time.Time{}
	}
	return time.UnixMilli(until)
}

// Partial reports whether some messages may be durable, and new ones are not.
func (d *DurableMark) Partial() bool { return !d.Until().IsZero() }

// Covers reports whether a stored message is durable.
func (d *DurableMark) Covers(v message.View) bool {
	return v.StoreTime() <= d.until.Load() || v.SysFlag()&FlagDurable != 0
}

// Inherit keeps the copy of a durable message durable. A nil original is unknown, and counts as durable.
func (d *DurableMark) Inherit(rec *message.Record, original message.View) {
	if d.Partial() && (original == nil || rec.SysFlag&FlagDurable != 0 || d.Covers(original)) {
		rec.SysFlag |= FlagDurable
		d.copies.Add(1)
	}
}

// Copies counts the records that Inherit has flagged.
func (d *DurableMark) Copies() int64 { return d.copies.Load() }

// Finish records that no durable message up to a result of Until is left.
func (d *DurableMark) Finish(until time.Time) {
	d.until.CompareAndSwap(until.UnixMilli(), durableFinished)
}

func encodeMark(until int64) []byte {
	data, _ := json.Marshal(savedMark{until}) // a number
	return data
}

func (d *DurableMark) save() error {
	d.saving.Lock()
	defer d.saving.Unlock()
	until := d.until.Load()
	if until == d.saved {
		return nil
	}
	if err := d.file.Save(encodeMark(until)); err != nil {
		return fmt.Errorf("record which messages are durable: %w", err)
	}
	d.saved = until
	return nil
}

// SaveMark saves a changed DurableMark, also on a full disk.
func (m *Metadata) SaveMark() error {
	err := m.Mark.save()
	if store.IsDiskFull(err) {
		err = m.storage.Store().WithReserve(m.Mark.save)
	}
	return err
}

// endDurableRun lets new messages follow the config. The clock covers the durable records that a slave has yet to get.
func (m *Metadata) endDurableRun() {
	if !m.cfg.Durable {
		last := max(m.storage.Store().LastStoreTime().UnixMilli(), time.Now().UnixMilli()-1)
		m.Mark.until.CompareAndSwap(stillDurable, last)
	}
}

// followMark gives a slave its master's mark.
func (m *Metadata) followMark(until int64) error {
	if m.cfg.Durable || until == neverDurable {
		return nil
	}
	m.Mark.until.Store(until)
	return m.SaveMark()
}

// mergeMark gives a master the mark of another replica, if that covers more. Persist saves it.
func (m *Metadata) mergeMark(until int64) {
	if until > max(m.Mark.until.Load(), neverDurable) {
		m.Mark.until.Store(until)
	}
	m.endDurableRun()
}
