package full_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestTheNextMasterOfFullDisksKeepsWhatWasAdmittedAndDrains(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		r := newSettingsRigOf(newDeficitRig(t, rig.WithFailover), 3<<20)
		r.fill()
		const admitted = 10
		for i := range admitted {
			require.NoError(t, r.c.Admin().CreateSubscription(ctx, fmt.Sprint("created", i), "other"))
			time.Sleep(time.Second)
		}

		require.NoError(t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
		time.Sleep(time.Minute)
		for i := range admitted {
			subscriptions, err := r.c.Admin().Subscriptions(ctx, fmt.Sprint("created", i))
			require.NoError(t, err)
			require.Len(t, subscriptions, 1)
		}
		r.requireDrained()
		require.NoError(t, r.send())
		require.NoError(t, r.c.Admin().CreateSubscription(ctx, "later", "other"))
	})
}
