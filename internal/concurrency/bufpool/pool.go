package bufpool

import (
	"bytes"
	"math/bits"
	"sync"
)

// Pooled capacities run from MinSize to maxSize in steps of at most an eighth, so a buffer
// wastes no more than an allocation of the runtime does.
const (
	// MinSize is the size in bytes below which an allocation is cheaper than a Buffer.
	MinSize = 1 << minBits
	maxSize = 1 << maxBits

	minBits, maxBits = 11, 19
	stepBits         = 3
)

// Buffer is memory for the records of one response.
type Buffer struct {
	Bytes   []byte   // empty at first; do not exceed its capacity
	Records [][]byte // empty at first
	// Release returns the buffer to its pool. Call it at most once, after the last use of Bytes
	// and Records. Without it the buffer is garbage collected.
	Release func()
}

// Pool recycles Buffers. The garbage collector empties an idle one. The zero value is ready to
// use, and is safe for concurrent use.
type Pool struct {
	classes [2 + (maxBits-minBits)<<stepBits]sync.Pool
}

// Get returns a buffer with room for size bytes.
func (p *Pool) Get(size int) *Buffer {
	if size > maxSize {
		return &Buffer{Bytes: make([]byte, 0, size), Release: func() {}}
	}
	class, capacity := classOf(size)
	pool := &p.classes[class]
	if b, ok := pool.Get().(*Buffer); ok {
		return b
	}
	b := &Buffer{Bytes: make([]byte, 0, capacity)}
	b.Release = func() {
		Poison(b.Bytes)
		clear(b.Records)
		b.Bytes, b.Records = b.Bytes[:0], b.Records[:0]
		pool.Put(b)
	}
	return b
}

// classOf returns the index and the capacity of the smallest class that holds size bytes.
func classOf(size int) (class, capacity int) {
	if size == 0 {
		return 0, 0
	}
	last := max(size, MinSize) - 1
	shift := bits.Len(uint(last)) - 1 - stepBits
	steps := last>>shift + 1
	return (shift+stepBits-minBits)<<stepBits + steps - 1<<stepBits + 1, steps << shift
}

// Keep replaces records by adjacent copies: in b if it has room, otherwise or for a nil b in one
// new allocation.
func (b *Buffer) Keep(records [][]byte) {
	size := 0
	for _, rec := range records {
		size += len(rec)
	}
	var to []byte
	if b != nil && size <= cap(b.Bytes)-len(b.Bytes) {
		to, b.Bytes = b.Bytes[len(b.Bytes):][:size], b.Bytes[:len(b.Bytes)+size]
		at := 0
		for _, rec := range records {
			at += copy(to[at:], rec)
		}
	} else {
		to = bytes.Join(records, nil)
	}
	for i, rec := range records {
		records[i], to = to[:len(rec):len(rec)], to[len(rec):]
	}
}
