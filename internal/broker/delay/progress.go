package delay

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// Progress persists each level's delivered offset. It is safe for concurrent use.
// Java: ScheduleMessageService.persist.
type Progress struct {
	file *statefile.File

	turn slowlock.Mutex // serializes saves; held during file I/O, taken before mu

	mu      sync.Mutex // guards the rest; writers also hold turn; a leaf
	offsets map[int]int64
	deleted deletions
	version protocol.DataVersion
}

// contents is the file format. Its levels count from 1.
type contents struct {
	DataVersion protocol.DataVersion `json:"dataVersion"`
	OffsetTable map[int]int64        `json:"offsetTable"`
	// Deleted holds the deletions. RocketMQ ignores it.
	Deleted map[string]map[int]int64 `json:"deletedTopics,omitempty"`
}

// OpenProgress loads a state file. If it is corrupt, it logs that and loads the backup, so some messages
// are redelivered. If both are corrupt, the error is statefile.ErrDamaged and names the files.
func OpenProgress(o statefile.Options) (*Progress, error) {
	p, c := &Progress{file: o.Open(), turn: slowlock.New()}, contents{}
	if err := statefile.LoadJSON(p.file, &c, "restore it from a copy, or move it away to redeliver the stored delayed messages"); err != nil {
		return nil, fmt.Errorf("delay offsets: %w", err)
	}
	if err := p.file.Damaged(); err != nil && o.Logger != nil {
		o.Logger.Warn("delay offsets restored from the backup: delayed messages delivered since are redelivered", "err", err)
	}
	p.version, p.offsets, p.deleted = c.DataVersion, levels(c.OffsetTable, -1), deletionsOf(c.Deleted)
	return p, nil
}

// levels adds shift to each level, and drops those out of range. Ours count from 0,
// RocketMQ's from 1.
func levels(offsets map[int]int64, shift int) map[int]int64 {
	out := make(map[int]int64, len(offsets))
	for level, offset := range offsets {
		if level+shift >= 0 && level+shift < math.MaxInt32 {
			out[level+shift] = offset
		}
	}
	return out
}

func deletionsOf(file map[string]map[int]int64) deletions {
	d := make(deletions, len(file))
	for topic, offsets := range file {
		d[topic] = levels(offsets, -1)
	}
	return d
}

// Snapshot returns a copy of the saved progress, for a slave. All deliveries that it
// covers are durable. Read the log position afterwards.
func (p *Progress) Snapshot() protocol.DelayProgress {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := protocol.DelayProgress{Version: p.version, Offsets: levels(p.offsets, 1)}
	if len(p.deleted) > 0 {
		out.Deleted = p.deleted.file()
	}
	return out
}

// Encode returns the saved progress in the format of its file.
func (p *Progress) Encode() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return encode(p.version, p.offsets, p.deleted)
}

// Replace saves a master's progress and version on a slave, which must not be delivering.
// Call it only once the slave's log durably has the position that the progress depends on:
// messages marked as delivered must not be lost. It blocks on file I/O.
//
// Errors: protocol.ErrStaleVersion for a former master's progress, or the save error.
// Nothing changes on an error.
func (p *Progress) Replace(all protocol.DelayProgress) error {
	p.turn.Lock()
	defer p.turn.Unlock()
	if err := all.Version.Follows(p.version, "delay offsets"); err != nil {
		return err
	}
	offsets, deleted := levels(all.Offsets, -1), deletionsOf(all.Deleted)
	if p.version == all.Version && maps.Equal(p.offsets, offsets) && p.deleted.equal(deleted) {
		return nil
	}
	return p.setLocked(all.Version, offsets, deleted)
}

// Clamp lowers offsets to the end of their level's queue, and returns how many it lowered.
// A new master needs it, because it may lack the former master's log tail. Levels count
// from 0. limit runs with other changes excluded. Nothing changes if the save fails.
func (p *Progress) Clamp(now time.Time, limit func(level int) int64) (n int, err error) {
	p.turn.Lock()
	defer p.turn.Unlock()
	offsets, deleted := maps.Clone(p.offsets), p.deleted.clone()
	for _, m := range append(slices.Collect(maps.Values(deleted)), offsets) {
		for level, at := range m {
			if end := max(limit(level), 0); at > end {
				m[level] = end
				n++
			}
		}
	}
	if n == 0 {
		return 0, nil
	}
	return n, p.setLocked(p.nextLocked(now), offsets, deleted)
}

// SetStateVersion raises the state version to the broker group's epoch and saves it. It
// ignores an older epoch.
func (p *Progress) SetStateVersion(now time.Time, state int64) error {
	p.turn.Lock()
	defer p.turn.Unlock()
	if state <= p.version.StateVersion {
		return nil
	}
	v := p.nextLocked(now)
	v.StateVersion = state
	return p.setLocked(v, p.offsets, p.deleted)
}

// nextLocked is the next version. Java: DataVersion.nextVersion.
func (p *Progress) nextLocked(now time.Time) protocol.DataVersion {
	return protocol.DataVersion{Counter: p.version.Counter + 1, StateVersion: p.version.StateVersion, Timestamp: now.UnixMilli()}
}

// setLocked saves and then publishes. It retains the maps. The caller holds turn.
func (p *Progress) setLocked(v protocol.DataVersion, offsets map[int]int64, deleted deletions) error {
	if err := p.file.Save(encode(v, offsets, deleted)); err != nil {
		return fmt.Errorf("delay offsets: %w", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.version = v
	p.offsets = offsets
	p.deleted = deleted
	return nil
}

// Deleted returns a copy of the saved deletions.
func (p *Progress) Deleted() deletions {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.deleted.clone()
}

// Offset returns a level's saved offset, or 0. Levels count from 0. The offset may be
// outside the level's queue.
func (p *Progress) Offset(level int) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.offsets[level]
}

// Save saves the offsets and deletions if they have changed. It blocks on file I/O.
func (p *Progress) Save(now time.Time, next []int64, deleted deletions) error {
	p.turn.Lock()
	defer p.turn.Unlock()
	if p.saved(next, deleted) {
		return nil
	}
	offsets := maps.Clone(p.offsets)
	for level, offset := range next {
		delete(offsets, level)
		if offset != 0 {
			offsets[level] = offset
		}
	}
	return p.setLocked(p.nextLocked(now), offsets, deleted.clone())
}

// Delete saves a topic's deletion, given each level's end. No Service may be running.
func (p *Progress) Delete(now time.Time, topic string, end []int64) error {
	next, deleted := make([]int64, len(end)), p.Deleted()
	for level := range next {
		next[level] = p.Offset(level)
	}
	deleted.add(topic, next, end)
	return p.Save(now, next, deleted)
}

// saved reports whether the arguments equal the saved state.
func (p *Progress) saved(next []int64, deleted deletions) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.deleted.equal(deleted) {
		return false
	}
	for level, offset := range next {
		if p.offsets[level] != offset {
			return false
		}
	}
	return true
}

// encode omits levels at offset 0.
func encode(v protocol.DataVersion, offsets map[int]int64, deleted deletions) []byte {
	out := fmt.Appendf(nil, `{"dataVersion":{"counter":%d,"stateVersion":%d,"timestamp":%d},"offsetTable":{`, v.Counter, v.StateVersion, v.Timestamp)
	var entries []string
	for _, level := range slices.Sorted(maps.Keys(offsets)) {
		if offsets[level] != 0 {
			entries = append(entries, fmt.Sprintf(`"%d":%d`, level+1, offsets[level]))
		}
	}
	out = fmt.Appendf(out, "%s}", strings.Join(entries, ","))
	if len(deleted) > 0 {
		text, _ := json.Marshal(deleted.file()) // names and numbers
		out = append(append(out, `,"deletedTopics":`...), text...)
	}
	return append(out, '}')
}

// file converts d to the file format.
func (d deletions) file() map[string]map[int]int64 {
	out := make(map[string]map[int]int64, len(d))
	for topic, offsets := range d {
		out[topic] = levels(offsets, 1)
	}
	return out
}
