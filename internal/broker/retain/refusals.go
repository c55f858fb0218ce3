package retain

import "time"

const (
	// refusalInterval is the precision of Policy.refusedAt.
	refusalInterval = time.Second
	// refusalMemory is how long a broker counts as full after its last refusal.
	refusalMemory = time.Minute
)

// NoteRefusal records that a write was refused for space. It returns true at most once a second,
// so that many refusals start the work that frees space only once.
func (p *Policy) NoteRefusal() (isNew bool) {
	last := p.refusedAt.Load()
	if last != nil && time.Since(*last) < refusalInterval {
		return false
	}
	return p.refusedAt.CompareAndSwap(last, new(time.Now()))
}

// refusesSends reports whether a write has lately been refused for space.
func (p *Policy) refusesSends() bool {
	last := p.refusedAt.Load()
	return last != nil && time.Since(*last) < refusalInterval+refusalMemory
}
