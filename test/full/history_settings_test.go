package full_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// maxSettings is the number of additions that a full disk of the smallest size must survive.
const maxSettings = 500

// growSettings adds groups and subscriptions to a full disk. It deletes them all at once after an outage.
func (h *fullHistory) growSettings() {
	if lacksDisk := h.taken.Load() > 0; lacksDisk { // they could not be saved
		return
	}
	ctx, admin := h.t.Context(), h.c.Admin()
	additions := map[string]func(group string, topics []string) error{
		"CreateGroup":        func(group string, _ []string) error { return admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: group}) },
		"CreateSubscription": func(group string, topics []string) error { return admin.CreateSubscription(ctx, group, topics[0]) },
		"StartConsumer":      h.subscribeOnce,
	}
	call := rig.Pick(h.rng, slices.Sorted(maps.Keys(additions)))
	perGroup := rig.Pick(h.rng, []int{1, 50})
	h.stopGroups()
	h.sendUntilRefused()
	if call == "StartConsumer" { // each adds ten subscriptions, which together can take the cleaner's share
		h.lostRoom.Store(true)
	}
	groups := make(map[string]bool)
	for i := range maxSettings {
		group := fmt.Sprint("added", i/perGroup)
		groups[group] = true
		require.NoError(h.t, additions[call](group, lightQueues(fmt.Sprint("added", i), 10)))
	}
	failure := rig.Pick(h.rng, h.mix.Failures)
	h.rec.Op("%s has added to %d groups, and all handlers return %s", call, len(groups), failure)
	h.setFailure(failure)
	h.startGroups()
	h.sleep(20 * time.Second)
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		require.NoError(h.t, admin.DeleteGroup(ctx, group))
	}
	h.setFailure("")
	h.sleep(time.Minute) // a full broker rewrites its files
}

// subscribeOnce starts and stops a consumer of some light queues.
func (h *fullHistory) subscribeOnce(group string, queues []string) error {
	co, err := h.c.StartConsumer(h.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: rig.All(queues...), LightParent: "T",
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	if err != nil {
		return err
	}
	return co.Close()
}
