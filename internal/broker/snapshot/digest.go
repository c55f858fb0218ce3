package snapshot

import (
	"encoding/binary"
	"hash/fnv"
	"iter"
	"strconv"

	"github.com/pocketmq/pocketmq/protocol"
)

// A reader that has most offsets already sends a digest of them: a checksum for each bucket of about
// bucketSize offsets. The snapshot then omits the buckets whose checksums are equal.
const (
	bucketSize = 8
	maxBuckets = 1 << 17 // a digest of 1 MiB
	sumSize    = 8       // bytes
)

// Key is the hash of an offset's group, topic and queue. It is the same in every process.
type Key uint64

// KeyOf returns the Key of an offset.
func KeyOf(o protocol.GroupOffset) Key {
	h := fnv.New64a()
	for _, part := range [...]string{o.Group, "@", o.Topic, "@", strconv.Itoa(o.QueueID)} {
		_, _ = h.Write([]byte(part)) // a hash never fails
	}
	return Key(mix(h.Sum64()))
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// Digest returns the digest of about n offsets.
func Digest(n int, offsets iter.Seq2[Key, int64]) []byte {
	return digest(min(n/bucketSize, maxBuckets), offsets)
}

func digest(buckets int, offsets iter.Seq2[Key, int64]) []byte {
	if buckets == 0 {
		return nil
	}
	sums := make([]byte, buckets*sumSize)
	for key, offset := range offsets {
		sum := sums[uint64(key)%uint64(buckets)*sumSize:]
		binary.BigEndian.PutUint64(sum, binary.BigEndian.Uint64(sum)+mix(uint64(key)+mix(uint64(offset))))
	}
	return sums
}

// Omitted has a byte for each bucket of a digest, which is 1 if the reader has that bucket's offsets.
type Omitted []byte

// Compare returns the buckets in which offsets match a reader's digest.
func Compare(theirs []byte, offsets iter.Seq2[Key, int64]) Omitted {
	equal := make(Omitted, min(len(theirs)/sumSize, maxBuckets))
	own := digest(len(equal), offsets)
	for i := range equal {
		if [sumSize]byte(own[i*sumSize:]) == [sumSize]byte(theirs[i*sumSize:]) {
			equal[i] = 1
		}
	}
	return equal
}

// Has reports whether the bucket of a key is omitted.
func (o Omitted) Has(key Key) bool { return len(o) > 0 && o[uint64(key)%uint64(len(o))] == 1 }
