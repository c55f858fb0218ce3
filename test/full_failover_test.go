package pocketmq_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestTheNextMasterOfFullDisksKeepsWhatWasAdmittedAndDrains(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx := t.Context()
		r := newSettingsRig(t, withFailover)
		r.fill()
		admitted := r.useUpRoom()
		require.Positive(t, admitted)

		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		time.Sleep(time.Minute)
		for i := range admitted {
			subscriptions, err := r.c.Admin().Subscriptions(ctx, fmt.Sprint("created", i))
			require.NoError(t, err)
			require.Len(t, subscriptions, 1)
		}
		require.ErrorIs(t, r.visit("stopped", append(lightQueues("q", 2000), "T")...), pocketmq.ErrDiskFull)
		r.requireDrained()
		require.NoError(t, r.send())
		require.NoError(t, r.c.Admin().CreateSubscription(ctx, "later", "other"))
	})
}
