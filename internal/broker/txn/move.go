package txn

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A producer names its transaction by the position of the prepared record, so that position stays
// the transaction's identity when the record moves. The copy is a prepared record whose mark names it.

// propMoved holds the store time and the store host of the first record in a copy. No client sees it.
const propMoved = "__MOVED"

// Move appends the open transactions up to a position again, so that their files can be deleted.
// No topic may be deleted meanwhile.
func (s *Service) Move(ctx context.Context, upTo int64) error {
	if err := s.Log.CatchUp(ctx); err != nil {
		return err
	}
	for e := range s.State.after(0) {
		if e.Position > upTo {
			break
		}
		if s.State.StoredAt(e.Position) > upTo {
			continue
		}
		if err := s.move(ctx, e.Position); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) move(ctx context.Context, position int64) error {
	if _, err := s.Log.Replica.BeginWrite(protocol.CodeEndTransaction); err != nil {
		return err
	}
	defer s.Log.Replica.EndWrite()
	// Only an earlier record of this transaction matters, so the moves of a step can share one fsync.
	lock := s.lockOf(position)
	if err := lock.LockContext(ctx); err != nil {
		return err
	}
	defer lock.Unlock()
	if err := s.catchUp(ctx, lock); err != nil || !s.State.isOpen(position) {
		return err
	}
	v, err := s.read(position)
	if s.Log.Replica.IsLost(s.State.StoredAt(position), err) {
		defer s.wrote(lock)
		return s.Log.GiveUp(statemark.Transaction, position, err)
	} else if err != nil {
		return err
	}
	rec := statemark.Transaction.Copy(v, message.FlagTransactionPrepared)
	rec.QueueOffset = v.QueueOffset()
	first := fmt.Sprint(v.StoreTime()-s.shift(position), " ", v.StoreHost()) // the copy follows the fast-forwards so far
	rec.Properties = string(message.AppendProperty(message.AppendWithout(nil, rec.Properties, propMoved), propMoved, first))
	return s.Log.Move(rec)
}

// firstStored returns the store time and the store host of a prepared record, or of the one that it is a copy of.
func firstStored(v message.View) (millis int64, host netip.AddrPort) {
	if statemark.Closes(v) == 0 {
		return v.StoreTime(), v.StoreHost()
	}
	var text string
	_, _ = fmt.Sscan(string(property(v, propMoved)), &millis, &text) // move wrote it
	host, _ = netip.ParseAddrPort(text)
	return millis, host
}

// read returns the record at a position as it was first stored, also if the transaction has moved.
// Its errors are the store's.
func (s *Service) read(position int64) (message.View, error) {
	at := s.State.StoredAt(position)
	v, err := s.Log.Read(at)
	if now := s.State.StoredAt(position); err != nil && now != at { // it has moved meanwhile
		at = now
		v, err = s.Log.Read(at)
	}
	if err != nil || at == position {
		return v, err
	}
	rec := statemark.Transaction.Copy(v, message.FlagTransactionPrepared)
	rec.Position, rec.QueueOffset, rec.PreparedTransactionOffset = position, v.QueueOffset(), 0
	rec.StoreTime, rec.StoreHost = firstStored(v)
	rec.Properties = string(message.AppendWithout(nil, rec.Properties, propMoved))
	return message.AppendRecord(nil, &rec)
}

// Moved returns the open transaction that has moved from a position, as it was stored there. Its
// errors are the store's.
func (s *Service) Moved(position int64) (message.View, error) {
	if s.State.StoredAt(position) == position {
		return nil, store.ErrNoRecord
	}
	return s.read(position)
}

// shift returns by how many milliseconds a transaction was fast-forwarded since it was stored or moved.
func (s *Service) shift(position int64) int64 { return s.Shift(s.State.StoredAt(position)) }

// StoredAt returns the position of the latest record of a transaction.
func (s *State) StoredAt(position int64) int64 {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	return cmp.Or(s.moved[position], position)
}

// Positions returns those of the latest records of all open transactions.
func (s *State) Positions() (positions []int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for e := range s.Table.All() {
		positions = append(positions, cmp.Or(s.moved[e.Position], e.Position))
	}
	return positions
}

// Oldest implements logstate.Machine.
func (s *State) Oldest() (oldest int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	for e := range s.Table.All() {
		at, moved := s.moved[e.Position]
		if !moved { // all later entries are stored after it
			return min(cmp.Or(oldest, e.Position), e.Position)
		}
		oldest = min(cmp.Or(oldest, at), at)
	}
	return oldest
}

// moves holds the positions of the latest copies of open transactions, by their first position.
type moves map[int64]int64

// In a snapshot the moves precede the table, each after moveTag. No topic has that length.
const (
	moveTag  = 0xFFFF
	moveSize = 18
)

func (m moves) append(b []byte) []byte {
	be := binary.BigEndian
	for _, first := range slices.Sorted(maps.Keys(m)) {
		b = be.AppendUint16(b, moveTag)
		b = be.AppendUint64(b, uint64(first))
		b = be.AppendUint64(b, uint64(m[first]))
	}
	return b
}

func cutMoves(b []byte) (m moves, rest []byte) {
	be := binary.BigEndian
	m = make(moves)
	for ; len(b) >= moveSize && be.Uint16(b) == moveTag; b = b[moveSize:] {
		m[int64(be.Uint64(b[2:]))] = int64(be.Uint64(b[10:]))
	}
	return m, b
}
