package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const dueAfter = time.Minute

// scheduledKinds holds a message of each kind that is due after dueAfter.
var scheduledKinds = map[string]pocketmq.Message{
	"timer":       {Topic: "T", Body: []byte("due"), Delay: dueAfter},
	"delay level": {Topic: "T", Body: []byte("due"), DelayLevel: 5},
}

// masterChanges replace or restart broker 0, the master.
var masterChanges = map[string]struct {
	groups func() []pocketmq.BrokerGroup
	change func(context.Context, *pocketmq.Cluster) error
}{
	"same master": {withoutSlaves, func(context.Context, *pocketmq.Cluster) error { return nil }},
	"crash":       {rig.Trio, func(_ context.Context, c *pocketmq.Cluster) error { return c.Kill("broker-a", 0) }},
	"election":    {rig.Trio, rig.PlannedHandovers["Elect"]},
	"restart": {withoutSlaves, func(ctx context.Context, c *pocketmq.Cluster) error {
		if err := c.Kill("broker-a", 0); err != nil {
			return err
		}
		return c.Restart(ctx, "broker-a", 0)
	}},
}

func withoutSlaves() []pocketmq.BrokerGroup { return groups("broker-a") }

// dueMessage is a scheduled message in topic T, which group g consumes.
type dueMessage struct {
	c   *pocketmq.Cluster
	due time.Time
	in  rig.Inbox
}

func startDueMessage(t *testing.T, groups []pocketmq.BrokerGroup, m pocketmq.Message) *dueMessage {
	t.Helper()
	d := &dueMessage{c: rig.Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 2}})}
	rig.AwaitInSync(t, d.c, groups[0].Slaves)
	rig.Consumer(t, d.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: d.in.Handler("")})
	p := rig.Producer(t, d.c, pocketmq.ProducerConfig{})
	rig.SleepUntil(time.Now().Truncate(time.Second).Add(time.Second + time.Millisecond/2))
	d.due = time.Now().Add(dueAfter)
	_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 1), &m)
	require.NoError(t, err)
	return d
}

func (d *dueMessage) wait(t *testing.T, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	return d.c.WaitConsumed(ctx, "g")
}

func (d *dueMessage) assertWaits(t *testing.T) {
	t.Helper()
	require.NoError(t, d.wait(t, 5*time.Minute))
	assert.Equal(t, []string{"due"}, d.in.Bodies())
}

// The broker rounds the due time up, so it delivers half a millisecond after the call.
func TestWaitConsumedCountsATimerFromItsDueTimeOn(t *testing.T) {
	t.Parallel()
	for name, tc := range masterChanges {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				d := startDueMessage(t, tc.groups(), scheduledKinds["timer"])
				require.NoError(t, tc.change(t.Context(), d.c))
				require.NoError(t, d.wait(t, dueAfter/2), "the message is not due yet")
				rig.SleepUntil(d.due)
				require.Empty(t, d.in.Bodies())
				d.assertWaits(t)
			})
		})
	}
}

func TestWaitConsumedReportsADueMessageThatCannotBeDelivered(t *testing.T) {
	t.Parallel()
	for kind, m := range scheduledKinds {
		for name, tc := range masterChanges {
			t.Run(kind+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					d := startDueMessage(t, tc.groups(), m)
					require.NoError(t, tc.change(t.Context(), d.c))
					rig.SleepUntil(d.due.Add(-time.Millisecond))
					master := rig.MasterOf(d.c)
					require.NoError(t, d.c.FullDisk("broker-a", master, true))
					rig.SleepUntil(d.due.Add(time.Millisecond))
					assert.ErrorContains(t, d.wait(t, 50*time.Millisecond), "scheduled messages that are due and not delivered: 1")
					require.NoError(t, d.c.FullDisk("broker-a", master, false))
					d.assertWaits(t)
				})
			})
		}
	}
}

// The new master delivers at the instant it starts, so a check may come before or after that.
func TestWaitConsumedCountsAMessageThatBecomesDueWithoutAMaster(t *testing.T) {
	t.Parallel()
	for kind, m := range scheduledKinds {
		for name, groups := range map[string]func() []pocketmq.BrokerGroup{"failover": rig.Trio, "restart": withoutSlaves} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					d := startDueMessage(t, groups(), m)
					resume := func() error { return d.c.Restart(t.Context(), "broker-a", 0) }
					if name == "failover" {
						require.NoError(t, d.c.PauseController("broker-a"))
						resume = func() error { return d.c.ResumeController("broker-a") }
					}
					require.NoError(t, d.c.Kill("broker-a", 0))
					done := make(chan []string, 1)
					go func() {
						assert.NoError(t, d.wait(t, 5*time.Minute))
						done <- d.in.Bodies()
					}()
					rig.SleepUntil(d.due.Add(time.Second))
					require.Nil(t, d.c.Master("broker-a"))
					require.NoError(t, resume())
					d.assertWaits(t)
					assert.Equal(t, []string{"due"}, <-done, "a call that began before the due time")
				})
			})
		}
	}
}

func TestWaitConsumedCountsADueMessageWhoseQueueWasRemoved(t *testing.T) {
	t.Parallel()
	for kind, m := range scheduledKinds {
		t.Run(kind, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				d := startDueMessage(t, withoutSlaves(), m)
				require.NoError(t, d.c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
				rig.SleepUntil(d.due.Add(-time.Millisecond))
				require.NoError(t, d.c.FullDisk("broker-a", 0, true))
				rig.SleepUntil(d.due.Add(time.Millisecond))
				assert.ErrorContains(t, d.wait(t, 50*time.Millisecond), "scheduled messages that are due and not delivered: 1")
				require.NoError(t, d.c.FullDisk("broker-a", 0, false))
				d.assertWaits(t)
			})
		})
	}
}

// The check waits for a slow slave, and the message becomes due meanwhile.
func TestWaitConsumedCountsAMessageThatBecomesDueDuringACheck(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		d := startDueMessage(t, rig.Trio(), scheduledKinds["timer"])
		p := rig.Producer(t, d.c, pocketmq.ProducerConfig{})
		rig.SleepUntil(d.due.Add(-10 * time.Millisecond))
		require.NoError(t, d.c.SlowDisk("broker-a", 1, 20*time.Millisecond))
		later := &pocketmq.Message{Topic: "T", Body: []byte("later"), Delay: time.Hour}
		require.NoError(t, p.SendAsync(t.Context(), later, func(*pocketmq.SendResult, error) {}))
		time.Sleep(5 * time.Millisecond)
		done := make(chan error, 1)
		go func() { done <- d.wait(t, 50*time.Millisecond) }()
		rig.SleepUntil(d.due.Add(time.Millisecond))
		require.Empty(t, done, "the check waits")
		require.NoError(t, d.c.FullDisk("broker-a", 0, true))
		require.NoError(t, d.c.SlowDisk("broker-a", 1, 0))
		assert.ErrorContains(t, <-done, "scheduled messages that are due and not delivered: 1")
		require.NoError(t, d.c.FullDisk("broker-a", 0, false))
		d.assertWaits(t)
	})
}
