package store

import (
	"bytes"
	"context"

	"github.com/pocketmq/pocketmq/message"
)

// A new reader stores an offset in each light queue. Sends leave that room only for the readers that exist.

// AdmitReaders checks that the limits have room for a first offset in each of some light queues, which may repeat.
// As for a refused message, it first deletes the records that no rule holds.
//
// The offsets must leave what an append for p does. Use [ForCleaning] for readers that Rule.NewReaders
// already counts: they only have to fit the disk. Errors: [ErrDiskFull], [ErrClosed] and that of ctx.
func (s *Store) AdmitReaders(ctx context.Context, queues []string, p Purpose) error {
	var refusal error
	for range readerAttempts {
		if err := s.Measure(ctx); err != nil {
			return err
		}
		if refusal = s.guard.ledger.admitMetadata(s.readerBytes(queues), p); refusal == nil {
			break
		}
	}
	return refusal
}

// readerAttempts allows for one measurement that shows the need, and for those that delete for it.
const readerAttempts = 3

// readerBytes returns the cost of first offsets in the light queues that have records.
func (s *Store) readerBytes(queues []string) (total int64) {
	for _, name := range queues {
		if s.MinOffset(name, 0) < s.MaxOffset(name, 0) {
			total += consumerBytes(len(name))
		}
	}
	return total
}

// newQueueBytes returns the cost of one reader in each light queue that a batch names, and that does not exist yet.
func (l *ledger) newQueueBytes(b *Batch) (total int64) {
	for _, r := range b.records {
		for name := range bytes.SplitSeq(lightQueuesOf(message.View(b.buf[r.at:r.at+r.size])), []byte{','}) {
			if len(name) > 0 && l.queues.Find(string(name), 0) == nil {
				total += consumerBytes(len(name))
			}
		}
	}
	return total
}

// admitMetadata checks the limits for a growth of the owner's files. A small one always passes, so that it can help to drain a full disk.
func (l *ledger) admitMetadata(size int64, p Purpose) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	state := l.stateLocked()
	for _, lim := range state.limits {
		if p == ForCleaning && lim.ofDir || size <= lim.unit()/2 {
			continue
		}
		ld, floor := state.load, size+lim.unit()
		if p != ForCleaning {
			floor = size + ld.debt + ld.consumed + ld.resumes + lim.shares(ld).below(p)
		}
		if lim.free < floor {
			l.mu.refusal = refusal{extra: max(floor-lim.reserved(ld), 0), at: nowMillis()}
			return l.refusalOf(lim, lim.free, floor, state.used)
		}
	}
	return nil
}
