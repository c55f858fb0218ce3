package node

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// A store's goroutine starts a task of its broker while that stops.
func TestNoTaskOutlastsStop(t *testing.T) {
	var stopped atomic.Int64 // rounds
	var outlasted atomic.Bool
	for round := range int64(20_000) {
		tasks, tried := NewTasks(t.Context()), make(chan struct{})
		task := func(ctx context.Context) {
			<-ctx.Done()
			if stopped.Load() > round {
				outlasted.Store(true)
			}
		}
		tasks.Go(task)
		go func() {
			defer close(tried)
			<-tasks.Context().Done()
			for range 8 {
				tasks.Go(task)
			}
		}()
		tasks.Stop(nil)
		stopped.Add(1)
		<-tried
		require.False(t, outlasted.Load())
	}
}
