package node

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

// With -race, due timers that run at once crash the process; see internal/concurrency/timers.
func TestSleepsWithoutADurationCanRunAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for i := range 20_000 {
					_ = Sleep(ctx, -time.Duration(i%2))
				}
			})
		}
		sleepers.Wait()
	})
}

func TestSleepWithoutADurationReportsAnEndedContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	assert.NoError(t, Sleep(ctx, 0))
	cancel()
	for range 100 {
		assert.ErrorIs(t, Sleep(ctx, 0), context.Canceled)
	}
}
