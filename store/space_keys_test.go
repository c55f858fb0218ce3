package store

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// Large values without keys hide the small messages with many from the log's average.
func TestStepsAndOutcomesCountTheDensestKeys(t *testing.T) {
	const bytes = 100 << 10
	s := survey{keyDensity: 0.2, peakKeyDensity: 3.25, indexBytes: 1 << 20}
	assert.EqualValues(t, bytes, s.withKeys(bytes))
	assert.EqualValues(t, 4*bytes, s.withMostKeys(bytes))

	s.indexBytes = 8 << 10
	assert.EqualValues(t, bytes+s.indexBytes, s.withMostKeys(bytes), "one such message costs no more than the index has")

	s = survey{keyDensity: 2.25, indexBytes: 1 << 20}
	assert.EqualValues(t, 3*bytes, s.withMostKeys(bytes), "after a start only the average is known")
}

func TestAStepWithManyKeysBeginsNoDeficit(t *testing.T) {
	const keysOfGarbage = 100 << 10
	ld := load{live: 1 << 20, step: 400 << 10}
	stateWith := func(free int64) *spaceState {
		return &spaceState{limits: []limit{{free: free, min: 512 << 10, keeps: true}}, load: ld}
	}
	g := new(diskGuard)
	before := stateWith(stateWith(0).limits[0].shares(ld).belowOutcomes())
	before.floors = g.floorsOf(before, true, 0)
	g.ledger.publish(before, 0, 0)
	free := before.limits[0].free

	assert.Equal(t, noDeficit, g.floorsOf(stateWith(free-keysOfGarbage), true, keysOfGarbage)[0].deficit)
	assert.Equal(t, sharesShrunk, g.floorsOf(stateWith(free-2*keysOfGarbage), true, keysOfGarbage)[0].deficit, "another program takes more")
	assert.Equal(t, sharesShrunk, g.floorsOf(stateWith(free-keysOfGarbage), true, 0)[0].deficit, "the step has ended")
}
