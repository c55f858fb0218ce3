package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func (f fixture) sendLite(names ...string) {
	for _, name := range names {
		f.send(pocketmq.Message{Topic: "sessions", Properties: map[string]string{"__LITE_TOPIC": name}, Body: []byte(name)})
	}
}

// writeLite leaves an expired lite topic, one that has begun again, and one with an offset.
func writeLite(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f, ctx := startFixture(t, dir, group), t.Context()
	require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "sessions", MessageType: pocketmq.MessageTypeLite, LiteExpiration: 24 * time.Hour}))
	require.NoError(t, f.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "agents", Lite: pocketmq.LiteGroup{Parent: "sessions", Wildcard: true}}))
	f.sendLite("expired", "again")
	require.NoError(t, f.Admin().SkipBacklog(ctx, "agents", "sessions"))
	require.NoError(t, f.FastForward(ctx, 24*time.Hour))
	f.sendLite("started")
	require.NoError(t, f.Admin().SkipBacklog(ctx, "agents", "sessions"))
	f.sendLite("again", "again", "started")
	return f
}

func verifyLite(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	inspectFixture(t, dir, group)
	lags, err := openFixture(t, dir, group).Admin().LiteLag(t.Context(), "agents", 10)
	require.NoError(t, err)
	byName := map[string]int64{}
	for _, l := range lags {
		byName[l.Name] = l.Lag
	}
	assert.Equal(t, map[string]int64{"again": 2, "started": 1}, byName)
}
