package node

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
)

// A store's goroutine starts a task of its broker while that stops.
func TestATaskMayStartDuringStop(t *testing.T) {
	const rounds, late = 20_000, 8
	var ran sync.WaitGroup
	var count atomic.Int64
	for range rounds {
		tasks := NewTasks(t.Context())
		tasks.Go(func(ctx context.Context) { <-ctx.Done() })
		ran.Add(late)
		go func() {
			<-tasks.Context().Done()
			for range late {
				tasks.Go(func(context.Context) { count.Add(1); ran.Done() })
			}
		}()
		tasks.Stop(nil)
		ran.Wait()
	}
	assert.EqualValues(t, rounds*late, count.Load())
}
