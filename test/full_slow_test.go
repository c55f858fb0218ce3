package pocketmq_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// runUntil returns a handler that works on the message "slow" for some time.
func runUntil(end time.Time, got *inbox) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		if string(msgs[0].Body) != "slow" {
			return nil
		}
		select {
		case <-time.After(time.Until(end)):
			return got.handler("c")(ctx, msgs)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// The cleaner gives a message that only light queues keep a new position.
func TestASlowHandlerOfAMovedLightMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newRemedyRig(t, nil)
		r.lightQueues = []string{"%LMQ%a"}
		r.start(pocketmq.ConsumerConfig{Group: "parent"})
		var got inbox
		work := runUntil(time.Now().Add(10*time.Minute), &got)
		consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all(r.lightQueues...), LightParent: "T",
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				err := work(ctx, msgs)
				if string(msgs[0].Body) == "slow" && msgs[0].ReconsumeTimes == 0 {
					return errTrial
				}
				return err
			},
		})
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.lightQueues, Body: []byte("slow")})))
		r.passTwiceTheLimit(r.send)
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"slow", "slow"}, got.bodies(), "it fails once")
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}

func TestASlowHandlerKeepsOnlyItsMessage(t *testing.T) {
	eachInBubble(t, map[string]func(*remedyRig, *pocketmq.ConsumerConfig){
		"plain": func(*remedyRig, *pocketmq.ConsumerConfig) {},
		"the others are filtered out": func(_ *remedyRig, cfg *pocketmq.ConsumerConfig) {
			cfg.Subscriptions = map[string]pocketmq.Filter{"T": pocketmq.Tags("job")}
		},
		"lite topic": func(r *remedyRig, _ *pocketmq.ConsumerConfig) { r.liteTopic = "a" },
		"light queue": func(r *remedyRig, cfg *pocketmq.ConsumerConfig) {
			r.lightQueues = []string{"%LMQ%a"}
			cfg.Subscriptions = all(r.lightQueues...)
			cfg.LightParent = "T"
		},
	}, func(t *testing.T, configure func(*remedyRig, *pocketmq.ConsumerConfig)) {
		r := newRemedyRig(t, nil)
		var got inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"), Handler: runUntil(time.Now().Add(10*time.Minute), &got)}
		configure(r, &cfg)
		co := consumer(t, r.c, cfg)
		slow := &pocketmq.Message{Topic: "T", Tag: "job", LiteTopic: r.liteTopic, LightQueues: r.lightQueues, Body: []byte("slow")}
		require.NoError(t, second(r.p.Send(t.Context(), slow)))
		r.passTwiceTheLimit(r.send)

		require.NoError(t, co.Close())
		consumer(t, r.c, cfg)
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"slow"}, got.bodies())
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
		require.Zero(t, r.losses.Load())
	})
}

func TestASlowHandlerDoesNotStopAQueueThatReturns(t *testing.T) {
	type absence func(r *remedyRig, cfg pocketmq.ConsumerConfig) (end func())
	otherMember := func(r *remedyRig, cfg pocketmq.ConsumerConfig) func() {
		cfg.InstanceName = "a" // it gets queue 0
		co := consumer(r.t, r.c, cfg)
		return func() { require.NoError(r.t, co.Close()) }
	}
	otherMode := func(r *remedyRig, _ pocketmq.ConsumerConfig) func() {
		set := func(pop bool) {
			require.NoError(r.t, r.c.Admin().SetConsumeMode(r.t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pop}))
		}
		set(true)
		return func() { set(false) }
	}
	closedTopic := func(r *remedyRig, _ pocketmq.ConsumerConfig) func() {
		set := func(perm pocketmq.Perm) {
			require.NoError(r.t, r.c.Admin().UpdateTopic(r.t.Context(), "T", pocketmq.TopicUpdate{Perm: perm}))
		}
		set(pocketmq.PermWrite)
		return func() { set(pocketmq.PermWrite | pocketmq.PermRead) }
	}
	type scenario struct {
		cfg   pocketmq.ConsumerConfig
		begin absence
	}
	eachInBubble(t, map[string]scenario{
		"another member":            {begin: otherMember},
		"another mode":              {pocketmq.ConsumerConfig{BrokerAssignment: true}, otherMode},
		"closed topic":              {begin: closedTopic},
		"closed topic, Pop":         {pocketmq.ConsumerConfig{Pop: true}, closedTopic},
		"closed topic, lite topics": {pocketmq.ConsumerConfig{LiteTopics: true}, closedTopic},
	}, func(t *testing.T, s scenario) {
		r := newRemedyRig(t, nil)
		var got inbox
		cfg := s.cfg
		cfg.Group = "G"
		cfg.InstanceName = "b"
		cfg.Subscriptions = all("T")
		cfg.Handler = runUntil(time.Now().Add(10*time.Minute), &got)
		consumer(t, r.c, cfg)
		slow := text("T", "slow")
		if cfg.LiteTopics {
			slow.LiteTopic = "slow"
			r.liteTopic = "fast"
			require.NoError(t, second(r.p.Send(t.Context(), slow)))
		} else {
			require.NoError(t, second(r.p.SendTo(t.Context(), queue("T", "broker-a", 0), slow)))
		}
		time.Sleep(10 * time.Second)
		end := s.begin(r, cfg)
		time.Sleep(time.Minute)
		end()
		time.Sleep(time.Minute)

		r.passTwiceTheLimit(r.send)
		time.Sleep(10 * time.Minute)
		require.Contains(t, got.bodies(), "slow")
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}

func TestASlowShutdownWarnsOnlyOfPulledQueues(t *testing.T) {
	eachInBubble(t, map[string]bool{"pulled": false, "popped": true}, func(t *testing.T, pops bool) {
		r := newRemedyRig(t, map[string][]string{"G": {"T"}})
		require.NoError(t, r.c.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pops}))
		var warnings warningLines
		co := consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T"), BrokerAssignment: true, Logger: warnings.logger(),
			Handler: runUntil(time.Now().Add(time.Minute), new(inbox)),
		})
		require.NoError(t, second(r.p.Send(t.Context(), text("T", "slow"))))
		time.Sleep(time.Second)
		require.NoError(t, co.Shutdown(t.Context()))
		require.Equal(t, !pops, strings.Contains(warnings.String(), "no member reads"))
	})
}

// Otherwise the finished messages would take the space for which the outcomes wait.
func TestWaitingOutcomesKeepOnlyTheirMessages(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const failing = 300
		r := newRemedyRig(t, nil)
		refusal := r.c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: noSpace()})
		var retried inbox
		consumer(t, r.c, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: all("T"),
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				switch {
				case msgs[0].Tag != "fails":
					return nil
				case msgs[0].ReconsumeTimes == 0:
					return errTrial
				}
				return retried.handler("c")(ctx, msgs)
			},
		})
		for _, body := range numbers(failing) {
			require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: "fails", Body: []byte(body)})))
		}
		r.passTwiceTheLimit(r.send)

		refusal.Remove()
		time.Sleep(5 * time.Minute)
		require.ElementsMatch(t, numbers(failing), retried.bodies())
		require.Empty(t, r.c.Master("broker-a").Status().Kept)
	})
}
