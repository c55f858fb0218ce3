package pocketmq_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestMessagesByTimeAreTheNewestOfARange(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("a", "b"), Topics: map[string]int{"T": 2}, Transport: over})
		p, begin := rig.Producer(t, c, pocketmq.ProducerConfig{}), time.Now()
		at := func(i int) time.Time { return begin.Add(time.Duration(i) * time.Millisecond) }
		for i := range 300 {
			_, err := p.Send(t.Context(), rig.Text("T", "%d", i))
			require.NoError(t, err)
			time.Sleep(time.Millisecond)
		}
		for _, tc := range []struct {
			from, to            time.Time
			max, newest, oldest int
		}{
			{max: 0, newest: 299, oldest: 236},
			{max: -1, newest: 299, oldest: 0},
			{from: at(10), to: at(20), newest: 20, oldest: 10},
			{to: at(200), max: 3, newest: 200, oldest: 198},
			{from: at(298), to: at(5000), newest: 299, oldest: 298},
			{from: at(300), newest: -1},
		} {
			var want, got []string
			for i := tc.newest; i >= tc.oldest; i-- {
				want = append(want, fmt.Sprint(i))
			}
			msgs, err := c.Admin().MessagesByTime(t.Context(), "T", tc.from, tc.to, tc.max)
			require.NoError(t, err)
			for _, m := range msgs {
				got = append(got, string(m.Body))
			}
			assert.Equal(t, want, got, "%+v", tc)
		}
		_, err := c.Admin().MessagesByTime(t.Context(), "T", at(2), at(1), 0)
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		_, err = c.Admin().MessagesByTime(t.Context(), "missing", time.Time{}, time.Time{}, 0)
		assert.ErrorIs(t, err, pocketmq.ErrNoRoute)
	})
}

func TestADeadLetterIsResentToItsGroupOnly(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"pull": {}, "pop": {Pop: true}, "orderly": {Orderly: true}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
				var other rig.Inbox
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All("T"), Handler: other.Handler("")})
				got := make(chan *pocketmq.MessageExt, 2)
				cfg.Group, cfg.Subscriptions = "g", rig.All("T")
				cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					got <- msgs[0]
					if msgs[0].ReconsumeTimes == 0 {
						return pocketmq.DeadLetter(errors.New("not now"))
					}
					return nil
				}
				rig.Consumer(t, c, cfg)
				mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("x"), Tag: "a"})
				mqtest.WaitConsumed(t, c, "g")
				first := <-got
				assert.ErrorIs(t, c.Admin().ResendDeadLetter(t.Context(), first), pocketmq.ErrInvalidConfig)

				require.NoError(t, c.Admin().ResendDeadLetter(t.Context(), mqtest.DeadLetters(t, c, "g")[0]))
				time.Sleep(time.Minute)
				require.Len(t, got, 1)
				again := <-got
				assert.Equal(t, []any{first.Message, first.MsgID}, []any{again.Message, again.MsgID})
				other.Mu.Lock()
				defer other.Mu.Unlock()
				assert.Len(t, other.List, 1)
			})
		})
	}
}

func TestGroupQueriesReturnTheOtherBrokersWhileOneHangs(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("hung", "well"), Topics: map[string]int{"T": 1}})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		time.Sleep(7 * time.Second) // for the first commit
		require.NoError(t, c.Pause("hung", 0))
		lags, err := c.Admin().Lag(t.Context(), "g")
		assert.ErrorContains(t, err, "hung")
		st, err := c.Admin().Group(t.Context(), "g")
		assert.ErrorContains(t, err, "hung")
		assert.Len(t, st.Members, 1)
		assert.Equal(t, lags, st.Queues)
		require.Len(t, lags, 1)
		assert.Equal(t, rig.Queue("T", "well", 0), lags[0].Queue)
		require.NoError(t, c.Resume("hung", 0))
	})
}

// An import into another topic keeps the ID of a message.
func TestDeadLettersOfTwoTopicsWithOneIDAreBothResent(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, "U": 1}})
		var resent rig.Inbox
		var failing atomic.Bool
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T", "U"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			if msgs[0].ReconsumeTimes == 0 || failing.Load() {
				return pocketmq.DeadLetter(errors.New("not now"))
			}
			return resent.Handler("")(ctx, msgs)
		}})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte("x")})
		mqtest.WaitConsumed(t, c, "g")
		time.Sleep(time.Second) // the dead letter of T is the older one
		var lines bytes.Buffer
		cluster := pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport()}
		_, err := migrate.Export(t.Context(), cluster, &lines, migrate.Options{Topics: []string{"T"}})
		require.NoError(t, err)
		_, err = migrate.Import(t.Context(), cluster, &lines, migrate.ImportOptions{Into: "U"})
		require.NoError(t, err)
		mqtest.WaitConsumed(t, c, "g")
		dead := mqtest.DeadLetters(t, c, "g")
		require.Len(t, dead, 2)
		require.Equal(t, dead[0].MsgID, dead[1].MsgID)

		resend := func(ids ...string) (topics []string) {
			before := len(resent.Arrivals())
			_, err := c.Admin().ResendDeadLetters(t.Context(), "g", ids)
			require.NoError(t, err)
			time.Sleep(time.Minute)
			for _, a := range resent.Arrivals()[before:] {
				topics = append(topics, a.Msg.Topic)
			}
			return topics
		}
		assert.ElementsMatch(t, []string{"T", "U"}, resend())
		assert.ElementsMatch(t, []string{"T", "U"}, resend(dead[0].MsgID))
		assert.Equal(t, []string{"U"}, resend(dead[1].OffsetMsgID))

		// An import can also give the ID to another body.
		failing.Store(true)
		_, err = migrate.Export(t.Context(), cluster, &lines, migrate.Options{Topics: []string{"%DLQ%g"}})
		require.NoError(t, err)
		first, _, _ := strings.Cut(lines.String(), "\n")
		_, err = migrate.Import(t.Context(), cluster, strings.NewReader(strings.Replace(first, `"body":"x"`, `"body":"y"`, 1)), migrate.ImportOptions{Into: "T"})
		require.NoError(t, err)
		mqtest.WaitConsumed(t, c, "g")
		require.Len(t, mqtest.DeadLetters(t, c, "g"), 3)
		failing.Store(false)
		assert.ElementsMatch(t, []string{"T", "T", "U"}, resend())
	})
}

func TestUpdateGroupAcceptsTheSettingsThatGroupConfigsReturns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		a := rig.Run(t, pocketmq.ClusterConfig{}).Admin()
		require.NoError(t, a.CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, a.UpdateGroup(t.Context(), "g", pocketmq.GroupUpdate{RetryQueues: new(-1), MaxReconsume: new(pocketmq.NoRetries)}))
		list, err := a.GroupConfigs(t.Context(), false)
		require.NoError(t, err)
		assert.Equal(t, []pocketmq.GroupConfig{{Name: "g", RetryQueues: -1, MaxReconsume: pocketmq.NoRetries}}, list)
	})
}
