package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	pausesName    = "pauses"
	pausesMagic   = 0x504D5150 // "PMQP"
	pausesVersion = 1
	// minPause is the shortest pause that is worth a newer storage format, in milliseconds.
	minPause = 1000
)

// pause is a period that does not count towards the age of earlier records, in Unix milliseconds.
type pause struct{ from, to int64 }

// pauses is the content of the file "pauses".
//
//	magic 4, version 4, time of the snapshot or 0 once it was opened 8, number of pauses 4
//	per pause: from 8, to 8
//	CRC-32C of all before 4
type pauses struct {
	base
	format *formatFile

	list atomic.Pointer[[]pause] // sorted and disjoint

	turn    chan struct{} // one slot, held for a change and for a write of the file
	unsaved atomic.Bool
}

// Period is a span of time.
type Period = struct{ From, To time.Time }

// Pauses returns the periods that do not count towards the age of records. Each lasts
// from a [Snapshot] to the first Open of its files.
func (s *Store) Pauses() (list []Period) {
	for _, p := range s.pauses.all() {
		list = append(list, Period{time.UnixMilli(p.from), time.UnixMilli(p.to)})
	}
	return list
}

// AddPauses merges the [Store.Pauses] of another replica of the log into this store's. If they
// cannot be saved, they apply nevertheless and the store tries again.
func (s *Store) AddPauses(list []Period) {
	for _, p := range list {
		s.pauses.add(pause{max(millisOf(p.From), 0), millisOf(p.To)})
	}
	if !s.health.closed.Load() {
		s.pauses.save()
	}
}

func (p *pauses) all() []pause {
	if list := p.list.Load(); list != nil {
		return *list
	}
	return nil
}

func (p *pauses) add(added pause) {
	p.turn <- struct{}{}
	defer func() { <-p.turn }()
	if added.to < added.from || added.to-added.from < minPause {
		return
	}
	var merged []pause
	all := append(slices.Clone(p.all()), added)
	slices.SortFunc(all, func(a, b pause) int { return cmp.Compare(a.from, b.from) })
	for _, next := range all {
		if last := len(merged) - 1; last >= 0 && next.from <= merged[last].to {
			merged[last].to = max(merged[last].to, next.to)
		} else {
			merged = append(merged, next)
		}
	}
	if !slices.Equal(merged, p.all()) {
		p.list.Store(&merged)
		p.unsaved.Store(true)
	}
}

// cutoff returns the store time before which records are older than a retention.
func (p *pauses) cutoff(retention time.Duration) int64 {
	now := nowMillis()
	cutoff := now - retention.Milliseconds()
	for _, e := range slices.Backward(p.all()) {
		if to := min(e.to, now); cutoff < to && e.from < to {
			cutoff -= to - e.from
		}
	}
	return cutoff
}

// load reads the file when the store opens, and ends the pause of a snapshot. Earlier
// releases did not record its time, so the pause of their snapshots begins at lastStored.
func (p *pauses) load(isSnapshot bool, lastStored int64) error {
	path := filepath.Join(p.cfg.Dir, pausesName)
	data, err := vfs.ReadFile(path)
	since, list, ok := parsePauses(data)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		ok = true
		if isSnapshot {
			since = lastStored
		}
	case err != nil:
		return fmt.Errorf("read %s: %w", pausesName, err)
	}
	if !ok {
		p.cfg.Logger.Warn("store: a corrupt file is replaced; the age of all records restarts", "file", path)
		since = 1
	}
	p.list.Store(&list)
	p.unsaved.Store(since > 0)
	if since > 0 && p.log.Written() >= p.log.First() {
		p.add(pause{since, nowMillis()})
	}
	p.save()
	return nil
}

// save saves what has changed. The janitor repeats it after an error.
func (p *pauses) save() {
	if !p.unsaved.Load() || p.health.readOnly != nil {
		return
	}
	var err error
	if len(p.all()) > 0 { // earlier releases would delete the records too early
		err = p.format.save(recordFormat, false)
	}
	p.turn <- struct{}{}
	if err == nil && (len(p.all()) == 0 || p.format.version.Load() >= recordFormat) { // else one was added meanwhile
		err = replaceFile(filepath.Join(p.cfg.Dir, pausesName), encodePauses(0, p.all()), p.log.Disk)
		p.unsaved.Store(err != nil)
	}
	<-p.turn
	if err != nil && !IsDiskFull(err) { // a full disk is reported anyway
		p.cfg.Logger.Warn("store: cannot save how long a restored backup was unused; retrying later", "dir", p.cfg.Dir, "err", err)
	}
}

func encodePauses(snapshotAt int64, list []pause) []byte {
	be := binary.BigEndian
	b := be.AppendUint32(be.AppendUint32(nil, pausesMagic), pausesVersion)
	b = be.AppendUint32(be.AppendUint64(b, uint64(snapshotAt)), uint32(len(list)))
	for _, p := range list {
		b = be.AppendUint64(be.AppendUint64(b, uint64(p.from)), uint64(p.to))
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func parsePauses(b []byte) (snapshotAt int64, list []pause, ok bool) {
	if len(b) < 4 {
		return 0, nil, false
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	r := checkpointReader{b: body}
	if r.u32() != pausesMagic || r.u32() != pausesVersion || crc32.Checksum(body, castagnoli) != sum {
		return 0, nil, false
	}
	snapshotAt = r.i64()
	for range r.count(8 + 8) {
		list = append(list, pause{r.i64(), r.i64()})
	}
	if r.bad || len(r.b) > 0 {
		return 0, nil, false
	}
	return snapshotAt, list, true
}
