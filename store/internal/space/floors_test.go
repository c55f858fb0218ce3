package space

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

const kib, mib = 1 << 10, 1 << 20

// A limit with a unit of 1 MiB, and a load for which the shares are 4.5, 1, 1.5 and 1.5 MiB.
func diskWith(free int64) Limit {
	return Limit{Free: free, Min: 8 * mib, Wanted: 16 * mib, Keeps: true}
}

func backlog() Load { return Load{Live: 30 * mib, Debt: 2 * mib, Step: 4 * mib, Largest: kib} }

func TestShares(t *testing.T) {
	tests := map[string]struct {
		load Load
		want Shares
	}{
		"small records": {backlog(), Shares{Cleaning: 4608 * kib, Receipts: mib, Deliveries: 1536 * kib, Outcomes: 1536 * kib}},
		"small files":   {Load{Step: 64 * kib}, Shares{Cleaning: 2 * mib, Receipts: mib, Deliveries: 1536 * kib, Outcomes: 1536 * kib}},
		"a large record": {
			Load{Step: 4 * mib, Largest: 4 * mib},
			Shares{Cleaning: 4608 * kib, Receipts: mib, Deliveries: 5*mib + copySlack, Outcomes: 5*mib + copySlack},
		},
	}
	for name, tc := range tests {
		assert.Equal(t, tc.want, diskWith(0).Shares(tc.load), name)
	}
}

func TestFloors(t *testing.T) {
	const closed = unreachableFloor
	tests := map[string]struct {
		ofDir                                   bool
		free                                    int64
		deficit                                 Deficit
		outcome, replacement, delivery, receipt int64 // KiB
	}{
		"a disk with all shares":    {free: 20 * mib, outcome: 9216, replacement: 7680, delivery: 7680, receipt: 6656},
		"MaxBytes with all shares":  {ofDir: true, free: 20 * mib, outcome: 9216, replacement: 7680, delivery: 7680, receipt: 6656},
		"a disk with half of them":  {free: 7680 * kib, deficit: SharesShrunk, outcome: 7168, replacement: closed, delivery: 6912, receipt: 6400},
		"a disk with only one step": {free: 6 * mib, deficit: Uncleanable, outcome: 7168, replacement: closed, delivery: 1024},
		"a lowered MaxBytes":        {ofDir: true, free: -11 * mib, outcome: -16640, replacement: closed, delivery: -20480, receipt: -21504},
	}
	inKiB := func(floor int64) int64 {
		if floor == closed {
			return closed
		}
		return floor / kib
	}
	for name, tc := range tests {
		t.Run(name, func(t *testing.T) {
			l := diskWith(tc.free)
			l.OfDir = tc.ofDir
			f := l.Floors(backlog(), l.Room(backlog()))
			assert.Equal(t, tc.deficit, f.Deficit)
			assert.Equal(t, []int64{tc.outcome, tc.replacement, tc.delivery, tc.receipt},
				[]int64{inKiB(f.Outcome), inKiB(f.Replacement), inKiB(f.Delivery), inKiB(f.Receipt)})
		})
	}
}

func TestExcess(t *testing.T) {
	tests := map[string]struct {
		free, refused, deletable int64
		want                     int64
		short                    bool
	}{
		"the wanted space is free":     {free: 18 * mib, deletable: 9 * mib},
		"it is within reach":           {free: 15 * mib, deletable: 9 * mib, want: 3 * mib},
		"a refused message needs more": {free: 15 * mib, refused: 20 * mib, deletable: 9 * mib, want: 5 * mib},
		"only a margin is":             {free: 10 * mib, deletable: 4 * mib, want: 2818 * kib, short: true},
		"only the needed space is":     {free: 10 * mib, deletable: mib, want: 770 * kib, short: true},
		"deleting would not suffice":   {free: 5 * mib, deletable: mib, short: true},
	}
	for name, tc := range tests {
		bytes, short := diskWith(tc.free).Excess(backlog(), tc.refused, tc.deletable)
		assert.Equal(t, tc.want, bytes, name)
		assert.Equal(t, tc.short, short, name)
	}
}

// Reasons 3 and 4 of docs/internals/space.md. A directory may be any amount above MaxBytes. A disk has what admission has left.
func TestTheLargestRecordFitsWheneverTheCleanerRests(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	for range 10_000 {
		l := Limit{Min: 1 + rng.Int64N(256<<20), OfDir: rng.IntN(2) == 0, Keeps: true}
		ld := Load{Live: 1 + rng.Int64N(1<<30), Debt: rng.Int64N(1 << 28), Largest: rng.Int64N(4 << 20), Gain: rng.Int64N(l.Unit())}
		ld.Step = ld.Largest + rng.Int64N(5<<20)
		room := l.Shares(ld).belowOutcomes() + rng.Int64N(2*l.Shares(ld).Outcomes)
		if l.OfDir {
			room -= rng.Int64N(1 << 30)
		}
		l.Free = room + ld.Debt - ld.Gain
		f := l.Floors(ld, l.Room(ld))
		require.LessOrEqual(t, ld.Gain, f.Gain)
		require.GreaterOrEqual(t, l.Free-f.Delivery, ld.Largest+copySlack, "%+v %+v", l, ld)
		require.Less(t, f.Receipt, f.Delivery)
		if l.OfDir || room >= l.Shares(ld).Total() {
			require.GreaterOrEqual(t, l.Free-f.Outcome, ld.Largest+copySlack, "%+v %+v", l, ld)
		}
		if !l.OfDir {
			require.GreaterOrEqual(t, f.Receipt, ld.Debt+ld.Step, "the cleaner keeps its share")
		}
	}
}

func TestStoredOutcomesDoNotExtendTheirShare(t *testing.T) {
	t.Parallel()
	l := Limit{Free: -5 << 20, Min: 1 << 20, OfDir: true, Keeps: true}
	ld := Load{Live: 9 << 20, Step: 100 << 10, Largest: 1 << 10}
	share := l.Shares(ld).Outcomes + ld.Live/8 // far above the limit
	for l.Free-ld.Largest >= l.Floors(ld, l.Room(ld)).Outcome {
		l.Free -= ld.Largest
		ld.Live += ld.Largest
		ld.Outcomes += ld.Largest
		require.LessOrEqual(t, ld.Outcomes, share)
	}
	assert.Greater(t, ld.Outcomes, share-ld.Largest)
}

func TestASmallDeficitLeavesAStepWithinMaxBytes(t *testing.T) {
	t.Parallel()
	l := Limit{Min: 700 << 10, OfDir: true, Keeps: true}
	ld := Load{Live: 3 << 20, Debt: 230 << 10, Step: 90 << 10, Largest: 2 << 10}
	for missing := int64(0); missing <= ld.Debt; missing += 1 << 10 {
		l.Free = ld.Debt + l.Shares(ld).belowOutcomes() - missing
		require.GreaterOrEqual(t, l.Floors(ld, l.Room(ld)).Receipt, ld.Step, "%d bytes are missing", missing)
	}
}

// Each adds the cost of its delivery, so a burst of them could take the room that delivers any.
func TestPostponedOutcomesLeaveADiskItsShareOfDeliveries(t *testing.T) {
	l := Limit{Free: 1 << 20, Min: 700 << 10, Keeps: true}
	ld := Load{Live: 2 << 20, Step: 90 << 10, Largest: 400, Waiting: true}
	for ; l.Free >= l.Floors(ld, l.Room(ld)).Postponement+ld.Largest; ld.Debt += 300 {
		ld.Postponed += 300
	}
	f := l.Floors(ld, l.Room(ld))
	assert.Greater(t, l.Free-f.Delivery-f.Gain, int64(32<<10), "what a delivery has while the garbage is not worth cleaning")
	ld.Postponed = 300
	assert.Equal(t, f.Delivery, l.Floors(ld, l.Room(ld)).Postponement, "one message may wait for days")
}

func TestPostponedOutcomesStayWithinMaxBytes(t *testing.T) {
	l := Limit{Free: 1 << 20, Min: 700 << 10, OfDir: true, Keeps: true}
	ld := Load{Live: 2 << 20, Step: 90 << 10, Largest: 400, Waiting: true}
	for ; l.Free >= l.Floors(ld, l.Room(ld)).Postponement+ld.Largest; ld.Debt += 300 {
		ld.Postponed += 300
		require.Greater(t, l.Room(ld), l.Shares(ld).belowDeliveries())
	}
	l.Free = -1 << 20
	f := l.Floors(ld, l.Room(ld))
	assert.Equal(t, f.Delivery, f.Postponement, "under a lowered limit")
}
