package keyindex

import "unicode/utf8"

// TopicHash returns the hash of "topic#", the prefix for [KeyHash].
func TopicHash(topic string) uint32 { return extendHash(extendHash(0, topic), "#") }

// KeyHash returns the hash of "topic#key", which has 31 bits. topic is a [TopicHash]. Java:
// IndexService.buildKey and IndexFile.indexKeyHashMethod.
func KeyHash(topic uint32, key string) uint32 {
	h := int32(extendHash(topic, key))
	if h < 0 {
		h = -h
	}
	return uint32(max(h, 0)) // math.MinInt32 has no absolute value
}

// extendHash continues Java's String.hashCode over s: base 31, over UTF-16 code units.
func extendHash(h uint32, s string) uint32 {
	// Four bytes per step, so that the multiplications do not depend on each other.
	for len(s) >= 4 && (s[0]|s[1]|s[2]|s[3]) < utf8.RuneSelf {
		h = h*(31*31*31*31) + uint32(s[0])*(31*31*31) + uint32(s[1])*(31*31) + uint32(s[2])*31 + uint32(s[3])
		s = s[4:]
	}
	for i := 0; i < len(s); i++ {
		if s[i] >= utf8.RuneSelf {
			return hashRunes(h, s[i:])
		}
		h = 31*h + uint32(s[i])
	}
	return h
}

func hashRunes(h uint32, s string) uint32 {
	for _, r := range s {
		if r > 0xFFFF {
			r -= 0x10000
			h = 31*h + uint32(0xD800+r>>10)
			r = 0xDC00 + r&0x3FF
		}
		h = 31*h + uint32(r)
	}
	return h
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
