package pocketmq_test

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// reachedKinds returns the kinds that the report lists first, as having reached the application.
func reachedKinds(c *pocketmq.Cluster) (list []string) {
	text, found := strings.CutPrefix(c.Chaos().Report, "These faults reached the application")
	if !found {
		return nil
	}
	text, _, _ = strings.Cut(text, "The broker saw no effect")
	for line := range strings.Lines(text) {
		if kind, _, ok := strings.Cut(line, ": Message "); ok {
			list = append(list, kind)
		}
	}
	return list
}

func slowHandler(context.Context, []*pocketmq.MessageExt) error {
	time.Sleep(50 * time.Millisecond)
	return nil
}

func TestChaosReportBeginsWithTheFaultsThatReachedTheApplication(t *testing.T) {
	for _, tc := range []struct {
		name, setting   string
		retries, queues int
		handler         func(context.Context, []*pocketmq.MessageExt) error
		want            []string
	}{
		{"retried sends", "1:busy,disconnect", 0, 4, slowHandler, nil},
		{"an unretried send comes first", "1:duplicate,busy", -1, 4, slowHandler, []string{"busy", "duplicate"}},
		{"copies without a consumer", "1:duplicate,lost-response", 0, 4, nil, nil},
		{"a duplicate", "1:duplicate,busy", 0, 4, slowHandler, []string{"duplicate"}},
		{"the copy of a retry", "1:busy,lost-response", 0, 4, slowHandler, []string{"lost-response"}},
		{"a slow queue that was passed", "1:slow-queue", 0, 4, slowHandler, []string{"slow-queue"}},
		{"the only queue was slow", "1:slow-queue", 0, 1, slowHandler, nil},
		{"a rebalance with a redelivery", "1:rebalance", 0, 4, slowHandler, []string{"rebalance"}},
		{"a rebalance after the commit", "1:rebalance", 0, 4, new(rig.Inbox).Handler(""), nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := runChaos(t, tc.setting, pocketmq.ClusterConfig{Topics: map[string]int{"orders": tc.queues}})
				if tc.handler != nil {
					rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Handler: tc.handler})
				}
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: tc.retries})
				for n := range 3 {
					_, err := p.Send(t.Context(), rig.Text("orders", "%d", n))
					require.True(t, err == nil || tc.retries < 0, err)
				}
				time.Sleep(5 * time.Second)
				st := c.Chaos()
				require.NotEmpty(t, st.Faults)
				assert.Equal(t, tc.want, reachedKinds(c), st.Report)
				assert.Equal(t, tc.retries < 0, strings.Contains(st.Report, "not repeated"), st.Report)
				for _, f := range st.Faults {
					assert.Equal(t, 1, strings.Count(st.Report, f.Kind+": "+f.Text), st.Report)
				}
			})
		})
	}
}

func TestChaosReportNamesASettingWithoutFailedSends(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		for setting, want := range map[string]string{
			"7": "7:-busy,-lost-response,-disconnect,-restart", "7:duplicate,busy": "7:duplicate", "7:busy": "off",
		} {
			c := runChaos(t, setting, pocketmq.ClusterConfig{})
			p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
			failures := func() (n int) {
				for i := range 3 {
					if _, err := p.Send(t.Context(), rig.Text("orders", "%d", i)); err != nil {
						n++
					}
				}
				return n
			}
			assert.Equal(t, failures(), strings.Count(c.Chaos().Report, "The send was not repeated"))
			assert.Contains(t, c.Chaos().Report+"\n", "with the setting "+want+"\n")
			mqtest.Chaos(t, c, want)
			assert.Zero(t, failures())
		}
	})
}

func TestChaosReportCountsASendThatTheApplicationBuiltAgain(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "5", pocketmq.ClusterConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
		_, err := p.Send(t.Context(), rig.Text("orders", "x"))
		require.Error(t, err)
		_, err = p.Send(t.Context(), rig.Text("orders", "x"))
		require.NoError(t, err)
		assert.Equal(t, []string{"busy"}, reachedKinds(c))
		assert.NotContains(t, c.Chaos().Report, "not repeated")
	})
}

func TestChaosRepeatsNoneOfTheFirstMessagesWithOneSeedInFive(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var once []int
		for seed := range 16 {
			c := runChaos(t, strconv.Itoa(seed), pocketmq.ClusterConfig{})
			got := new(rig.Inbox)
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				time.Sleep(50 * time.Millisecond)
				return got.Handler("")(ctx, msgs)
			}})
			publishNumbers(t, c, 3)
			mqtest.WaitConsumed(t, c, "billing")
			if len(got.Bodies()) == 3 {
				once = append(once, seed)
			}
			publishNumbers(t, c, 7)
			mqtest.WaitConsumed(t, c, "billing")
			assert.Greater(t, len(got.Bodies()), 10, "later messages get a duplicate with every seed")
		}
		assert.Equal(t, []int{0, 5, 10, 15}, once)

		c := runChaos(t, "5:duplicate", pocketmq.ClusterConfig{})
		publishNumbers(t, c, 1)
		assert.Equal(t, []string{"duplicate 1"}, chaosKinds(c), "a kind that is selected by name")
	})
}

func TestChaosFailsNoRequest(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := runChaos(t, "1", pocketmq.ClusterConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			_, _ = p.Reply(ctx, m, &pocketmq.Message{Body: m.Body}) // nothing waits for the reply to a duplicate
			return nil
		})})
		for _, body := range rig.Numbers(10) {
			reply, err := p.Request(t.Context(), rig.Text("orders", "%s", body))
			require.NoError(t, err)
			assert.Equal(t, body, string(reply.Body))
		}
	})
}

func TestChaosWithholdsTheResponseOnlyIfLostResponseIsNamed(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := runChaos(t, "off", pocketmq.ClusterConfig{Transport: over})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1})
		for setting, want := range map[string]time.Duration{"1:lost-response": 3 * time.Second, "1:-duplicate,-busy,-disconnect": 0} {
			mqtest.Chaos(t, c, setting)
			began, failed := time.Now(), 0
			for _, body := range rig.Numbers(3) {
				if _, err := p.Send(t.Context(), rig.Text("orders", "%s", body)); err != nil {
					failed++
				}
			}
			assert.Equal(t, 1, failed)
			assert.Equal(t, want, time.Since(began), setting)
		}
		assert.Len(t, listed(t, c, "orders"), 6)
	})
}
