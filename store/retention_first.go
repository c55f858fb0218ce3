package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

const (
	firstMagic   = 0x504D5146 // "PMQF"
	firstVersion = 1
)

// firstMark is the file commitlog/first, which holds the start of the log once files have been deleted. It is part of
// the log, and is written before any file is removed. A file below it is thus a leftover, and a log that starts above
// it is corrupt.
//
// It also holds the next offset of each queue that has no known durable record left, which nothing else in the log
// records.
//
//	magic 4, version 4, position 8, bytes 8, epoch 8, number of queues 4
//	per queue: length of topic 4, topic, queue id 8, next offset 8
//	CRC-32C of all before 4
type firstMark struct {
	position int64 // of the first record, or of the next one in an empty log
	bytes    int64 // size of all files before it
	epoch    int64
	queues   []queueStart
}

// queueStart is the offset of a queue's first stored record, or of its next one.
type queueStart struct {
	key  consumequeue.Key
	next int64
}

func (m *firstMark) encode() []byte {
	be := binary.BigEndian
	b := be.AppendUint32(nil, firstMagic)
	b = be.AppendUint32(b, firstVersion)
	b = be.AppendUint64(b, uint64(m.position))
	b = be.AppendUint64(b, uint64(m.bytes))
	b = be.AppendUint64(b, uint64(m.epoch))
	b = be.AppendUint32(b, uint32(len(m.queues)))
	for _, q := range m.queues {
		b = be.AppendUint32(b, uint32(len(q.key.Topic)))
		b = append(b, q.key.Topic...)
		b = be.AppendUint64(b, uint64(q.key.ID))
		b = be.AppendUint64(b, uint64(q.next))
	}
	return be.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// parseFirst decodes a firstMark. ok is false unless the input is one whole mark of this version.
func parseFirst(b []byte) (m *firstMark, ok bool) {
	if len(b) < 4 {
		return nil, false
	}
	body, sum := b[:len(b)-4], binary.BigEndian.Uint32(b[len(b)-4:])
	r := checkpointReader{b: body}
	if r.u32() != firstMagic || r.u32() != firstVersion || crc32.Checksum(body, castagnoli) != sum {
		return nil, false
	}
	m = &firstMark{position: r.i64(), bytes: r.i64(), epoch: r.i64()}
	queues := r.count(4 + 8 + 8)
	for i := 0; i < queues && !r.bad; i++ {
		var q queueStart
		q.key.Topic = string(r.bytes(r.count(1)))
		id := r.i64()
		q.key.ID, q.next = int(id), r.i64()
		if id > math.MaxInt32 {
			return nil, false
		}
		m.queues = append(m.queues, q)
	}
	return m, !r.bad && len(r.b) == 0 && m.position > 0
}

// loadFirst reads the mark of a commit log, or returns nil without one. bad means that the mark is corrupt.
func loadFirst(dir string) (m *firstMark, bad bool, err error) {
	b, err := vfs.ReadFile(filepath.Join(dir, commitlog.FirstName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, err
	}
	m, ok := parseFirst(b)
	return m, !ok, nil
}

// save replaces the mark of a commit log.
func (m *firstMark) save(dir string, disk vfs.FS) error {
	return replaceFile(filepath.Join(dir, commitlog.FirstName), m.encode(), disk)
}
