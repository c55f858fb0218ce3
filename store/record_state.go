package store

import (
	"context"

	"github.com/pocketmq/pocketmq/message"
)

// A state record opens or closes an entry in state that the store's owner derives from
// the log, such as open transactions. The store reports these records and keeps the part
// of the log that the owner pins, but does not interpret them.

// StateDir is the subdirectory in which the store's user caches state derived from the log.
// [Clear] and a salvage remove it.
const StateDir = "state"

// StateChange is a log entry that affects derived state: a topic deletion, or a record
// that is prepared, is rolled back or has a PreparedTransactionOffset.
type StateChange struct {
	Position     int64
	Record       message.View // valid during the call only; nil for a deletion
	DroppedTopic string
}

func isStateRecord(sysFlag int32, preparedOffset int64) bool {
	return undispatched(sysFlag) || preparedOffset != 0
}

// report calls f if the entry is a state change.
func (r *slot) report(f func(StateChange)) {
	switch {
	case r.kind == slotDrop:
		f(StateChange{Position: r.unit.Position, DroppedTopic: r.key.Topic})
	case r.state != nil:
		f(StateChange{Position: r.unit.Position, Record: r.state})
	}
}

// HasState reports whether the log has ever held a state record.
func (s *Store) HasState() bool { return s.format.hasState() }

// ReplayState calls f for each dispatched state change after a position, in log order.
// Errors: that of ctx and those of [Store.ReadLog].
func (s *Store) ReplayState(ctx context.Context, after int64, f func(StateChange)) error {
	s.retention.pin()
	defer s.retention.unpin()
	for at, end := max(after+1, s.log.First()), s.dispatcher.dispatched.Load(); at <= end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := s.ReadLog(at, confirmBytes)
		if err != nil {
			return err
		}
		for _, rec := range b.Records[:min(int64(len(b.Records)), end-at+1)] {
			r, err := slotOf(s.log.Dir, at, rec)
			if err != nil {
				return err
			}
			r.report(f)
			at++
		}
	}
	return nil
}
