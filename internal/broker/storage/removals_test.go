package storage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/store"
)

func TestAPauseWaitsForRemovalsAndRefusesNewOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(store.Config{Dir: t.TempDir(), Broker: "broker-a"})
		require.NoError(t, err)
		defer st.Close()
		var s Storage
		s.current.Store(st)
		allowsRemovals := func() bool {
			end, allowed := s.BeginRemoval()
			if allowed {
				end()
			}
			return allowed
		}
		end, allowed := s.BeginRemoval()
		require.True(t, allowed)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = s.PauseRemovals(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.True(t, allowsRemovals(), "after a failed pause")

		began := time.Now()
		time.AfterFunc(time.Second, end)
		resumeFirst, err := s.PauseRemovals(t.Context())
		require.NoError(t, err)
		assert.Equal(t, time.Second, time.Since(began))
		resumeSecond, err := s.PauseRemovals(t.Context())
		require.NoError(t, err)

		resumeFirst()
		assert.False(t, allowsRemovals(), "during the second pause")
		resumeSecond()
		assert.True(t, allowsRemovals())
	})
}
