package full_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// lateLiteRig is a small disk on which each message has its own lite topic.
type lateLiteRig struct {
	*deficitRig
	sent  int
	delay time.Duration // of the messages

	failing  atomic.Bool // all handlers
	refusals error       // of the last startAtOnce
}

func newLateLiteRig(t *testing.T) *lateLiteRig {
	r := &lateLiteRig{deficitRig: newDeficitRig(t)}
	r.size.Store(3 << 20)
	time.Sleep(time.Minute)
	return r
}

func (r *lateLiteRig) send() error {
	r.sent++
	return rig.ErrorOf(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprintf("%064d", r.sent), Delay: r.delay, Body: []byte("x")}))
}

// fill leaves a backlog for the ordinary group "stopped".
func (r *lateLiteRig) fill() {
	require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "stopped", "T"))
	r.sendUntilRefused(r.send)
}

func (r *lateLiteRig) start(group string) error {
	_, err := r.c.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: rig.All("T"), LiteTopics: group != "stopped",
		MaxReconsume: 1 << 20,
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			if r.failing.Load() {
				return pocketmq.RetryIn(rig.ErrTrial, 15*time.Second)
			}
			return nil
		},
	})
	return err
}

// startAtOnce returns the groups that the broker has refused.
func (r *lateLiteRig) startAtOnce(groups []string) (refused []string) {
	errs := make([]error, len(groups))
	defer func() { r.refusals = errors.Join(errs...) }()
	var wg sync.WaitGroup
	for i, group := range groups {
		wg.Go(func() { errs[i] = r.start(group) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			require.ErrorIs(r.t, err, pocketmq.ErrDiskFull)
			assert.ErrorContains(r.t, err, "offsets of consumer group "+groups[i])
			refused = append(refused, groups[i])
		}
	}
	return refused
}

func (r *lateLiteRig) waitWithinDisk(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		require.LessOrEqual(r.t, rig.DiskUsage(r.c.Master("broker-a").Dir()), r.size.Load())
	}
}

func (r *lateLiteRig) requireDrained() {
	require.NoError(r.t, r.start("stopped"))
	r.waitWithinDisk(time.Minute)
	assert.Empty(r.t, r.c.Master("broker-a").Status().Kept)
	rig.RequireWithin(r.t, time.Minute, "sends are refused", r.send)
}

func lateGroups(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("late", i))
	}
	return names
}

func TestNewLiteGroupsWaitForTheRoomOfTheirOffsets(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		r.fill()
		refused := r.startAtOnce(lateGroups(8))
		r.waitWithinDisk(30 * time.Second)
		require.NotEmpty(t, refused)
		assert.Less(t, len(refused), 8, "sends have left room for one")
		r.requireDrained()
		assert.NotContains(t, r.log.String(), uncleanableWarning)
		for _, group := range refused {
			rig.RequireWithin(t, time.Minute, group+" is refused", func() error { return r.start(group) })
		}
		r.waitWithinDisk(30 * time.Second)
	})
}

func TestLiteGroupsThatAreDeclaredLateSurviveAnOutage(t *testing.T) {
	eachVariant(t, "at once", map[string]time.Duration{"at once": 0, "delayed": 30 * time.Second}, func(t *testing.T, delay time.Duration) {
		r := newLateLiteRig(t)
		r.delay = delay
		r.fill()
		groups := lateGroups(4)
		for _, group := range groups {
			require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), group, "T"))
		}
		r.failing.Store(true)
		refused := r.startAtOnce(groups)
		require.NoError(t, r.start("stopped"))
		r.waitWithinDisk(40 * time.Second)
		r.failing.Store(false)
		require.NotEmpty(t, refused)
		require.Less(t, len(refused), len(groups))
		assert.NotContains(t, r.log.String(), uncleanableWarning)
		require.ErrorContains(t, r.refusals, "Admin.DeleteSubscription")
		for _, group := range refused {
			require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), group, "T"))
		}
		r.requireDrained()
	})
}

func TestLiteGroupsThatWereDeclaredInTimeStartOnAFullDisk(t *testing.T) {
	type timing struct{ delay, measurement time.Duration }
	rig.EachInBubble(t, map[string]timing{
		"at once":           {},
		"delayed":           {delay: time.Minute},
		"slow measurements": {measurement: 20 * time.Millisecond},
	}, func(t *testing.T, tc timing) {
		r := newLateLiteRig(t)
		r.delay = tc.delay
		r.measurement.Store(int64(tc.measurement))
		groups := lateGroups(6)
		for _, group := range groups {
			require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), group, "T"))
		}
		r.fill()
		time.Sleep(2 * tc.delay)
		require.Empty(t, r.startAtOnce(groups))
		r.requireDrained()
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

// Sends leave the room for one group, even if retention cannot delete the consumed messages at that moment.
func TestConsumedMessagesLeaveRoomForANewLiteGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		for r.c.Master("broker-a").Status().MinPosition == 1 {
			for range 100 {
				if err := r.send(); err != nil {
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
				}
			}
			time.Sleep(10 * time.Second)
		}
		require.NoError(t, r.start("late"))
		r.requireDrained()
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

func TestNewLiteGroupsStayWithinMaxBytes(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		limited := rig.NewLimitedBroker(t, rig.KeepingConfig(0)) // it checks the limit
		r := &lateLiteRig{deficitRig: &deficitRig{t: t, c: limited.Cluster, p: limited.Producer}}
		r.fill()
		assert.NotEmpty(t, r.startAtOnce(lateGroups(8)))
		assert.ErrorContains(t, r.start("last"), "raise BrokerConfig.MaxBytes by")
		time.Sleep(30 * time.Second)
	})
}

func TestTheOnlyLiteGroupStartsOnADiskThatAnotherProgramHasTaken(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), "late", "T"))
		for range 200 {
			require.NoError(t, r.send())
		}
		r.leave(500 << 10)
		require.NoError(t, r.start("late"))
		time.Sleep(time.Minute)
		assert.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}
