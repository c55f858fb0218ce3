package pocketmq_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestSalvageRemovesOnlyTheCorruptDurableMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newDirectoryRig(t, declaring("g"))
		for _, body := range []string{"before", "the corrupt one", "after"} {
			r.sendMessage(pocketmq.Message{}, body)
		}
		b := r.c.Master("broker-a")
		require.NoError(t, b.Close())
		flip(t, b.Dir(), "the corrupt one")
		plan, err := store.PlanSalvage(t.Context(), b.Dir())
		require.NoError(t, err)
		require.NoError(t, rig.ErrorOf(plan.Apply(t.Context())))

		r.reopen(false)
		r.outlastRetention()
		assert.ElementsMatch(t, []string{"before", "after"}, r.receive("T"))
	})
}
