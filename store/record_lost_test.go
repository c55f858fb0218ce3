package store

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/store/internal/commitlog"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

func TestLostRecordIsReadBackWhateverItsLength(t *testing.T) {
	for _, want := range []lostRecord{
		{position: 1},
		{position: 1 << 40, storeTime: 1700000000000, salvagedAt: 1700000000001},
		{position: 7, storeTime: 5, salvagedAt: 6, known: true, key: consumequeue.Key{Topic: "orders", ID: 3}, offset: 1 << 33},
		{position: 7, known: true, key: consumequeue.Key{Topic: "", ID: 0}},
	} {
		for more := range 200 {
			rec := want.appendTo([]byte("before"), want.size()+more)[6:]
			require.Len(t, rec, want.size()+more)
			require.True(t, commitlog.Plausible(rec))
			require.True(t, isLost(rec))
			got, ok := parseLost(rec)
			require.True(t, ok)
			require.Equal(t, want, got)
			time, err := storeTimeOfEntry(rec)
			require.NoError(t, err)
			require.Equal(t, want.storeTime, time)
		}
	}
}

func TestLostEntryAtAnotherPositionIsCorrupt(t *testing.T) {
	l := lostRecord{position: 7, known: true, key: consumequeue.Key{Topic: "T", ID: 1}, offset: 3}
	rec := l.appendTo(nil, l.size())
	s, err := slotOf("path", 7, rec)
	require.NoError(t, err)
	assert.Equal(t, slot{key: consumequeue.Key{Topic: "T", ID: 1}, offset: 3, unit: consumequeue.Unit{Position: 7}, kind: slotLost}, s)
	_, err = slotOf("path", 8, rec)
	require.ErrorIs(t, err, ErrDamaged)
}

func FuzzParseLost(f *testing.F) {
	l := lostRecord{position: 7, known: true, key: consumequeue.Key{Topic: "T", ID: 1}, offset: 3}
	f.Add(l.appendTo(nil, l.size()))
	f.Add((&lostRecord{position: 1}).appendTo(nil, 60))
	f.Fuzz(func(t *testing.T, rec []byte) {
		if !commitlog.Plausible(rec) || !isLost(rec) {
			return
		}
		l, ok := parseLost(rec)
		if !ok {
			return
		}
		again, ok := parseLost(l.appendTo(nil, len(rec)))
		require.True(t, ok)
		require.Equal(t, l, again)
	})
}
