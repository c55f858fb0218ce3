package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A log entry deletes (drops) a topic. From its position on, the topic's queues are empty and restart at offset 0. No
// other file records the deletion: replay, Check and scans apply it when they reach the entry, which also updates
// older copies of derived files. Its record:
//
//	 0  u32  TOTALSIZE
//	 4  u32  MAGIC 0xDAA320F3
//	 8  u64  position
//	16  u64  store time, milliseconds
//	24       20 zeros: no record is shorter than a lost entry
//	44  u16  length of the topic
//	46       the topic
//
// Earlier records stay readable by position and by key until their files are deleted.
//
// The queues leave the table when the entry gets its position, under appender.mu, because later appends must get
// offsets of the new queues. Their memory is released once the entry is written. If the write fails, Repair restores
// them.
//
// Rejected: a separate file, which would have to match the log after any crash; continuing the old offsets, which
// consumers of the new topic would mistake for progress.

const dropFixed = 46 // bytes of a drop record before its topic

func isDrop(rec []byte) bool { return binary.BigEndian.Uint32(rec[4:]) == commitlog.MagicDrop }

// appendDrop appends the record that drops a topic. patchDrop sets its position and store time.
func appendDrop(dst []byte, topic string) []byte {
	be := binary.BigEndian
	dst = be.AppendUint32(dst, uint32(dropFixed+len(topic)))
	dst = be.AppendUint32(dst, commitlog.MagicDrop)
	dst = append(dst, make([]byte, 36)...)
	dst = be.AppendUint16(dst, uint16(len(topic)))
	return append(dst, topic...)
}

// patchDrop fills in what an append assigns.
func patchDrop(rec []byte, position, storeTime int64) {
	binary.BigEndian.PutUint64(rec[8:], uint64(position))
	binary.BigEndian.PutUint64(rec[16:], uint64(storeTime))
}

// dropRecord is the content of a drop record.
type dropRecord struct {
	position, storeTime int64
	topic               string
}

// parseDrop reads a record for which isDrop is true.
func parseDrop(rec []byte) (d dropRecord, ok bool) {
	if len(rec) <= dropFixed {
		return dropRecord{}, false
	}
	be := binary.BigEndian
	d = dropRecord{position: int64(be.Uint64(rec[8:])), storeTime: int64(be.Uint64(rec[16:])), topic: string(rec[dropFixed:])}
	return d, d.position >= 1 && d.storeTime >= 0 && int(be.Uint16(rec[44:])) == len(d.topic) && int(be.Uint32(rec)) == len(rec)
}

// unwrittenDrop is a drop whose entry has a position and is not written yet.
type unwrittenDrop struct {
	position int64
	queues   []*consumequeue.Queue // removed from the table by the drop
}

// DropTopic deletes all queues of a topic, if it has any. The next record of each queue gets
// offset 0. Earlier records stay readable by position and by key until their files are deleted.
// A concurrent append is ordered either before or after the deletion.
//
// It returns when the deletion is synced, regardless of Config.SyncFlush, or in an ephemeral
// store when it is written. Readers may see it slightly earlier. Errors: those of
// [Store.Append]. After [ErrFlushTimeout] the deletion is in effect but may be unsynced. After
// any other error the outcome is unknown. It may use the reserve of AppendOptions. Java: DefaultMessageStore.deleteTopics.
//
// Differs: RocketMQ removes the queues' files, and a replay of the log after a crash restores
// their old records.
func (s *Store) DropTopic(ctx context.Context, topic string) error {
	return s.drop(ctx, topic, math.MaxInt64, !s.cfg.Throwaway)
}

// DropQueue is DropTopic for a topic with one queue, such as a light queue. It does nothing and returns false
// if [Store.NextOffset] exceeds end, so it deletes no concurrent append. It does not wait for a sync.
func (s *Store) DropQueue(ctx context.Context, topic string, end int64) (dropped bool, _ error) {
	err := s.drop(ctx, topic, end, false)
	if errors.Is(err, errQueueGrew) {
		return false, nil
	}
	return err == nil, err
}

var errQueueGrew = errors.New("store: the queue has grown")

func (s *Store) drop(ctx context.Context, topic string, end int64, sync bool) error {
	if topic == "" || len(topic) > maxDropTopic {
		return fmt.Errorf("store: delete a topic whose name has %d bytes: %w", len(topic), ErrBadBatch)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	if s.health.closed.Load() {
		return ErrClosed
	}
	if !s.queues.Has(topic) && !s.HasState() { // a prepared record has no queue
		return nil
	}
	b := s.NewBatch()
	b.drop = true
	b.dropEnd = end
	b.topic = topic
	b.queueID = 0
	b.silent = 1
	b.buf = appendDrop(append(b.buf, make([]byte, commitlog.Headroom)...), topic)
	b.bytes = len(b.buf) - commitlog.Headroom
	b.records = append(b.records, batchRecord{at: commitlog.Headroom, size: b.bytes, silent: true})
	_, err := s.appender.appendBatch(ctx, b, sync, AppendOptions{Frees: true})
	return err
}

// outdatedLocked returns an error if a queue of a drop or a compaction has changed since it was prepared.
func (a *appender) outdatedLocked(b *Batch) error {
	for _, q := range b.compacts {
		if q.Dropped {
			return errQueueDropped
		}
	}
	if q := a.queues.Find(b.topic, 0); b.drop && q != nil && q.Next > b.dropEnd {
		return errQueueGrew
	}
	return nil
}

// maxDropTopic is the longest topic name that the length field can hold.
const maxDropTopic = 1<<16 - 1

// dropLocked removes a topic's queues from the table, for a drop that just got its position.
func (a *appender) dropLocked(topic string, position int64) {
	// This comes first: a checkpoint without the queues must not be for an earlier position.
	a.dispatcher.dropped.Store(position)
	gone := a.queues.Drop(topic)
	for _, q := range gone {
		q.Dropped = true
	}
	a.mu.drops = append(a.mu.drops, unwrittenDrop{position: position, queues: gone})
}

// dropWritten releases the memory of dropped queues.
func (a *appender) dropWritten(position int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.mu.drops) > 0 && a.mu.drops[0].position <= position { // they are in log order
		a.queues.Free(a.mu.drops[0].queues)
		a.mu.drops[0], a.mu.drops = unwrittenDrop{}, a.mu.drops[1:]
	}
}

// queueBeforeDrop is dispatcher.queueBefore for a position that precedes a topic deletion.
func (a *appender) queueBeforeDrop(key consumequeue.Key, position int64) *consumequeue.Queue {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range a.mu.drops {
		if d.position < position {
			continue
		}
		for _, q := range d.queues {
			if q.Key == key {
				return q
			}
		}
	}
	return a.queues.Ensure(key.Topic, key.ID)
}

// undoDropsLocked restores the queues of unwritten drops. No later entry was written either.
func (a *appender) undoDropsLocked(written int64) {
	for _, d := range slices.Backward(a.mu.drops) { // the first drop removed the queues with records
		a.queues.PutBack(d.queues)
		for _, q := range d.queues {
			q.Dropped = false
		}
	}
	a.mu.drops = nil
	a.dispatcher.dropped.Store(min(a.dispatcher.dropped.Load(), written))
}

// keysOfTopic returns a topic's keys in m. Lite topics are deleted in large numbers, and need no
// scan because they have only queue 0.
func keysOfTopic[V any](m map[consumequeue.Key]V, topic string) (keys []consumequeue.Key) {
	if only := (consumequeue.Key{Topic: topic}); lite.IsQueue(topic) {
		if _, ok := m[only]; ok {
			keys = append(keys, only)
		}
		return keys
	}
	for key := range m {
		if key.Topic == topic {
			keys = append(keys, key)
		}
	}
	return keys
}

func deleteTopic[V any](m map[consumequeue.Key]V, topic string) {
	for _, key := range keysOfTopic(m, topic) {
		delete(m, key)
	}
}
