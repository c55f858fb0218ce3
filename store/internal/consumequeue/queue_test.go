package consumequeue

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/disk/vfs"
)

func TestUnitIsReadBack(t *testing.T) {
	u := Unit{Position: 1<<40 + 3, Size: 77, Tags: -5}
	b := u.AppendTo(Unit{Position: 1}.AppendTo(nil))
	require.Len(t, b, 2*UnitSize)
	assert.Equal(t, u, UnitAt(b, 1))
	assert.Equal(t, 0, UnitsUpTo(b, 0))
	assert.Equal(t, 1, UnitsUpTo(b, 1))
	assert.Equal(t, 2, UnitsUpTo(b, 1<<41))
}

func TestQueueTakesOnlyItsNextOffset(t *testing.T) {
	x := testExtents(t)
	q := &Queue{Key: Key{Topic: "T", ID: 4}}
	require.NoError(t, q.Place(x, 0, Unit{Position: 10}, false))
	for _, offset := range []int64{0, 2, -1} {
		err := q.Place(x, offset, Unit{Position: 11}, true)
		require.ErrorIs(t, err, vfs.ErrCorrupt)
		assert.Contains(t, err.Error(), fmt.Sprintf(`topic "T" queue 4: the record at position 11 has queue offset %d, expected 1`, offset))
	}
	assert.Equal(t, Range{0, 1}, q.Bounds())

	late := &Queue{}
	require.ErrorIs(t, late.Place(x, 1000, Unit{}, false), vfs.ErrCorrupt)
	require.NoError(t, late.Place(x, 1000, Unit{}, true), "of a log whose beginning is gone")
	assert.Equal(t, Range{1000, 1001}, late.Bounds())
}

func TestQueueIsReadFromBlocksAndTailDuringWrites(t *testing.T) {
	t.Parallel()
	x := testExtents(t)
	q := &Queue{ID: 1}
	const n = 5*BlockUnits + 50
	var wg sync.WaitGroup
	for range 3 {
		wg.Go(func() {
			for seen := int64(0); seen < n; {
				v := q.View()
				seen = v.Max()
				for offset := int64(0); offset < seen; {
					units, err := v.Units(x, offset)
					if err != nil {
						t.Error(err)
						return
					}
					for i := range len(units) / UnitSize {
						if u := UnitAt(units, i); u.Position != offset+1 {
							t.Errorf("offset %d: position %d", offset, u.Position)
						}
						offset++
					}
				}
			}
		})
	}
	for i := range int64(n) {
		require.NoError(t, q.Place(x, i, Unit{Position: i + 1}, false))
	}
	wg.Wait()
}

func TestADropCopiesTheQueueListOnlyForASnapshot(t *testing.T) {
	var table Table
	a, b := table.Ensure("A", 3), table.Ensure("B", 0)
	snapshot := table.All()
	gone := table.Drop("A")
	assert.Equal(t, []*Queue{a, b}, snapshot)
	assert.Equal(t, 0, table.Count("A"))

	first := &table.list[0]
	table.PutBack(gone)
	table.Drop("B")
	assert.Same(t, first, &table.list[0])
	assert.Equal(t, 4, table.Count("A"))
	assert.False(t, table.Has("B"))
}
