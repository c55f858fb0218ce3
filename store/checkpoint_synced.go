package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

const (
	syncedName    = "synced"   // in the commit log's directory
	syncedMagic   = 0x504D5153 // "PMQS"
	syncedVersion = 1
	syncedSlot    = 32            // bytes of a slot
	syncedStride  = vfs.BlockSize // distance between the slots, so that they share no sector
	syncedSize    = syncedStride + syncedSlot
)

// syncedMark is the file commitlog/synced, which holds the last known durable position. It is part of the log. It
// shows that the log's end was synced, as later entries and headers do for the rest. Without it, recovery relies on
// those and on the checkpoint.
//
// Its two slots are overwritten and synced in turn, so one survives any failed write. The valid slot with the higher
// sequence counts. Its value is true before the write and stays true, so a lost or early write is harmless.
//
//	magic 4, version 4, position 8, sequence 8, zeros 4
//	CRC-32C of all before 4
type syncedMark struct {
	path string
	disk vfs.FS

	// position is the value in the file, or 0 without a file. Only the janitor, Open and Close write it.
	position atomic.Int64
	sequence uint64
	whole    bool // there is a file with a valid slot
}

// load reads the mark of a commit log. It ignores a file that is missing or has another version.
func (m *syncedMark) load(dir string, disk vfs.FS) error {
	m.path, m.disk = filepath.Join(dir, syncedName), disk
	b, err := vfs.ReadFile(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if len(b) != syncedSize {
		return nil
	}
	for _, slot := range [][]byte{b[:syncedSlot], b[syncedStride:]} {
		if position, sequence, ok := parseSyncedSlot(slot); ok && (!m.whole || sequence > m.sequence) {
			m.whole, m.sequence = true, sequence
			m.position.Store(position)
		}
	}
	return nil
}

// isOfSnapshot reports whether a Snapshot wrote the mark. No other mark has sequence 0.
func (m *syncedMark) isOfSnapshot() bool { return m.whole && m.sequence == 0 }

// raise advances the mark to a position, if it is lower. After an error the old value remains.
func (m *syncedMark) raise(position int64) error {
	if position <= m.position.Load() {
		return nil
	}
	write := m.overwrite
	if !m.whole {
		write = m.create
	}
	if err := write(position); err != nil {
		return err
	}
	m.whole = true
	m.sequence++
	m.position.Store(position)
	return nil
}

func (m *syncedMark) create(position int64) error {
	b := make([]byte, syncedSize)
	copy(b[m.next():], syncedSlotOf(position, m.sequence+1))
	return replaceFile(m.path, b, m.disk)
}

// next returns where to write the next slot: never over the current one.
func (m *syncedMark) next() int64 { return int64((m.sequence + 1) % 2 * syncedStride) }

func (m *syncedMark) overwrite(position int64) error {
	f, err := m.disk.Open(m.path)
	if errors.Is(err, fs.ErrNotExist) {
		return m.create(position) // the file was removed from outside
	}
	if err != nil {
		return err
	}
	err = m.disk.Overwrite(f, syncedSlotOf(position, m.sequence+1), m.next())
	if err == nil {
		err = m.disk.SyncFile(f)
	}
	return errors.Join(err, f.Close())
}

func syncedSlotOf(position int64, sequence uint64) []byte {
	be := binary.BigEndian
	b := be.AppendUint32(nil, syncedMagic)
	b = be.AppendUint32(b, syncedVersion)
	b = be.AppendUint64(b, uint64(position))
	b = be.AppendUint64(b, sequence)
	b = be.AppendUint32(b, 0)
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func parseSyncedSlot(b []byte) (position int64, sequence uint64, ok bool) {
	be := binary.BigEndian
	position, sequence = int64(be.Uint64(b[8:])), be.Uint64(b[16:])
	return position, sequence, be.Uint32(b) == syncedMagic && be.Uint32(b[4:]) == syncedVersion && position > 0 &&
		be.Uint32(b[syncedSlot-4:]) == crc32.Checksum(b[:syncedSlot-4], castagnoli)
}

// lower lowers both slots of commitlog/synced, because the older slot counts if the newer one is corrupt.
func (m *syncedMark) lower(position int64) error {
	if !m.whole || m.position.Load() <= position {
		return nil
	}
	if position < 1 {
		err := m.disk.Remove(m.path)
		return errors.Join(err, m.disk.SyncDir(filepath.Dir(m.path)))
	}
	for range 2 {
		if err := m.overwrite(position); err != nil {
			return err
		}
		m.sequence++
	}
	m.position.Store(position)
	return nil
}
