package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// lateLiteRig is a small disk on which each message has its own lite topic.
type lateLiteRig struct {
	*deficitRig
	sent  int
	delay time.Duration // of the messages
}

func newLateLiteRig(t *testing.T) *lateLiteRig {
	r := &lateLiteRig{deficitRig: newDeficitRig(t)}
	r.size.Store(3 << 20)
	time.Sleep(time.Minute)
	return r
}

func (r *lateLiteRig) send() error {
	r.sent++
	return second(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: fmt.Sprintf("%064d", r.sent), Delay: r.delay, Body: []byte("x")}))
}

// fill leaves a backlog for the ordinary group "stopped".
func (r *lateLiteRig) fill() {
	require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "stopped", "T"))
	for r.send() == nil {
	}
	require.ErrorIs(r.t, r.send(), pocketmq.ErrDiskFull)
}

func (r *lateLiteRig) start(group string) error {
	_, err := r.c.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: group, Subscriptions: all("T"), LiteTopics: group != "stopped",
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	return err
}

// startAtOnce returns the groups that the broker has refused.
func (r *lateLiteRig) startAtOnce(groups []string) (refused []string) {
	errs := make([]error, len(groups))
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
		require.LessOrEqual(r.t, diskUsage(r.c.Master("broker-a").Dir()), r.size.Load())
	}
}

func (r *lateLiteRig) requireDrained() {
	require.NoError(r.t, r.start("stopped"))
	r.waitWithinDisk(time.Minute)
	assert.Empty(r.t, r.c.Master("broker-a").Status().Kept)
	requireWithin(r.t, time.Minute, "sends are refused", r.send)
}

func lateGroups(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("late", i))
	}
	return names
}

func TestNewLiteGroupsWaitForTheRoomOfTheirOffsets(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		r.fill()
		refused := r.startAtOnce(lateGroups(8))
		r.waitWithinDisk(30 * time.Second)
		require.NotEmpty(t, refused)
		r.requireDrained()
		assert.NotContains(t, r.log.String(), uncleanableWarning)
		for _, group := range refused {
			requireWithin(t, time.Minute, group+" is refused", func() error { return r.start(group) })
		}
		r.waitWithinDisk(30 * time.Second)
	})
}

func TestLiteGroupsThatAreDeclaredLateStartWhileTheirOffsetsFit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		r.fill()
		groups := lateGroups(8)
		for _, group := range groups {
			require.NoError(t, r.c.Admin().CreateSubscription(t.Context(), group, "T"))
		}
		refused := r.startAtOnce(groups)
		r.waitWithinDisk(30 * time.Second)
		require.NotEmpty(t, refused)
		require.Less(t, len(refused), len(groups))
		binding := pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T"}}
		var errs error
		for _, group := range refused {
			errs = errors.Join(errs, r.c.Admin().UpdateGroup(t.Context(), group, binding))
		}
		require.ErrorContains(t, errs, "Admin.DeleteSubscription")
		for _, group := range refused {
			require.NoError(t, r.c.Admin().DeleteSubscription(t.Context(), group, "T"))
		}
		r.requireDrained()
	})
}

func TestLiteGroupsThatWereDeclaredInTimeStartOnAFullDisk(t *testing.T) {
	type timing struct{ delay, measurement time.Duration }
	eachInBubble(t, map[string]timing{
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

func TestConsumedMessagesGiveWayToANewLiteGroup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newLateLiteRig(t)
		for range 20 {
			for range 100 {
				require.NoError(t, r.send())
			}
			time.Sleep(10 * time.Second)
		}
		require.NoError(t, r.start("late"))
		r.requireDrained()
		assert.NotContains(t, r.log.String(), uncleanableWarning)
	})
}

func TestNewLiteGroupsStayWithinMaxBytes(t *testing.T) {
	bubble(t, func(t *testing.T) {
		limited := newLimitRig(t, keeping(0)) // it checks the limit
		r := &lateLiteRig{deficitRig: &deficitRig{t: t, c: limited.c, p: limited.p}}
		r.fill()
		assert.NotEmpty(t, r.startAtOnce(lateGroups(8)))
		assert.ErrorContains(t, r.start("last"), "raise BrokerConfig.MaxBytes by")
		time.Sleep(30 * time.Second)
	})
}
