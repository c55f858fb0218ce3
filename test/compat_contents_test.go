package pocketmq_test

// A fixture with contents.json carries what its release read from the cluster, so that later code
// is compared with IDs and times that no test can compute.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// fixtureContents is stored as JSON, so its fields never change. Times are Unix milliseconds.
type fixtureContents struct {
	Time      int64
	Messages  map[string][]fixtureMessage // by topic, in the order of queue and offset
	Scheduled []fixtureMessage
	Settings  map[string]string // of topics and consumer groups
	Offsets   map[string]int64  // by "group topic queue"
}

type fixtureMessage struct {
	Topic, ID, Tag, ShardingKey, LastError string
	Keys                                   []string
	Properties                             map[string]string
	Body                                   []byte
	Flag                                   int32
	Tombstone                              bool
	Queue, ReconsumeTimes                  int
	Offset, Born, Stored, Due              int64
}

func newFixtureMessage(m *pocketmq.MessageExt) fixtureMessage {
	out := fixtureMessage{
		Topic: m.Queue.Topic, ID: m.MsgID, Tag: m.Tag, ShardingKey: m.ShardingKey, LastError: m.LastError(),
		Keys: append([]string(nil), m.Keys...), Body: append([]byte(nil), m.Body...), Flag: m.Flag, Tombstone: m.Tombstone,
		Queue: m.Queue.QueueID, ReconsumeTimes: m.ReconsumeTimes,
		Offset: m.QueueOffset, Born: m.BornTime.UnixMilli(), Stored: m.StoreTime.UnixMilli(),
	}
	if len(m.Properties) > 0 {
		out.Properties = m.Properties
	}
	return out
}

// contents reads some topics and consumer groups, and all scheduled messages.
func (f fixture) contents(topics, groups []string) fixtureContents {
	t, ctx := f.t, f.t.Context()
	c := fixtureContents{Messages: map[string][]fixtureMessage{}, Offsets: map[string]int64{}}
	c.Settings = f.settings("broker-a", topics, groups)
	for _, topic := range topics {
		if _, exists := c.Settings["topic "+topic]; !exists {
			continue
		}
		for _, m := range mqtest.Messages(t, f.Cluster, topic) {
			c.Messages[topic] = append(c.Messages[topic], newFixtureMessage(m))
		}
		slices.SortFunc(c.Messages[topic], func(a, b fixtureMessage) int {
			return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Offset, b.Offset))
		})
	}
	for s, err := range f.Scheduled(ctx) {
		require.NoError(t, err)
		m := newFixtureMessage(s.MessageExt)
		m.Offset, m.Stored, m.Due = 0, 0, s.Due.UnixMilli()
		c.Scheduled = append(c.Scheduled, m)
	}
	slices.SortFunc(c.Scheduled, byFixtureBody)
	for _, group := range groups {
		if _, exists := c.Settings["group "+group]; !exists {
			continue
		}
		for topic := range c.Messages {
			offsets, err := f.Admin().Offsets(ctx, group, topic)
			require.NoError(t, err)
			for q, offset := range offsets {
				if offset > 0 {
					c.Offsets[fmt.Sprint(group, " ", topic, " ", q.QueueID)] = offset
				}
			}
		}
	}
	return c
}

// settings describes those of some topics and consumer groups that a broker group has.
func (f fixture) settings(broker string, topics, groups []string) map[string]string {
	t, ctx := f.t, f.t.Context()
	conn, settings := f.dial(f.Master(broker)), map[string]string{}
	allTopics, err := conn.GetAllTopicConfig(ctx, &protocol.GetAllTopicConfigRequest{})
	require.NoError(t, err)
	for _, topic := range allTopics.Topics {
		if slices.Contains(topics, topic.Name) {
			attributes := topic.Attributes.Map()
			settings["topic "+topic.Name] = fmt.Sprintf("queues=%d/%d order=%t retention=%s cleanup=%s type=%s", topic.ReadQueues, topic.WriteQueues,
				topic.Order, attributes["retention.ms"], attributes["cleanup.policy"], attributes["message.type"])
		}
	}
	allGroups, err := conn.GetAllGroupConfig(ctx, &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	for _, g := range allGroups.Groups {
		if slices.Contains(groups, g.Name) {
			settings["group "+g.Name] = fmt.Sprintf("broadcast=%t fifo=%t retries=%d retryQueues=%d",
				g.ConsumeBroadcastEnable, g.ConsumeMessageOrderly, g.RetryMaxTimes, g.RetryQueues)
		}
	}
	return settings
}

func byFixtureBody(a, b fixtureMessage) int { return strings.Compare(string(a.Body), string(b.Body)) }

// save writes contents.json. Call it last: it records the time at which the fixture ends.
func (c fixtureContents) save(t *testing.T, dir string) {
	c.Time = time.Now().UnixMilli()
	saveFixtureJSON(t, filepath.Join(dir, "contents.json"), c)
}

// loadFixtureContents reads contents.json, and advances the clock to the end of the fixture.
func loadFixtureContents(t *testing.T, dir string) (c fixtureContents) {
	loadFixtureJSON(t, filepath.Join(dir, "contents.json"), &c)
	time.Sleep(time.Until(time.UnixMilli(c.Time)))
	c.Time = 0
	return c
}

func saveFixtureJSON[T any](t *testing.T, name string, v T) {
	data, err := json.Marshal(v)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, data, 0o644))
}

func loadFixtureJSON[T any](t *testing.T, name string, v *T) {
	data, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(data, v))
}

// fixtureDeliveries formats messages as consume returns them.
func fixtureDeliveries(msgs []fixtureMessage) (all []string) {
	for _, m := range msgs {
		all = append(all, fmt.Sprintf("%s/%d", m.Body, m.ReconsumeTimes))
	}
	return all
}
