package store

import (
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// maxBatchKeep is the largest buffer that a batch keeps for its next use.
const maxBatchKeep = 1 << 20

// Batch holds encoded records of one queue for a single append. [Store.NewBatch] creates it,
// Add fills it and [Store.Append] consumes it. An unused batch needs no cleanup. A Batch is not
// safe for concurrent use.
type Batch struct {
	pool     *sync.Pool
	topic    string
	queueID  int32
	buf      []byte // headroom and record, in turn
	records  []batchRecord
	bytes    int
	hashes   []uint32                                 // of the keys of all records
	prefix   uint32                                   // topicHash of topic
	silent   int                                      // records that get no queue offset
	drop     bool                                     // its one record drops the topic
	dropEnd  int64                                    // with drop: the highest next offset that queue 0 may have
	format   int                                      // the format that its records need; 0 = any
	light    []lightTarget                            // of all records
	compacts map[consumequeue.Key]*consumequeue.Queue // its entries are copies or sweeps of these queues
	rolls    bool                                     // see appender.beginWrite
	counter  *atomic.Int64                            // see Number

	remeasured bool      // its admission has waited for a measurement
	waitsUntil time.Time // see spaceDeadline

	// Set by Append, under appender.mu.
	queue     *consumequeue.Queue
	offset    int64 // queue offset of the first record that gets one
	number    int64 // from counter
	position  int64 // of the first record
	storeTime int64 // milliseconds
}

// batchRecord is a record inside the buffer of a batch.
type batchRecord struct {
	at, size  int
	tags      int64
	keys      int // hashes
	light     int // light queues; the buffer has room for their offsets after the record
	silent    bool
	state     bool
	compacted bool
}

// NewBatch returns an empty batch. It reuses the memory of appended batches.
func (s *Store) NewBatch() *Batch { return s.appender.newBatch() }

func (a *appender) newBatch() *Batch {
	if b, ok := a.batches.Get().(*Batch); ok {
		return b
	}
	return &Batch{pool: &a.batches}
}

// Add encodes r into the batch and retains only its topic. It ignores QueueOffset, Position and
// StoreTime, which Append assigns. A prepared or rolled-back transaction record gets no queue
// offset and enters no queue. Any other record also enters the light queues that its properties
// list, unless [message.HoldsCopies] is true for its topic.
//
// Errors: [ErrBadBatch] if r is not in the first record's queue, and those of
// [message.AppendRecord]. The batch is then unchanged.
func (b *Batch) Add(r *message.Record) error { return b.AddWith(r, "") }

// AddWith is like Add, but appends extra to the record's properties. It does not search extra
// for keys, tags or light queues. The total is limited to message.MaxPropertiesLength bytes.
func (b *Batch) AddWith(r *message.Record, extra string) error {
	if extra != "" && len(r.Properties)+len(extra) > message.MaxPropertiesLength {
		return fmt.Errorf("store: properties of %d and %d bytes are too long together: %w", len(r.Properties), len(extra), ErrBadBatch)
	}
	switch {
	case r.QueueID < 0:
		return fmt.Errorf("store: queue id %d of topic %q is negative: %w", r.QueueID, r.Topic, ErrBadBatch)
	case len(b.records) == 0:
		b.topic, b.queueID, b.prefix = r.Topic, r.QueueID, keyindex.TopicHash(r.Topic)
	case b.queueID != r.QueueID || b.topic != r.Topic:
		return fmt.Errorf("store: a record of topic %q queue %d in a batch of topic %q queue %d; use one batch per queue: %w",
			r.Topic, r.QueueID, b.topic, b.queueID, ErrBadBatch)
	}
	rec := batchRecord{at: len(b.buf) + commitlog.Headroom, silent: undispatched(r.SysFlag)}
	var x indexed
	if !rec.silent {
		x = indexedOf(r.Properties)
	}
	var light []string
	room := 0
	if x.light != "" && !message.HoldsCopies(r.Topic) {
		var err error
		if r, light, err = withLightQueues(r, x.light); err != nil {
			return err
		}
		rec.light, room = len(light), lightOffsetsRoom(len(light))
	}
	if need := rec.at + message.RecordSize(r) + len(extra) + room; cap(b.buf) < need {
		b.buf = append(make([]byte, 0, max(need, 2*cap(b.buf))), b.buf...)
	}
	buf, err := message.AppendRecord(b.buf[:rec.at], r)
	if err != nil {
		return err
	}
	if extra != "" {
		size := len(r.Properties) + len(extra)
		buf = append(buf, extra...)
		binary.BigEndian.PutUint16(buf[len(buf)-size-2:], uint16(size))
		binary.BigEndian.PutUint32(buf[rec.at:], uint32(len(buf)-rec.at))
	}
	b.buf, rec.size = buf[:len(buf)+room], len(buf)-rec.at
	if flags := message.View(buf[rec.at:]).SysFlag(); (flags&message.FlagLightQueues != 0) != (rec.light > 0) {
		binary.BigEndian.PutUint32(buf[rec.at+recordSysFlagAt:], uint32(flags^message.FlagLightQueues))
	}
	for _, name := range light {
		b.light = append(b.light, lightTarget{name: name})
	}
	rec.state = isStateRecord(r.SysFlag, r.PreparedTransactionOffset)
	if rec.silent {
		b.silent++
	} else {
		before := len(b.hashes)
		b.hashes = x.appendHashes(b.hashes, b.prefix)
		rec.tags, rec.keys, rec.compacted = x.tags, len(b.hashes)-before, isCompacted(r.SysFlag, r.Topic)
	}
	if rec.state || rec.compacted || rec.light > 0 {
		b.format = stateFormat
	}
	b.records = append(b.records, rec)
	b.bytes += rec.size
	return nil
}

// undispatched reports whether a record belongs to a prepared or rolled-back transaction. Java:
// CommitLogDispatcherBuildConsumeQueue.
func undispatched(sysFlag int32) bool {
	t := sysFlag & message.FlagTransactionMask
	return t == message.FlagTransactionPrepared || t == message.FlagTransactionRollback
}

// isCompacted reports whether a record makes its queue a compacted one.
func isCompacted(sysFlag int32, topic string) bool {
	return sysFlag&message.FlagCompacted != 0 && !message.HoldsCopies(topic) && !message.IsLightQueue(topic)
}

// isPlain reports whether each record only enters the batch's queue, with its tag.
func (b *Batch) isPlain() bool {
	return b.format == 0 && b.silent == 0 && !b.drop && b.compacts == nil && b.topic != message.ScheduleTopic
}

// Number makes Append take the next value of counter, in log order, and store it in the
// queue offset field of the batch's records that enter no queue.
func (b *Batch) Number(counter *atomic.Int64) { b.counter = counter }

// Len returns the number of records.
func (b *Batch) Len() int { return len(b.records) }

// Bytes returns the size of the encoded records.
func (b *Batch) Bytes() int { return b.bytes }

// Reset empties the batch and keeps its memory.
func (b *Batch) Reset() {
	b.topic, b.queue = "", nil
	b.buf = b.buf[:0]
	b.records = b.records[:0]
	b.hashes = b.hashes[:0]
	b.bytes = 0
	b.silent = 0
	b.drop = false
	b.format = 0
	b.counter = nil
	b.number = 0
	b.remeasured = false
	b.waitsUntil = time.Time{}
	clear(b.light)
	b.light = b.light[:0]
	b.compacts = nil
	b.rolls = false
}

// recycle releases the memory for the next batch.
func (b *Batch) recycle() {
	if cap(b.buf) > maxBatchKeep {
		return
	}
	b.Reset()
	b.pool.Put(b)
}
