//go:build race

package bufpool

// Poisons reports whether released memory is overwritten.
const Poisons = true
