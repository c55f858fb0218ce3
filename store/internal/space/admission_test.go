package space

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func ledgerOf(free int64, s *Survey) *Ledger {
	l := new(Ledger)
	l.Publish(measured(free, s, Circumstances{}), 0, 0)
	return l
}

// admits counts an append if it fits.
func admits(l *Ledger, a Append) bool {
	if _, isShort := l.Check(testConfig(), &a); isShort {
		return false
	}
	l.Count(&a)
	return true
}

func small(p Purpose) Append { return Append{Purpose: p, Cost: Cost{Bytes: kib}, End: 1000} }

func TestAFillingDiskRefusesThePurposesInOrder(t *testing.T) {
	l := ledgerOf(20*mib, logOf(4, 4, 4))
	// Each may use what those before it have left.
	for _, tc := range []struct {
		purpose Purpose
		wantKiB int
	}{{ForMessage, 11767}, {ForOutcome, 1536}, {ForDelivery, 1536}, {ForReplacement, 0}, {ForReceipt, 1024}, {ForCleaning, 4614}} {
		admitted := 0
		for admits(l, small(tc.purpose)) {
			admitted++
		}
		assert.Equal(t, tc.wantKiB, admitted, "purpose %d", tc.purpose)
	}
}

func TestAMeasurementEndsTheCountOfWhatItHasSeen(t *testing.T) {
	send := Append{Purpose: ForMessage, Cost: Cost{Bytes: mib, Keys: 100 * kib}, End: 1000}
	tests := map[string]struct {
		written, dispatched int64
		counted             int64
	}{
		"not written":      {999, 999, mib + 100*kib},
		"not yet indexed":  {1000, 999, 100 * kib},
		"in all its files": {1000, 1000, 0},
	}
	for name, tc := range tests {
		l := ledgerOf(20*mib, logOf(4))
		before := l.RoomForSends()
		require.True(t, admits(l, send))
		l.BeginMeasurement(send.End + 1)
		l.Publish(l.State(), tc.written, tc.dispatched)
		assert.Equal(t, tc.counted, before-l.RoomForSends(), name)
	}
}

func TestTheCopiesOfAStepTakeNoRoomFromSends(t *testing.T) {
	survey := logOf(2, 4, 4)
	l := ledgerOf(12*mib, survey)
	before := l.RoomForSends()
	require.Equal(t, 1, l.BeginStep(survey, 2).Files, "the second file exceeds the budget")
	require.True(t, admits(l, Append{Purpose: ForCleaning, Cost: Cost{Bytes: 2 * mib}, End: 1000}))
	assert.Equal(t, before, l.RoomForSends())
	l.EndStep()
	assert.Equal(t, before-2*mib, l.RoomForSends(), "until a measurement sees the deletion")
}

func TestWhoMayUseTheCleanersShareInADeficit(t *testing.T) {
	const shrunk, uncleanable = 5 * mib, 900 * kib
	tests := map[string]struct {
		free   int64
		bytes  int64
		served Served
		want   bool
	}{
		"a large delivery from the first file": {shrunk, 2 * mib, Served{Position: 1, InFirstFile: true, NearStart: true}, true},
		"one from the second":                  {shrunk, 2 * mib, Served{Position: 150, NearStart: true}, false},
		"the last bytes, for the second file":  {uncleanable, kib, Served{Position: 150, NearStart: true}, true},
		"but not for the third":                {uncleanable, kib, Served{Position: 250}, false},
		"nor for a record that serves none":    {uncleanable, kib, Served{NearStart: true}, false},
	}
	for name, tc := range tests {
		l := ledgerOf(tc.free, logOf(4, 4, 4))
		assert.Equal(t, tc.want, admits(l, Append{Purpose: ForDelivery, Cost: Cost{Bytes: tc.bytes}, Served: tc.served}), name)
	}
}

// refuse returns the figures for an append that must not fit.
func refuse(t *testing.T, l *Ledger, a Append, now int64) Shortage {
	short, isShort := l.Check(testConfig(), &a)
	require.True(t, isShort)
	return l.Refuse(testConfig(), &a, short, Log{First: 1, Bytes: 12 * mib, Files: 4}, now)
}

func TestADeliveryIsStalledWhileItIsRefusedForLong(t *testing.T) {
	const start = 1_000_000
	l := ledgerOf(5*mib, logOf(4, 4, 4))
	delivery := Append{Purpose: ForDelivery, Cost: Cost{Bytes: 2 * mib}, Served: Served{Position: 250}}
	refuse(t, l, delivery, start)
	refuse(t, l, delivery, start+stallMillis-1)
	assert.Zero(t, l.Demands(1, start+stallMillis).stalled)
	refuse(t, l, delivery, start+stallMillis)
	assert.EqualValues(t, 250, l.Demands(1, start+stallMillis).stalled)
	assert.Zero(t, l.Demands(301, start+stallMillis).stalled, "its file is deleted")
	assert.Zero(t, l.Demands(1, start+stallMillis+abandonedMillis+1).stalled, "it is no longer tried")
}

func TestARefusedMessageDemandsRoomOnlyIfItCanFit(t *testing.T) {
	const now = 1_000_000
	tests := map[string]struct {
		bytes              int64
		oversized, demands bool
	}{
		"the margin covers it": {bytes: 200 * kib},
		"large":                {bytes: 2 * mib, demands: true},
		"too large":            {bytes: 5 * mib, oversized: true},
	}
	for name, tc := range tests {
		l := ledgerOf(8*mib, logOf(4, 4, 4))
		short := refuse(t, l, Append{Purpose: ForMessage, Cost: Cost{Bytes: tc.bytes, Largest: tc.bytes}}, now)
		assert.Equal(t, tc.oversized, short.Oversized, name)
		assert.Equal(t, tc.demands, l.Demands(1, now).Refused > 0, name)
		assert.Zero(t, l.Demands(1, now+refusalMillis+1).Refused, name)
	}
}
