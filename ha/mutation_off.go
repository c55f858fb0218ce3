//go:build !mutate

package ha

// guards is the set of disabled guards. It is empty in this build, so the compiler removes
// the checks.
type guards struct{}

func (guards) lacks(guard) bool { return false }
