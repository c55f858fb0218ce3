package full_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// These histories have fixed operations. Each makes small messages grow after a full broker has accepted them.

func TestLongerErrorsDoNotOverfillABroker(t *testing.T) {
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{1000}}, func(h *fullHistory) {
		h.setFailure(retryInFailure)
		h.sendUntilRefused()
		h.lengthenErrors()
		h.sleep(90 * time.Second)
	})
}

func TestResendsToAStoppedGroupDoNotOverfillABroker(t *testing.T) {
	rig.SkipUnlessLong(t)
	growthHistories(t, fullMix{Readers: []readerKind{popReader}, Bodies: []int{1}}, func(h *fullHistory) {
		h.fillWithDeadLetters()
		h.stopGroups()
		h.resendDuringFaults()
		h.sleep(refusalTime)
	})
}

// Each resend waits for a second, and adds the cost of its delivery.
func TestABurstOfResendsDoesNotOverfillABroker(t *testing.T) {
	rig.SkipUnlessLong(t)
	mix := fullMix{
		Readers: []readerKind{pullReader, popReader}, Bodies: []int{256}, Keys: 30, Bursts: true, MaxReconsume: 2,
		Timings: []messageTiming{atOnce, afterLevel, afterTimer}, RetryLevels: []time.Duration{time.Second, time.Second, 10 * time.Second, 30 * time.Second},
	}
	growthHistories(t, mix, func(h *fullHistory) {
		h.stopGroup(h.groups[1])
		h.sendUntilRefused()
		h.setFailure(plainFailure)
		h.startGroups()
		h.sleep(90 * time.Second)
		h.lengthenErrors()
		h.resendDuringFaults()
	})
}

// A resend is larger than its dead letter, and a longer error could keep those bytes each time.
func TestRepeatedResendsDoNotOverfillABroker(t *testing.T) {
	rig.SkipUnlessLong(t)
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{1000}}, func(h *fullHistory) {
		h.fillWithDeadLetters()
		h.lengthenErrors()
		for range 5 {
			h.resendDuringFaults()
			h.sleep(refusalTime)
		}
	})
}

func TestResendsWithoutDeletionsDoNotOverfillABroker(t *testing.T) {
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{40 << 10}}, func(h *fullHistory) {
		h.fillWithDeadLetters()
		for range 30 {
			h.resendWithoutDeleting()
			if h.mix.OnDisk {
				h.kill()
			}
		}
		h.assertLowerSharesAreFree()
	})
}

func (h *fullHistory) assertLowerSharesAreFree() {
	assert.Less(h.t, h.size(), h.limit-h.limit/14, "the shares of cleaning and of receipts stay free")
}

// fillWithDeadLetters leaves the handlers failing.
func (h *fullHistory) fillWithDeadLetters() {
	h.setFailure(deadLetterFailure)
	for range 3 {
		h.sendUntilRefused()
		h.sleep(refusalTime)
	}
}

func TestFailedPopsOfManyGroupsDoNotOverfillABroker(t *testing.T) {
	rig.SkipUnlessLong(t)
	growthHistories(t, fullMix{Readers: slices.Repeat([]readerKind{popReader}, 6), Bodies: []int{1}}, func(h *fullHistory) {
		h.stopGroups()
		h.sendUntilRefused()
		h.setFailure(retryInFailure)
		h.startGroups()
		h.sleep(90 * time.Second)
	})
}

func TestDelayLevelsAfterRetryInDoNotOverfillABroker(t *testing.T) {
	rig.SkipUnlessLong(t)
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{1}}, func(h *fullHistory) {
		h.setFailure(retryInFailure)
		h.sendUntilRefused()
		h.setFailure(plainFailure)
		h.sleep(80 * time.Second)
	})
}

func TestTheKeysOfRetriesDoNotOverfillABroker(t *testing.T) {
	growthHistories(t, fullMix{Readers: []readerKind{pullReader}, Bodies: []int{1}, Keys: 200}, func(h *fullHistory) {
		h.stopGroups()
		h.sendUntilRefused()
		h.setFailure(plainFailure)
		h.startGroups()
		h.sleep(time.Minute)
	})
}

func TestTheKeysOfWaitingMessagesDoNotOverfillABroker(t *testing.T) {
	t.Parallel()
	for _, timing := range testenv.Size([]messageTiming{inOpenTransaction}, []messageTiming{inOpenTransaction, afterTimer, afterLevel}) {
		t.Run(string(timing), func(t *testing.T) {
			mix := fullMix{Readers: []readerKind{popReader}, Bodies: []int{1}, Keys: manyKeys, Timings: []messageTiming{timing}}
			growthHistories(t, mix, func(h *fullHistory) {
				h.stopGroups()
				h.sendUntilRefused()
				h.setFailure(plainFailure)
				h.startGroups()
				h.setDecides(true)
				h.sleep(90 * time.Second)
			})
		})
	}
}

// growthHistories completes a mix, and runs the operations. A long run does so both under MaxBytes and on a disk.
func growthHistories(t *testing.T, mix fullMix, operate func(*fullHistory)) {
	t.Parallel()
	mix.Limit = rig.SmallLimit
	mix.Routes = []rig.MessageRoute{mix.Readers[0].route()}
	if mix.Timings == nil {
		mix.Timings = []messageTiming{atOnce}
	}
	mix.Batches = true
	mix.RetryIn = time.Minute
	mix.MaxReconsume = cmp.Or(mix.MaxReconsume, 1<<20)
	for _, mix.OnDisk = range testenv.Size([]bool{mix.OnDisk}, []bool{false, true}) {
		t.Run(fmt.Sprint("OnDisk=", mix.OnDisk), func(t *testing.T) {
			testenv.Histories(t, testenv.Seeds(1, 1), func(t *testing.T, rec *testenv.Run) {
				h := newFullHistory(t, rec, func(*rand.Rand) fullMix { return mix })
				operate(h)
				h.drain()
				h.refill()
			})
		})
	}
}
