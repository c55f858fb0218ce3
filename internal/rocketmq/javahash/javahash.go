package javahash

import (
	"unicode/utf16"
	"unicode/utf8"
)

// Extend continues the hash h over s: base 31, over UTF-16 code units. The hash of "" is 0.
// A byte of invalid UTF-8 counts as U+FFFD.
func Extend[T string | []byte](h uint32, s T) uint32 {
	// Four bytes per step, so that the multiplications do not depend on each other.
	for len(s) >= 4 && (s[0]|s[1]|s[2]|s[3]) < utf8.RuneSelf {
		h = h*(31*31*31*31) + uint32(s[0])*(31*31*31) + uint32(s[1])*(31*31) + uint32(s[2])*31 + uint32(s[3])
		s = s[4:]
	}
	for _, r := range string(s) {
		if r > 0xFFFF {
			high, low := utf16.EncodeRune(r)
			h, r = 31*h+uint32(high), low
		}
		h = 31*h + uint32(r)
	}
	return h
}
