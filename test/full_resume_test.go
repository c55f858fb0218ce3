package pocketmq_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// Retries of the resuming group would use up the share of outcomes, and wait for the groups that need it.
func TestResumingDuringAnOutageDoesNotStopAFullBroker(t *testing.T) {
	t.Parallel()
	groups := [][]readerKind{{pullReader, pullReader}, {pullReader}, {popReader, pullReader}, {liteReader}}
	for _, readers := range groups[:testenv.Size(1, len(groups))] {
		for _, failure := range testenv.Size([]handlerFailure{retryInFailure}, []handlerFailure{retryInFailure, deadLetterFailure}) {
			for _, onDisk := range testenv.Size([]bool{true}, []bool{true, false}) {
				mix := fullMix{
					Limit: smallLimit, OnDisk: onDisk, Readers: readers, Routes: []messageRoute{readers[0].route()},
					Failures: []handlerFailure{failure}, RetryIn: 30 * time.Second, MaxReconsume: 1 << 20, LiteNames: 4, Discards: true,
				}
				t.Run(fmt.Sprint(readers, failure, ",OnDisk=", onDisk), func(t *testing.T) { resumeHistory(t, mix) })
			}
		}
	}
}

func resumeHistory(t *testing.T, mix fullMix) {
	t.Parallel()
	sizes := []int{600_000, 300_000, 150_000}
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(1, len(sizes))), func(t *testing.T, rec *testenv.Run) {
		h := newFullHistory(t, rec, func(*rand.Rand) fullMix { return mix })
		m := fullMessage{size: sizes[rec.Seed%uint64(len(sizes))], route: mix.Routes[0], timing: inOpenTransaction}
		for h.send(m, 1) { // one at a time, because checks do not count at a full broker
			h.sleep(transactionImmunity + time.Minute)
		}
		h.resumeDuringOutage()
		h.drain()
		h.refill()
	})
}
