package bufpool

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEachSizeHasAClassThatWastesLittle(t *testing.T) {
	var p Pool
	capacities := make([]int, len(p.classes))
	for size := 1; size <= maxSize; size++ {
		class, capacity := classOf(size)
		if capacities[class] == 0 {
			capacities[class] = capacity
		}
		if class == 0 || capacity != capacities[class] || capacity < size || capacity > max(size+size/8, MinSize) {
			t.Fatalf("size %d: class %d, capacity %d", size, class, capacity)
		}
	}
	assert.Equal(t, maxSize+1, cap(p.Get(maxSize+1).Bytes))
}

func TestKeepCopiesWithAndWithoutRoom(t *testing.T) {
	var p Pool
	for _, b := range []*Buffer{nil, p.Get(0), p.Get(5)} {
		source := []byte("abcde")
		records := [][]byte{source[:2], source[2:4], source[4:]}
		b.Keep(records[:2])
		b.Keep(records[2:])
		clear(source)
		_ = append(records[0], 'x')
		require.Equal(t, [][]byte{[]byte("ab"), []byte("cd"), []byte("e")}, records)
		if Poisons && b != nil && len(b.Bytes) > 0 {
			b.Release()
			assert.Equal(t, []byte{0xDB, 0xDB}, records[1])
		}
	}
}
