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
