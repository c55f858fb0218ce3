package keyindex

import "github.com/pocketmq/pocketmq/internal/rocketmq/javahash"

// TopicHash returns the hash of "topic#", the prefix for [KeyHash].
func TopicHash(topic string) uint32 { return javahash.Extend(javahash.Extend(0, topic), "#") }

// KeyHash returns the hash of "topic#key", which has 31 bits. topic is a [TopicHash]. Java:
// IndexService.buildKey and IndexFile.indexKeyHashMethod.
func KeyHash(topic uint32, key string) uint32 {
	h := int32(javahash.Extend(topic, key))
	return uint32(max(h, -h, 0)) // math.MinInt32 has no absolute value
}

// sortByHash is a stable radix sort. spare is a buffer of the same length. The result is in one
// of the two slices, which it returns.
func sortByHash(entries, spare []Entry) []Entry {
	const digit = 11 // bits; a hash has 31
	for shift := 0; shift < 32; shift += digit {
		var counts [1 << digit]int32
		for i := range entries {
			counts[entries[i].Hash>>shift&(1<<digit-1)]++
		}
		sum := int32(0)
		for i, n := range counts {
			counts[i] = sum
			sum += n
		}
		for i := range entries {
			d := entries[i].Hash >> shift & (1<<digit - 1)
			spare[counts[d]] = entries[i]
			counts[d]++
		}
		entries, spare = spare, entries
	}
	return entries
}
