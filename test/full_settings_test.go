package pocketmq_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// settingsRig is a small disk with a backlog for group "G".
type settingsRig struct{ *deficitRig }

func newSettingsRig(t *testing.T) settingsRig {
	r := settingsRig{newDeficitRig(t)}
	r.size.Store(3 << 20)
	require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "stopped", "T"))
	time.Sleep(time.Minute)
	return r
}

func (r settingsRig) send() error {
	return second(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)}))
}

func (r settingsRig) fill() {
	for r.send() == nil {
	}
	require.ErrorIs(r.t, r.send(), pocketmq.ErrDiskFull)
}

func (r settingsRig) start(group, topic string) error {
	return second(r.c.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: all(topic), Pop: true,
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	}))
}

func (r settingsRig) requireDrained() {
	time.Sleep(30 * time.Second) // the reserve follows the settings
	require.NoError(r.t, r.start("stopped", "T"))
	time.Sleep(30 * time.Second)
	assert.Empty(r.t, r.c.Master("broker-a").Status().Kept)
	assert.NotContains(r.t, r.log.String(), uncleanableWarning)
}

func TestNewSettingsLeaveTheRoomForDelivery(t *testing.T) {
	eachInBubble(t, map[string]func(r settingsRig, name string) error{
		"groups": func(r settingsRig, name string) error {
			return r.c.Admin().CreateGroup(r.t.Context(), pocketmq.GroupConfig{Name: name})
		},
		"declared groups": func(r settingsRig, name string) error {
			return r.c.Admin().CreateSubscription(r.t.Context(), name, "other")
		},
		"subscriptions": func(r settingsRig, name string) error {
			return r.c.Admin().CreateSubscription(r.t.Context(), "stopped", name)
		},
		"topics": func(r settingsRig, name string) error {
			return r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: name})
		},
		"consume modes": func(r settingsRig, name string) error {
			return r.c.Admin().SetConsumeMode(r.t.Context(), name, "other", pocketmq.ConsumeMode{Pop: true})
		},
		"consumers": func(r settingsRig, name string) error { return r.start(name, "other") },
	}, func(t *testing.T, create func(settingsRig, string) error) {
		r := newSettingsRig(t)
		require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "other"}))
		r.fill()
		var err error
		created := 0
		for ; err == nil && created < 1000; created++ {
			err = create(r, fmt.Sprintf("%0100d", created))
		}
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		assert.Greater(t, created, 10)
		r.requireDrained()
	})
}

func TestSendsLeaveTheRoomForTheFirstStartOfGroups(t *testing.T) {
	eachInBubble(t, map[string]func(ctx context.Context, admin *pocketmq.Admin, group string) error{
		"declared": func(ctx context.Context, admin *pocketmq.Admin, group string) error {
			return admin.CreateSubscription(ctx, group, "other")
		},
		"created": func(ctx context.Context, admin *pocketmq.Admin, group string) error {
			return admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: group})
		},
	}, func(t *testing.T, create func(context.Context, *pocketmq.Admin, string) error) {
		r := newSettingsRig(t)
		require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "other"}))
		var groups []string
		for i := range 300 {
			groups = append(groups, fmt.Sprintf("%0100d", i))
			require.NoError(t, create(t.Context(), r.c.Admin(), groups[i]))
		}
		time.Sleep(time.Minute)
		r.fill()
		before := r.c.Master("broker-a").Metrics().Store.FreeBytes
		for _, group := range groups {
			require.NoError(t, r.start(group, "other"))
		}
		time.Sleep(time.Minute)
		after := r.c.Master("broker-a").Metrics().Store.FreeBytes
		require.Greater(t, before-after, int64(128<<10), "their retry topics and offsets take space")
		assert.Greater(t, after, int64(640<<10), "the shares are left")
		r.requireDrained()
	})
}
