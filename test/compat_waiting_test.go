package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

// The fixtures of format 5 hold deleted dead letters, waiting retries, a change that a stopped
// broker group has missed, and a broker whose limit an outage has used up.

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

var errFixtureFailed = errors.New("failed")

// writeTwice writes before and after a restart, so a killed broker has a snapshot and later records.
func writeTwice(write func(f fixture, phase string)) fixtureStart {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) (f fixture) {
		for i, phase := range pendingPhases {
			if i > 0 {
				require.NoError(t, f.Close())
			}
			f = startFixture(t, dir, group)
			for _, topic := range []string{"jobs", "noise"} {
				require.NoError(t, f.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
			}
			write(f, phase)
		}
		return f
	}
}

// deadLetters returns the message IDs of the dead letters of "workers", by body.
func (f fixture) deadLetters() map[string]string {
	list, err := f.Admin().DeadLetters(f.t.Context(), "workers", pocketmq.Query{})
	require.NoError(f.t, err)
	ids := map[string]string{}
	for _, m := range list {
		ids[string(m.Body)] = m.MsgID
	}
	return ids
}

// writeDeadLetters leaves a dead letter between two deleted ones.
func writeDeadLetters(f fixture, phase string) {
	results := map[string]error{}
	for _, body := range []string{phase + " first", phase + " kept", phase + " last"} {
		f.send(pocketmq.Message{Topic: "jobs", Body: []byte(body)})
		results[body] = pocketmq.DeadLetter(errFixtureFailed)
	}
	f.consume("workers", "jobs", results)
	ids := f.deadLetters()
	deleted, err := f.Admin().DeleteDeadLetters(f.t.Context(), "workers", []string{ids[phase+" first"], ids[phase+" last"]})
	require.NoError(f.t, err)
	require.Len(f.t, deleted, 2)
}

func verifyDeadLetters(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	inspectFixture(t, dir, group)
	f := openFixture(t, dir, group)
	require.Equal(t, eachPhase(" kept/1"), fixtureDeliveries(want.Messages["%DLQ%workers"]))
	assert.Equal(t, want, f.contents([]string{"%DLQ%workers"}, nil))

	f.expireFiles()
	assert.Len(t, f.deadLetters(), len(pendingPhases))
	assert.Equal(t, eachPhase(" kept/1"), f.consume("audit", "%DLQ%workers", nil))
	_, err := f.Admin().DeleteDeadLetters(t.Context(), "workers", nil)
	require.NoError(t, err)
	assert.Empty(t, f.deadLetters())
}

// retryGroups read "jobs". The value is ConsumerConfig.Pop.
func retryGroups() map[string]bool { return map[string]bool{"pullers": false, "poppers": true} }

// consumeJobs is consume for all of retryGroups at once.
func (f fixture) consumeJobs(results map[string]error) map[string][]string {
	var mu sync.Mutex // guards got
	got := map[string][]string{}
	var consumers []*pocketmq.Consumer
	for group, pop := range retryGroups() {
		co, err := f.StartConsumer(f.t.Context(), pocketmq.ConsumerConfig{
			Group: group, Pop: pop, Subscriptions: map[string]pocketmq.Filter{"jobs": {}}, From: pocketmq.FromFirstOffset,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				mu.Lock()
				defer mu.Unlock()
				got[group] = append(got[group], fmt.Sprintf("%s/%d", m.Body, m.ReconsumeTimes))
				return results[string(m.Body)]
			}),
		})
		require.NoError(f.t, err)
		consumers = append(consumers, co)
	}
	time.Sleep(30 * time.Second)
	for _, co := range consumers {
		require.NoError(f.t, co.Close())
	}
	return got
}

// writeRetries leaves each group a retry after the delay level of an hour, and one after 100 minutes.
func writeRetries(f fixture, phase string) {
	for _, body := range []string{" level", " finished", " duration"} {
		f.send(pocketmq.Message{Topic: "jobs", Body: []byte(phase + body)})
	}
	f.consumeJobs(map[string]error{
		phase + " level":    pocketmq.RetryAfter(errFixtureFailed, fixtureDelay),
		phase + " duration": pocketmq.RetryIn(errFixtureFailed, 100*time.Minute),
	})
	time.Sleep(20 * time.Second) // the offsets are saved and copied
}

func verifyRetries(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	inspectFixture(t, dir, group)
	f := openFixture(t, dir, group)
	assert.Equal(t, want, f.contents(nil, nil))

	f = f.reopenAfter(50*time.Minute, dir, group)
	assert.Empty(t, f.consumeJobs(nil), "nothing is repeated or early")
	for _, step := range []struct {
		pause time.Duration
		due   string
	}{{15 * time.Minute, " level/1"}, {40 * time.Minute, " duration/1"}} {
		f = f.reopenAfter(step.pause, dir, group)
		got := f.consumeJobs(nil)
		for group := range retryGroups() {
			assert.ElementsMatch(t, eachPhase(step.due), got[group], group)
		}
	}
}

// deferredConfig adds broker-b.
func deferredConfig(t *testing.T, dir string, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	cfg := fixtureConfig(t, dir, group)
	group.Name = "broker-b"
	cfg.Groups = append(cfg.Groups, group)
	return cfg
}

// writeDeferred changes topics, a consumer group and a subscription while broker-b is stopped.
func writeDeferred(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	ctx := t.Context()
	c, err := pocketmq.StartCluster(ctx, deferredConfig(t, dir, group))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	f, admin := newFixture(t, c), c.Admin()
	for _, topic := range []string{"orders", "deleted"} {
		require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	}
	require.NoError(t, f.Master("broker-b").Close())
	time.Sleep(time.Minute)
	require.NoError(t, admin.DeleteTopic(ctx, "deleted"))
	require.NoError(t, admin.UpdateTopic(ctx, "orders", pocketmq.TopicUpdate{Retention: 100 * time.Hour}))
	require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing", MaxReconsume: 5}))
	require.NoError(t, admin.CreateSubscription(ctx, "billing", "orders"))
	return f
}

func verifyDeferred(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	time.Sleep(time.Hour) // after the last write
	inspectFixture(t, dir, group)
	f := newFixture(t, mqtest.Run(t, deferredConfig(t, dir, group)))
	want := map[string]string{
		"topic orders":  "queues=1/1 order=false retention=360000000 cleanup= type=",
		"group billing": "broadcast=true fifo=false retries=5 retryQueues=1",
	}
	for _, broker := range []string{"broker-a", "broker-b"} {
		assert.Equal(t, want, f.settings(broker, []string{"orders", "deleted"}, []string{"billing"}), broker)
	}

	queue := pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-b"}
	_, err := f.producer.SendTo(t.Context(), queue, &pocketmq.Message{Topic: "orders", Body: []byte("backlog")})
	require.NoError(t, err)
	assert.Equal(t, []string{"billing orders backlog=1 declared=true unused=false expired=false"}, f.subscriptions())
}

// outageConfig is one durable broker with the smallest limit.
func outageConfig(t *testing.T, dir string, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	group.Config.MaxBytes = 4 << 20
	return pocketmq.ClusterConfig{
		Dir: dir, Durable: true, Topics: map[string]int{"jobs": 4}, Groups: []pocketmq.BrokerGroup{group},
		OnEvent: func(e pocketmq.Event) {
			switch e.(type) {
			case pocketmq.DamageFound, pocketmq.Truncated, pocketmq.UnconsumedDeleted:
				t.Errorf("unexpected event %v", e)
			}
		},
	}
}

func outageJob(i int) *pocketmq.Message {
	return &pocketmq.Message{Topic: "jobs", Body: fmt.Appendf(nil, "%0200d", i)}
}

func (f fixture) popJobs(handle func(*pocketmq.MessageExt) error) *pocketmq.Consumer {
	co, err := f.StartConsumer(f.t.Context(), pocketmq.ConsumerConfig{
		Group: "workers", Pop: true, Subscriptions: map[string]pocketmq.Filter{"jobs": {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error { return handle(m) }),
	})
	require.NoError(f.t, err)
	return co
}

// fixtureOutage is stored as JSON, so its fields never change.
type fixtureOutage struct {
	Sent int
	Time int64 // of the end, in Unix milliseconds
}

// writeOutage fills the broker, and then fails every message for three minutes. The first release
// that wrote this fixture could finish no message afterwards.
func writeOutage(end func(fixture, string)) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		c, err := pocketmq.StartCluster(t.Context(), outageConfig(t, dir, group))
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, c.Close()) })
		f, sent := newFixture(t, c), 0
		for {
			if _, err := f.producer.Send(t.Context(), outageJob(sent)); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				break
			}
			sent++
			time.Sleep(time.Millisecond)
		}
		co := f.popJobs(func(*pocketmq.MessageExt) error { return pocketmq.RetryIn(errFixtureFailed, time.Minute) })
		time.Sleep(3 * time.Minute)
		_ = co.Close() // a full broker may refuse its last outcomes
		end(f, dir)
		saveFixtureJSON(t, filepath.Join(dir, "outage.json"), fixtureOutage{Sent: sent, Time: time.Now().UnixMilli()})
	}
}

func verifyOutage(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	var outage fixtureOutage
	loadFixtureJSON(t, filepath.Join(dir, "outage.json"), &outage)
	time.Sleep(time.Until(time.UnixMilli(outage.Time)))
	inspectFixture(t, dir, group)
	f := newFixture(t, mqtest.Run(t, outageConfig(t, dir, group)))
	assert.EqualValues(t, outage.Sent, f.lagOf("workers"))

	var mu sync.Mutex // guards handled
	handled := map[string]bool{}
	co := f.popJobs(func(m *pocketmq.MessageExt) error {
		mu.Lock()
		defer mu.Unlock()
		handled[string(m.Body)] = true
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	require.NoError(t, f.WaitConsumed(ctx, "workers"), "the consumer finishes every message")
	require.NoError(t, co.Close())
	missing := 0
	for i := range outage.Sent {
		if !handled[string(outageJob(i).Body)] {
			missing++
		}
	}
	assert.Zero(t, missing)

	time.Sleep(time.Minute) // retention frees the finished messages
	for i := range outage.Sent / 2 {
		_, err := f.producer.Send(t.Context(), outageJob(i))
		require.NoError(t, err, "send %d after the recovery", i)
	}
}

func (f fixture) lagOf(group string) (sum int64) {
	queues, err := f.Admin().Lag(f.t.Context(), group)
	require.NoError(f.t, err)
	for _, q := range queues {
		sum += q.Lag
	}
	return sum
}
