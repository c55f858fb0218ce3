package txn

import (
	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/message"
)

// claimOrphans notes where the transactions of earlier runs end, if their producers have ended too.
func (s *Service) claimOrphans() {
	var end int64
	if s.Log.Replica.LacksRecords() == nil && s.Orphans.Claim() {
		end = s.Log.Storage.Written()
	}
	s.orphansEnd.Store(end)
}

// isOrphan reports whether a transaction's producer has ended with an earlier run.
func (s *Service) isOrphan(e logstate.Entry, v message.View) bool {
	return e.Position <= s.orphansEnd.Load() && s.Orphans.Since() <= v.StoreTime() && v.StoreTime() <= s.Orphans.Until()
}

// mayHaveOrphans reports whether a transaction that precedes the claim is open.
func (s *Service) mayHaveOrphans() bool {
	first := s.State.After(0, 1)
	return len(first) > 0 && first[0].Position <= s.orphansEnd.Load()
}
