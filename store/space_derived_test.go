package store

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/message"
)

// The key index gets entries for each copy, and only whole index and extent files are deleted.
func TestTheDebtCoversTheIndexOfMovedRecords(t *testing.T) {
	manyKeys := message.PropKeys + "\x01" + strings.Repeat("k ", 40) + "\x02"
	for name, record := range map[string]message.Record{
		"small":     {Properties: message.PropUniqKey + "\x01id\x02"},
		"many keys": {Properties: manyKeys},
		"light":     {Properties: manyKeys + message.PropInnerMultiDispatch + "\x01%LMQ%a\x02", SysFlag: message.FlagLightQueues},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				cfg := testConfig(t)
				cfg.FileSize, cfg.MaxBytes, cfg.MinFreeBytes, cfg.ReplicateInReserve = 64<<10, 4<<20, -1, true
				cfg.Rules = func() map[QueueID]Rule {
					return map[QueueID]Rule{{Topic: "a"}: {Hold: true}, {Topic: "%LMQ%a"}: {Hold: true}}
				}
				s := mustOpen(t, cfg)
				defer mustClose(t, s)
				record.Topic = "a"
				fillWith(t, s, record, ForMessage)
				moveWholeLog(t, s, func() {
					state := s.guard.ledger.state()
					l := state.Limits[0]
					require.Less(t, l.Shares(state.Load).Total()-l.Room(state.Load), l.Unit(), "bytes that the shares lack")
				})
			})
		})
	}
}

// fillWith appends copies of a record until the store refuses them.
func fillWith(t *testing.T, s *Store, record message.Record, purpose Purpose) {
	for {
		b := s.NewBatch()
		for range 10 {
			require.NoError(t, b.Add(&record))
		}
		if _, err := s.Append(t.Context(), b, AppendOptions{Purpose: purpose}); err != nil {
			require.ErrorIs(t, err, ErrDiskFull)
			pass(2 * DefaultCleanInterval)
			return
		}
		synctest.Wait()
	}
}
