package full_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// settingsRig is a small disk with a backlog for the group "stopped".
type settingsRig struct{ *deficitRig }

func newSettingsRig(t *testing.T) settingsRig { return newSettingsRigOf(newDeficitRig(t), 3<<20) }

func newSettingsRigOf(disk *deficitRig, size int64) settingsRig {
	r, t := settingsRig{disk}, disk.t
	r.size.Store(size)
	require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "stopped", "T"))
	require.NoError(t, r.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "other"}))
	time.Sleep(time.Minute)
	return r
}

func (r settingsRig) send() error {
	return rig.ErrorOf(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)}))
}

func (r settingsRig) fill() { r.sendUntilRefused(r.send) }

func (r settingsRig) start(group, topic string) error {
	return rig.ErrorOf(r.c.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: rig.All(topic), Pop: true,
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	}))
}

func (r settingsRig) free() int64 {
	return r.size.Load() - rig.DiskUsage(r.c.Master("broker-a").Dir())
}

// lightQueues returns some names that begin with a prefix.
func lightQueues(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%%LMQ%%%s-%d", prefix, i))
	}
	return names
}

// visit runs a consumer of some topics or light queues until it has stored its first offsets.
func (r settingsRig) visit(group string, topics ...string) error {
	co, err := r.c.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: rig.All(topics...), LightParent: "other",
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	if err != nil {
		return err
	}
	time.Sleep(time.Second)
	return co.Shutdown(r.t.Context())
}

func (r settingsRig) requireDrained() {
	time.Sleep(30 * time.Second) // the reserve follows the settings
	assert.Greater(r.t, r.free(), int64(512<<10), "the shares from deliveries down are left")
	require.NoError(r.t, r.start("stopped", "T"))
	time.Sleep(30 * time.Second)
	assert.Empty(r.t, r.c.Master("broker-a").Status().Kept)
	assert.NotContains(r.t, r.log.String(), uncleanableWarning)
}

// newSmallestDiskRig has the supported minimum for a disk, with the defaults that a real one gets.
func newSmallestDiskRig(t *testing.T) settingsRig {
	disk := newDeficitRig(t, func(cfg *pocketmq.ClusterConfig) {
		cfg.Groups[0].Config.MinFreeBytes = smallestDisk / 6
		cfg.Groups[0].Config.CommitLogFileSize = smallestDisk / 64
	})
	return newSettingsRigOf(disk, smallestDisk)
}

func TestHundredsOfNewSettingsDoNotStopAFullDisk(t *testing.T) {
	additions := map[string]func(r settingsRig, name string) error{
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
		"consume modes of one group": func(r settingsRig, name string) error {
			return r.c.Admin().SetConsumeMode(r.t.Context(), "stopped", "%LMQ%"+name, pocketmq.ConsumeMode{Pop: true})
		},
		"consumers": func(r settingsRig, name string) error { return r.start(name, "other") },
		"subscriptions of members": func(r settingsRig, name string) error {
			return r.visit("idle", lightQueues(name, 5)...)
		},
		"consumers of created groups": func(r settingsRig, name string) error {
			return cmp.Or(r.c.Admin().CreateGroup(r.t.Context(), pocketmq.GroupConfig{Name: name}), r.start(name, "other"))
		},
		"resets": func(r settingsRig, name string) error {
			return rig.ErrorOf(r.c.Admin().ResetOffsets(r.t.Context(), "idle", "%LMQ%"+name, time.Now()))
		},
		"commits": func(r settingsRig, name string) error {
			return r.c.Admin().SetOffset(r.t.Context(), "idle", rig.Queue("%LMQ%"+name, "broker-a", 0), 0)
		},
	}
	if !testenv.Long() {
		maps.DeleteFunc(additions, func(name string, _ func(settingsRig, string) error) bool { return name != "declared groups" })
	}
	rig.EachInBubble(t, additions, func(t *testing.T, add func(settingsRig, string) error) {
		r := newSmallestDiskRig(t)
		require.NoError(t, r.visit("idle", "other"))
		r.fill()
		for i := range maxSettings {
			require.NoError(t, add(r, fmt.Sprintf("%040d", i)))
		}
		r.requireDrained()
	})
}

func TestSendsLeaveTheRoomForTheFirstStartOfGroups(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		groups := r.declareGroups(300, "other")
		time.Sleep(time.Minute)
		r.fill()
		before := r.free()
		for _, group := range groups {
			require.NoError(t, r.start(group, "other"))
		}
		time.Sleep(time.Minute)
		require.Greater(t, before-r.free(), int64(128<<10), "their retry topics and offsets take space")
		assert.Greater(t, r.free(), int64(640<<10), "the shares are left")
		r.requireDrained()
	})
}

// declareGroups enlarges the disk for some new groups that subscribe to the topics, and returns their names.
func (r settingsRig) declareGroups(n int, topics ...string) (groups []string) {
	r.size.Add(3 << 20)
	time.Sleep(time.Minute)
	for i := range n {
		groups = append(groups, fmt.Sprintf("%0100d", i))
		for _, topic := range topics {
			require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), groups[i], topic))
		}
	}
	return groups
}

func TestSendsLeaveTheRoomForOffsetsInEmptyQueues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		topics := lightQueues(strings.Repeat("q", 100), 50)
		groups := r.declareGroups(14, topics...)
		time.Sleep(time.Minute)
		r.measurement.Store(int64(time.Second)) // the sends precede the next survey
		r.fill()
		r.measurement.Store(0)
		for _, group := range groups {
			require.NoError(t, r.visit(group, topics...))
		}
		r.requireDrained()
	})
}

func TestTheReserveGrowsOnlyIntoTheRoomForSends(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		r.fill()
		dir := r.c.Master("broker-a").Dir()
		reserve := func() int64 {
			time.Sleep(time.Minute)
			return rig.DiskUsage(filepath.Join(dir, "reserve"))
		}
		before := reserve()
		const growth = 256 << 10
		require.NoError(t, os.WriteFile(filepath.Join(dir, "config", "grown"), make([]byte, growth), 0o600))
		assert.Equal(t, before, reserve())
		r.size.Add(1 << 20)
		assert.GreaterOrEqual(t, reserve(), before+growth)
	})
}

func TestTheFirstReaderOfManyTopicsDrainsAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		queues := lightQueues(strings.Repeat("q", 60), 300)
		for i := 0; ; i++ {
			m := &pocketmq.Message{Topic: "other", Body: make([]byte, 2<<10), LightQueues: []string{queues[i%len(queues)]}}
			if err := rig.ErrorOf(r.p.Send(t.Context(), m)); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				require.Greater(t, i, len(queues))
				break
			}
		}
		require.NoError(t, r.visit("first", queues...))
		time.Sleep(time.Minute)
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

func TestSmallerFilesDoNotStopAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		for rig.ErrorOf(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 2<<10)})) == nil {
		}
		require.NoError(t, r.c.Close())
		r.cfg.Groups[0].Config.CommitLogFileSize = 4 << 10
		r.c = rig.Run(t, r.cfg)
		rig.StartReceiving(t, r.c, "T")
		r.requireDrained()
		assert.Contains(t, r.log.String(), "smaller files")
	})
}

func TestABrokerWarnsIfItKeepsMessagesWithoutCheckingItsSpace(t *testing.T) {
	type setting struct {
		cfg   pocketmq.ClusterConfig
		warns bool
	}
	rig.EachInBubble(t, map[string]setting{
		"durable":     {pocketmq.ClusterConfig{Durable: true}, true},
		"limited":     {pocketmq.ClusterConfig{Durable: true, MaxBytes: 8 << 20}, false},
		"not durable": {pocketmq.ClusterConfig{}, false},
	}, func(t *testing.T, s setting) {
		var log rig.WarningLines
		s.cfg.Dir = t.TempDir()
		s.cfg.Groups = rig.Pair(0, pocketmq.BrokerConfig{MinFreeBytes: -1, Logger: log.Logger()})
		rig.Run(t, s.cfg)
		assert.Equal(t, s.warns, strings.Contains(log.String(), "no room for delivery"))
	})
}

// A change of a group is saved with all its subscriptions, so the journal grows fast.
func TestJournalsLeaveTheRoomForDelivery(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newSettingsRig(t)
		require.NoError(t, r.visit("changing", lightQueues("changing", 200)...))
		r.fill()
		for i := range 40 {
			require.NoError(t, r.c.Admin().UpdateGroup(t.Context(), "changing", pocketmq.GroupUpdate{Broadcast: new(i%2 == 1)}))
			require.Greater(t, r.free(), int64(512<<10), "after change %d", i)
			time.Sleep(200 * time.Millisecond)
		}
		r.requireDrained()
	})
}
