package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

// The fixtures of format 3 hold messages that retention has moved to later log files, because they
// are unconsumed or their topic has its own retention. Some were moved before a restart and again
// after it.

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

const (
	movedRetention = 2 * time.Minute // of the broker
	movedPerPhase  = 10              // messages of each kept topic
	movedConsumed  = 4
	movedRetry     = 5 // the level of one minute; a pending retry is not moved, but keeps its file
)

var (
	movedTopics     = []string{"orders", "jobs", "timers", "%DLQ%workers", "%RETRY%workers"}
	movedGroups     = []string{"billing", "workers"}
	retentionTopics = []string{"orders", "hours", "brief", "plain"}
)

// writeMoved leaves what KeepUnconsumed keeps: a backlog, dead letters, retries and timers.
func writeMoved(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f := startFixture(t, dir, group)
	ctx := t.Context()
	for _, topic := range []string{"orders", "jobs", "timers", "noise"} {
		require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	}
	require.NoError(t, f.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing", MaxReconsume: 5}))
	f.consume("billing", "orders", nil)
	return f.writeAcrossRestart(dir, group, func(f fixture, phase string) {
		f.send(pocketmq.Message{Topic: "timers", Tag: phase, Body: []byte(phase + " timer"), Delay: 2 * time.Hour})
		if phase != pendingPhases[0] {
			return
		}
		f.send(pocketmq.Message{Topic: "jobs", Keys: []string{"job"}, Body: []byte("dead")})
		f.send(pocketmq.Message{Topic: "jobs", Body: []byte("retried")})
		failed := errors.New("failed")
		f.consume("workers", "jobs", map[string]error{"dead": pocketmq.DeadLetter(failed), "retried": pocketmq.RetryAfter(failed, movedRetry)})
		require.NoError(t, f.Admin().SetOffset(ctx, "billing", fixtureQueue("orders"), movedConsumed))
	})
}

// writeRetention leaves topics that keep messages forever, for longer and for shorter than the broker.
func writeRetention(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f := startFixture(t, dir, group)
	for topic, retention := range map[string]time.Duration{"orders": -1, "hours": time.Hour, "brief": 20 * time.Second, "plain": 0, "noise": 0} {
		require.NoError(t, f.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1, Retention: retention}))
	}
	f = f.writeAcrossRestart(dir, group, func(f fixture, phase string) {
		for _, topic := range retentionTopics[1:] {
			f.send(pocketmq.Message{Topic: topic, Tag: phase, Body: []byte(phase)})
		}
	})
	f.send(pocketmq.Message{Topic: "brief", Body: []byte("expired")})
	f.send(pocketmq.Message{Topic: "plain", Body: []byte("recent")})
	time.Sleep(35 * time.Second)
	return f
}

// writeAcrossRestart sends orders and calls write in each phase, and lets the phase's files expire.
// It stores the first OffsetMsgID of each order in ids.json.
func (f fixture) writeAcrossRestart(dir string, group pocketmq.BrokerGroup, write func(f fixture, phase string)) fixture {
	var ids []string
	for i, phase := range pendingPhases {
		if i > 0 {
			require.NoError(f.t, f.Close())
			f = startFixture(f.t, dir, group)
		}
		for range movedPerPhase {
			sent, err := f.producer.SendTo(f.t.Context(), fixtureQueue("orders"), new(fixtureOrder(len(ids))))
			require.NoError(f.t, err)
			ids = append(ids, sent.OffsetMsgID)
			f.sendNoise(3)
		}
		write(f, phase)
		f.expireFiles()
	}
	saveFixtureJSON(f.t, filepath.Join(dir, "ids.json"), ids)
	return f
}

func (f fixture) sendNoise(kib int) {
	for range kib {
		f.send(pocketmq.Message{Topic: "noise", Body: make([]byte, 1<<10)})
	}
}

// expireFiles fills the current log file, and waits until the broker's retention has passed.
func (f fixture) expireFiles() {
	f.sendNoise(20)
	time.Sleep(movedRetention + 45*time.Second)
}

// withContents returns a writer that also records some topics and consumer groups, and then ends the cluster.
func withContents(write fixtureStart, topics, groups []string, end func(f fixture, dir string)) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		f := write(t, dir, group)
		contents := f.contents(topics, groups)
		end(f, dir)
		contents.save(t, dir)
	}
}

func verifyMoved(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f, want := openMoved(t, dir, group, movedTopics, movedGroups)
	require.Equal(t, []string{"dead/1"}, fixtureDeliveries(want.Messages["%DLQ%workers"]))
	require.Equal(t, []string{"retried/1"}, fixtureDeliveries(want.Messages["%RETRY%workers"]))
	require.Len(t, want.Scheduled, len(pendingPhases))
	require.EqualValues(t, movedConsumed, want.Offsets["billing orders 0"])

	f = f.moveAgain(dir, group)
	assert.Equal(t, want, f.contents(movedTopics, movedGroups))
	assert.Equal(t, fixtureDeliveries(want.Messages["orders"]), f.consume("billing", "orders", nil))

	assert.Empty(t, f.consume("audit", "timers", nil), "no timer is early")
	require.NoError(t, f.FastForward(t.Context(), 2*time.Hour))
	assert.Equal(t, []string{"retried/1"}, f.consume("workers", "jobs", nil))
	assert.ElementsMatch(t, eachPhase(" timer/0"), f.consume("audit", "timers", nil))
	f.expireFiles()
	assert.Empty(t, f.contents(movedTopics, nil).Messages["orders"], "consumed messages are deleted")
}

func verifyRetention(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f, want := openMoved(t, dir, group, retentionTopics, nil)
	require.Len(t, want.Messages["orders"], len(pendingPhases)*movedPerPhase)
	require.Equal(t, eachPhase("/0"), fixtureDeliveries(want.Messages["hours"]))
	require.Equal(t, []string{"recent/0"}, fixtureDeliveries(want.Messages["plain"]))
	require.Empty(t, want.Messages["brief"])

	f.send(pocketmq.Message{Topic: "brief", Body: []byte("new")})
	assert.Equal(t, []string{"new/0"}, fixtureDeliveries(f.contents(retentionTopics, nil).Messages["brief"]))
	time.Sleep(35 * time.Second)
	assert.Equal(t, want, f.contents(retentionTopics, nil), "only the brief topic has expired")

	f = f.moveAgain(dir, group)
	delete(want.Messages, "plain")
	assert.Equal(t, want, f.contents(retentionTopics, nil), "after the broker's retention")
	f = f.reopenAfter(time.Hour, dir, group)
	delete(want.Messages, "hours")
	assert.Equal(t, want, f.contents(retentionTopics, nil), "after an hour")
}

// openMoved opens a fixture of format 3, and checks its contents and its moved orders.
func openMoved(t *testing.T, dir string, group pocketmq.BrokerGroup, topics, groups []string) (fixture, fixtureContents) {
	want := loadFixtureContents(t, dir)
	for _, brokerDir := range inspectFixture(t, dir, group) {
		format, err := os.ReadFile(filepath.Join(brokerDir, "FORMAT"))
		require.NoError(t, err)
		assert.NotRegexp(t, `"format":[12],`, string(format))
	}
	f := openFixture(t, dir, group)
	assert.Equal(t, want, f.contents(topics, groups))
	f.verifyMovedOrders(dir, want.Messages["orders"])
	return f, want
}

// verifyMovedOrders finds every order from movedConsumed on by its key and by its first OffsetMsgID.
func (f fixture) verifyMovedOrders(dir string, orders []fixtureMessage) {
	t, ctx := f.t, f.t.Context()
	var ids []string
	loadFixtureJSON(t, filepath.Join(dir, "ids.json"), &ids)
	kept := len(ids) - movedConsumed
	require.GreaterOrEqual(t, len(orders), kept)
	for i, want := range orders[len(orders)-kept:] {
		i += movedConsumed
		byID, err := f.Admin().MessageByID(ctx, ids[i])
		require.NoError(t, err)
		byKey, err := f.Admin().MessagesByKey(ctx, "orders", fmt.Sprint("key", i), time.Time{}, time.Now(), 2)
		require.NoError(t, err)
		require.Len(t, byKey, 1)
		assert.Equal(t, fixtureOrder(i), byKey[0].Message)
		assert.Equal(t, []fixtureMessage{want, want}, []fixtureMessage{newFixtureMessage(byID), newFixtureMessage(byKey[0])})
		assert.Equal(t, ids[i], byKey[0].OffsetMsgID)
		assert.Less(t, byID.CommitLogOffset, f.Master("broker-a").Status().MinPosition, "order %d was moved", i)
	}
}

// moveAgain lets this version move the kept messages, at a former slave if there is one, and restarts the cluster.
func (f fixture) moveAgain(dir string, group pocketmq.BrokerGroup) fixture {
	if group.Config.Failover {
		_, err := f.WaitInSync(f.t.Context(), "broker-a")
		require.NoError(f.t, err)
		require.NoError(f.t, f.Elect(f.t.Context(), "broker-a", (f.Master("broker-a").ID()+1)%3))
	}
	f.sendNoise(30)
	f.expireFiles()
	f = f.reopenAfter(0, dir, group)
	f.verifyMovedOrders(dir, f.contents([]string{"orders"}, nil).Messages["orders"])
	return f
}
