package bufpool

// Poison overwrites released bytes with 0xDB under the race detector, and otherwise does nothing.
func Poison(b []byte) {
	if !Poisons || len(b) == 0 {
		return
	}
	b[0] = 0xDB
	for n := 1; n < len(b); n *= 2 {
		copy(b[n:], b[:n])
	}
}
