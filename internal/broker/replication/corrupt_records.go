package replication

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/ha"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A master that meets a corrupt record takes another replica's copy. Records of the same
// position and epoch are equal.

// HasCopies reports whether another replica may hold records of this log.
func (r *Replica) HasCopies() bool { return !r.Standalone() && r.lastEpoch() > 0 }

// ReadIntact returns, at a master, another replica's copy of the records from a corrupt one
// on, and repairs that record if it can.
func (r *Replica) ReadIntact(from int64) (b ha.Batch, ok bool) {
	b, _ = r.findCopy(from)
	return b, len(b.Records) > 0
}

// IsLost reports whether a master's read of a position has failed with err because no replica has the record intact.
func (r *Replica) IsLost(position int64, err error) bool {
	if corrupt := errors.Is(err, store.ErrDamaged); !corrupt || !r.HasCopies() {
		return corrupt
	}
	_, none := r.findCopy(position)
	return none
}

// Get is Store.Get that takes a corrupt record from another replica. At the end of a queue
// it fails if corruption hides the rest of the master's log.
func (r *Replica) Get(st *store.Store, q store.GetRequest) (store.GetResult, error) {
	got, err := st.Get(q)
	if len(got.Lost) > 0 {
		r.env.Log.Warn("a read passes lost messages", "topic", q.Topic, "queue", q.QueueID, "first", got.Lost[0], "count", len(got.Lost), risk.Lost())
	}
	if err == nil && len(got.Records) == 0 && q.Offset >= got.Max && r.storage.ReadOnly() && r.Role().Master &&
		!message.IsRetryTopic(q.Topic) { // its error would precede the readable messages of the group's topics
		// Consumers try the other replicas. They skip nothing, because the text names no record.
		return got, fmt.Errorf("%w: the log ends early, so the queue may have more messages: %w", store.ErrDamaged, st.Err())
	}
	if !errors.Is(err, store.ErrDamaged) {
		return got, err
	}
	u, found := firstMatch(st, q) // only its corruption fails a Get
	if !found {
		return got, err
	}
	intact, ok := r.ReadIntact(u.Position)
	if !ok {
		return got, err
	}
	record := store.RecordIn(q.Topic, intact.Records[0])
	if len(record) != u.Size {
		return got, err
	}
	return store.GetResult{
		Status: store.GetFound, Records: [][]byte{record}, Next: u.Offset + 1,
		Min: st.MinOffset(q.Topic, q.QueueID), Max: st.MaxOffset(q.Topic, q.QueueID),
	}, nil
}

// firstMatch returns the consume-queue entry of the first record that q selects.
func firstMatch(st *store.Store, q store.GetRequest) (store.Unit, bool) {
	for offset := q.Offset; ; {
		units, err := st.Units(q.Topic, q.QueueID, offset, 1)
		if err != nil || len(units) == 0 {
			return store.Unit{}, false
		}
		if u := units[0]; u.Size > 0 && (q.Match == nil || q.Match(u.TagsCode)) {
			return u, true
		}
		offset = units[0].Offset + 1
	}
}

// readLog is Store.ReadLog that stops before a corrupt record, unless that is the first.
func (r *Replica) readLog(from int64, maxBytes int) (ha.Batch, error) {
	for ; ; maxBytes /= 2 {
		if b, err := r.store().ReadLog(from, maxBytes); maxBytes <= 1 || !errors.Is(err, store.ErrDamaged) {
			return ha.Batch(b), err
		}
	}
}

// findCopy returns no records if no replica has provided the first. none then reports that
// every replica has responded.
func (r *Replica) findCopy(from int64) (b ha.Batch, none bool) {
	if !r.Role().Master || !r.HasCopies() {
		return b, false
	}
	b.First = from
	last := r.storage.Written()
	for _, e := range r.store().Epochs() {
		if e.First > from {
			last = e.First - 1
			break
		}
		b.Epoch = e.Number
	}
	ctx := r.env.Tasks.Context()
	peers, absent := r.dialPeers(ctx, protocol.ReadReplicaRequest{From: from})
	defer closePeers(peers)
	for _, p := range peers {
		records := p.log.Records[:max(0, min(int64(len(p.log.Records)), last-from+1))]
		if lost := slices.IndexFunc(records, store.IsLostEntry); lost >= 0 {
			records = records[:lost]
		}
		if len(records) > 0 && p.log.Epoch == b.Epoch {
			b.Records = records
			if err := r.store().RestoreRecord(ctx, from, records[0]); err != nil {
				r.env.Log.Warn("a corrupt record is read from another replica, but not repaired", "position", from, "err", err, risk.Unprotected())
			}
			return b, false
		}
	}
	corrupt, silent := countCorrupt(absent)
	return b, silent == 0 && r.allOthers(len(peers)+corrupt)
}

// countCorrupt sorts the failures of dialPeers into corruption and the rest.
func countCorrupt(absent error) (corrupt, other int) {
	errs := []error{absent}
	if joined, ok := absent.(interface{ Unwrap() []error }); ok {
		errs = joined.Unwrap()
	}
	for _, err := range errs {
		if e, ok := errors.AsType[*protocol.Error](err); ok && strings.Contains(e.Remark, remark.Corrupt) {
			corrupt++
		} else if err != nil {
			other++
		}
	}
	return corrupt, other
}
