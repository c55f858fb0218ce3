package pocketmq_test

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestWhatThreatensMessagesIsVisibleWithoutALogger(t *testing.T) {
	for name, tc := range map[string]struct {
		before     func(t *testing.T, dir string)
		during     func(*testing.T, *pocketmq.Cluster)
		kind, text string
	}{
		"a leftover directory": {
			before: func(t *testing.T, dir string) {
				c := rig.Run(t, expiringGroups(dir, false, "old"))
				fillLogFiles(t, c, "old")
				rig.Stop(t, c)
			},
			kind: "stalled", text: string(filepath.Separator) + "old-0",
		},
		"a shared directory": {
			before: func(t *testing.T, dir string) { rig.Run(t, expiringGroups(dir, false, "other")) },
			kind:   "unprotected", text: "another cluster",
		},
		"a start without Durable": {
			before: func(t *testing.T, dir string) {
				c := rig.Run(t, expiringGroups(dir, true, "a"))
				fillLogFiles(t, c, "a")
				rig.Stop(t, c)
			},
			kind: "unprotected", text: "set Durable",
		},
		"retention": {
			during: func(t *testing.T, c *pocketmq.Cluster) {
				require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
				fillLogFiles(t, c, "a")
				time.Sleep(rig.PastRetention)
			},
			kind: "lost", text: "group=g",
		},
		"a consumer": {
			during: func(t *testing.T, c *pocketmq.Cluster) {
				fail := func(context.Context, []*pocketmq.MessageExt) error { return assert.AnError }
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: fail})
				fillLogFiles(t, c, "a")
				time.Sleep(time.Second)
			},
			kind: "lost", text: "skipped",
		},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var events rig.EventLog
				cfg := expiringGroups(t.TempDir(), false, "a")
				cfg.OnEvent = events.Add
				if tc.before != nil {
					tc.before(t, cfg.Dir)
				}
				c, err := rig.StartCluster(t.Context(), t, cfg)
				require.NoError(t, err)
				defer c.Close()
				if tc.during != nil {
					assert.Empty(t, c.Status().Risks)
					tc.during(t, c)
				}
				synctest.Wait()
				risks := c.Status().Risks
				require.NotEmpty(t, risks)
				assert.Equal(t, tc.kind, risks[0].Kind)
				assert.Contains(t, risks[0].Text, tc.text)
				assert.Equal(t, risks, rig.EventsOf[pocketmq.MessagesAtRisk](&events))
			})
		})
	}
}

func TestRisksNeedNoOnEventAndEndWithAReset(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, expiringGroups("", false, "a"))
		require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
		fillLogFiles(t, c, "a")
		time.Sleep(rig.PastRetention)
		assert.NotEmpty(t, c.Status().Risks)
		require.NoError(t, c.Reset(t.Context()))
		assert.Zero(t, c.Status())
	})
}
