package pocketmq_test

// The fixtures of format 4 hold subscriptions in every state, and a backup that has been restored.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

var subscribedTopics = []string{"orders", "jobs", "left", "ended"}

// subscriptions describes those of all groups.
func (f fixture) subscriptions() (all []string) {
	list, err := f.Admin().Subscriptions(f.t.Context(), "")
	require.NoError(f.t, err)
	for _, s := range list {
		all = append(all, fmt.Sprintf("%s %s backlog=%d declared=%t unused=%t expired=%t", s.Group, s.Topic, s.Backlog, s.Declared, s.Unused > 0, s.Expired))
	}
	return all
}

func wantedSubscriptions() []string {
	return []string{
		"audit future backlog=0 declared=true unused=false expired=false",
		"billing jobs backlog=1 declared=false unused=true expired=false",
		"billing orders backlog=1 declared=false unused=false expired=false",
		"mover left backlog=1 declared=false unused=true expired=true",
		"mover orders backlog=1 declared=false unused=false expired=false",
	}
}

// writeSubscriptions leaves a declared, an active, a partly unused, an expired and a deleted one.
func writeSubscriptions(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f, ctx := startFixture(t, dir, group), t.Context()
	for _, topic := range append([]string{"noise"}, subscribedTopics...) {
		require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
		f.send(pocketmq.Message{Topic: topic, Body: []byte("consumed")})
	}
	require.NoError(t, f.Admin().CreateSubscription(ctx, "audit", "future"))
	f.consume("former", "ended", nil)
	require.NoError(t, f.Admin().DeleteSubscription(ctx, "former", "ended"))
	f.consume("billing", "jobs", nil)
	f.runGroup("billing", "orders", movedRetention/2)
	f.consume("mover", "left", nil)
	f.runGroup("mover", "orders", movedRetention*3/4)
	f.send(pocketmq.Message{Topic: "left", Body: []byte("backlog")}) // it is younger than the retention time at the end
	f.runGroup("mover", "orders", movedRetention*5/8)
	for _, topic := range []string{"orders", "jobs", "ended"} {
		f.send(pocketmq.Message{Topic: topic, Body: []byte("backlog")})
	}
	time.Sleep(20 * time.Second) // slaves copy the offsets
	require.Equal(t, wantedSubscriptions(), f.subscriptions())
	return f
}

func (f fixture) runGroup(group, topic string, d time.Duration) {
	c, err := f.StartConsumer(f.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: map[string]pocketmq.Filter{topic: {}},
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	require.NoError(f.t, err)
	time.Sleep(d)
	require.NoError(f.t, c.Close())
}

func verifySubscriptions(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f, want := openFormat4(t, dir, group)
	assert.Equal(t, want, f.contents(subscribedTopics, []string{"billing", "mover"}))
	assert.Equal(t, wantedSubscriptions(), f.subscriptions())

	require.NoError(t, f.Admin().SkipBacklog(t.Context(), "mover", "left")) // its deletion would be reported
	require.NoError(t, f.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "future", ReadQueues: 1}))
	f.send(pocketmq.Message{Topic: "future", Body: []byte("backlog")})
	f.expireFiles()
	assert.Empty(t, f.contents(subscribedTopics, nil).Messages["ended"], "a deleted subscription keeps nothing")
	for _, kept := range [][2]string{{"audit", "future"}, {"billing", "jobs"}, {"billing", "orders"}} {
		assert.Equal(t, []string{"backlog/0"}, f.consume(kept[0], kept[1], nil), "%v", kept)
	}
}

// writeRestored leaves messages from before and after a backup that lay unused for a day.
func writeRestored(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f := startFixture(t, dir, group)
	for _, topic := range []string{"orders", "noise"} {
		require.NoError(t, f.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	}
	f.send(pocketmq.Message{Topic: "orders", Body: []byte("backed up")})
	f.sendNoise(20)
	backUpFixture(f, dir)
	time.Sleep(24 * time.Hour)
	f = startFixture(t, dir, group)
	f.send(pocketmq.Message{Topic: "orders", Body: []byte("restored")})
	time.Sleep(20 * time.Second) // slaves copy the metadata
	return f
}

func verifyRestored(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f, want := openFormat4(t, dir, group)
	require.Equal(t, []string{"backed up/0", "restored/0"}, fixtureDeliveries(want.Messages["orders"]))
	time.Sleep(movedRetention / 3)
	assert.Equal(t, want, f.contents([]string{"orders"}, nil), "the day does not count as age")
	f.expireFiles()
	assert.Empty(t, f.contents([]string{"orders"}, nil).Messages["orders"])
}

func openFormat4(t *testing.T, dir string, group pocketmq.BrokerGroup) (fixture, fixtureContents) {
	want := loadFixtureContents(t, dir)
	for _, brokerDir := range inspectFixture(t, dir, group) {
		format, err := os.ReadFile(filepath.Join(brokerDir, "FORMAT"))
		require.NoError(t, err)
		assert.NotRegexp(t, `"format":[123],`, string(format))
	}
	return openFixture(t, dir, group), want
}
