package logstate

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestProgressShortensTheBackoffButDoesNotEndAFailure(t *testing.T) {
	var b Backoff
	pause, isFirst := b.Failed()
	assert.Equal(t, firstBackoff, pause)
	assert.True(t, isFirst)

	for range 10 {
		pause, _ = b.Failed()
	}
	assert.Equal(t, maxBackoff, pause)

	b.Progressed()
	pause, isFirst = b.Failed()
	assert.Equal(t, firstBackoff, pause)
	assert.False(t, isFirst)
}
