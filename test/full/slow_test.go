package full_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// runUntil returns a handler that works on the message "slow" for some time.
func runUntil(end time.Time, got *rig.Inbox) func(context.Context, []*pocketmq.MessageExt) error {
	return func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		if string(msgs[0].Body) != "slow" {
			return nil
		}
		select {
		case <-time.After(time.Until(end)):
			return got.Handler("c")(ctx, msgs)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// The cleaner gives a message that only light queues keep a new position.
func TestASlowHandlerOfAMovedLightMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewRemedyBroker(t, nil)
		r.LightQueues = []string{"%LMQ%a"}
		r.Start(pocketmq.ConsumerConfig{Group: "parent"})
		var got rig.Inbox
		work := runUntil(time.Now().Add(10*time.Minute), &got)
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All(r.LightQueues...), LightParent: "T",
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				err := work(ctx, msgs)
				if string(msgs[0].Body) == "slow" && msgs[0].ReconsumeTimes == 0 {
					return rig.ErrTrial
				}
				return err
			},
		})
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", LightQueues: r.LightQueues, Body: []byte("slow")})))
		r.PassTwiceTheLimit(r.Send)
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"slow", "slow"}, got.Bodies(), "it fails once")
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
	})
}

func TestASlowHandlerKeepsOnlyItsMessage(t *testing.T) {
	rig.EachInBubble(t, map[string]func(*rig.RemedyBroker, *pocketmq.ConsumerConfig){
		"plain": func(*rig.RemedyBroker, *pocketmq.ConsumerConfig) {},
		"the others are filtered out": func(_ *rig.RemedyBroker, cfg *pocketmq.ConsumerConfig) {
			cfg.Subscriptions = map[string]pocketmq.Filter{"T": pocketmq.Tags("job")}
		},
		"lite topic": func(r *rig.RemedyBroker, _ *pocketmq.ConsumerConfig) { r.LiteTopic = "a" },
		"light queue": func(r *rig.RemedyBroker, cfg *pocketmq.ConsumerConfig) {
			r.LightQueues = []string{"%LMQ%a"}
			cfg.Subscriptions = rig.All(r.LightQueues...)
			cfg.LightParent = "T"
		},
	}, func(t *testing.T, configure func(*rig.RemedyBroker, *pocketmq.ConsumerConfig)) {
		r := rig.NewRemedyBroker(t, nil)
		var got rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: runUntil(time.Now().Add(10*time.Minute), &got)}
		configure(r, &cfg)
		co := rig.Consumer(t, r.Cluster, cfg)
		slow := &pocketmq.Message{Topic: "T", Tag: "job", LiteTopic: r.LiteTopic, LightQueues: r.LightQueues, Body: []byte("slow")}
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), slow)))
		r.PassTwiceTheLimit(r.Send)

		require.NoError(t, co.Close())
		rig.Consumer(t, r.Cluster, cfg)
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"slow"}, got.Bodies())
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
		require.Zero(t, r.Losses.Load())
	})
}

func TestASlowHandlerDoesNotStopAQueueThatReturns(t *testing.T) {
	type absence func(r *rig.RemedyBroker, cfg pocketmq.ConsumerConfig) (end func())
	otherMember := func(r *rig.RemedyBroker, cfg pocketmq.ConsumerConfig) func() {
		cfg.InstanceName = "a" // it gets queue 0
		co := rig.Consumer(r.T, r.Cluster, cfg)
		return func() { require.NoError(r.T, co.Close()) }
	}
	otherMode := func(r *rig.RemedyBroker, _ pocketmq.ConsumerConfig) func() {
		set := func(pop bool) {
			require.NoError(r.T, r.Cluster.Admin().SetConsumeMode(r.T.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pop}))
		}
		set(true)
		return func() { set(false) }
	}
	closedTopic := func(r *rig.RemedyBroker, _ pocketmq.ConsumerConfig) func() {
		set := func(perm pocketmq.Perm) {
			require.NoError(r.T, r.Cluster.Admin().UpdateTopic(r.T.Context(), "T", pocketmq.TopicUpdate{Perm: perm}))
		}
		set(pocketmq.PermWrite)
		return func() { set(pocketmq.PermWrite | pocketmq.PermRead) }
	}
	type scenario struct {
		cfg   pocketmq.ConsumerConfig
		begin absence
	}
	rig.EachInBubble(t, map[string]scenario{
		"another member":            {begin: otherMember},
		"another mode":              {pocketmq.ConsumerConfig{BrokerAssignment: true}, otherMode},
		"closed topic":              {begin: closedTopic},
		"closed topic, Pop":         {pocketmq.ConsumerConfig{Pop: true}, closedTopic},
		"closed topic, lite topics": {pocketmq.ConsumerConfig{LiteTopics: true}, closedTopic},
	}, func(t *testing.T, s scenario) {
		r := rig.NewRemedyBroker(t, nil)
		var got rig.Inbox
		cfg := s.cfg
		cfg.Group = "G"
		cfg.InstanceName = "b"
		cfg.Subscriptions = rig.All("T")
		cfg.Handler = runUntil(time.Now().Add(10*time.Minute), &got)
		rig.Consumer(t, r.Cluster, cfg)
		slow := rig.Text("T", "slow")
		if cfg.LiteTopics {
			slow.LiteTopic = "slow"
			r.LiteTopic = "fast"
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), slow)))
		} else {
			require.NoError(t, rig.ErrorOf(r.Producer.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), slow)))
		}
		time.Sleep(10 * time.Second)
		end := s.begin(r, cfg)
		time.Sleep(time.Minute)
		end()
		time.Sleep(time.Minute)

		r.PassTwiceTheLimit(r.Send)
		time.Sleep(10 * time.Minute)
		require.Contains(t, got.Bodies(), "slow")
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
	})
}

func TestASlowShutdownWarnsOnlyOfPulledQueues(t *testing.T) {
	rig.EachInBubble(t, map[string]bool{"pulled": false, "popped": true}, func(t *testing.T, pops bool) {
		r := rig.NewRemedyBroker(t, map[string][]string{"G": {"T"}})
		require.NoError(t, r.Cluster.Admin().SetConsumeMode(t.Context(), "G", "T", pocketmq.ConsumeMode{Pop: pops}))
		var warnings rig.WarningLines
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T"), BrokerAssignment: true, Logger: warnings.Logger(),
			Handler: runUntil(time.Now().Add(time.Minute), new(rig.Inbox)),
		})
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), rig.Text("T", "slow"))))
		time.Sleep(time.Second)
		require.NoError(t, co.Shutdown(t.Context()))
		require.Equal(t, !pops, strings.Contains(warnings.String(), "no member reads"))
	})
}

// Otherwise the finished messages would take the space for which the outcomes wait.
func TestWaitingOutcomesKeepOnlyTheirMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const failing = 300
		r := rig.NewRemedyBroker(t, nil)
		refusal := r.Cluster.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: rig.NoSpace()})
		var retried rig.Inbox
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{
			Group: "G", Subscriptions: rig.All("T"),
			Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
				switch {
				case msgs[0].Tag != "fails":
					return nil
				case msgs[0].ReconsumeTimes == 0:
					return rig.ErrTrial
				}
				return retried.Handler("c")(ctx, msgs)
			},
		})
		for _, body := range rig.Numbers(failing) {
			require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: "fails", Body: []byte(body)})))
		}
		r.PassTwiceTheLimit(r.Send)

		refusal.Remove()
		time.Sleep(5 * time.Minute)
		require.ElementsMatch(t, rig.Numbers(failing), retried.Bodies())
		require.Empty(t, r.Cluster.Master("broker-a").Status().Kept)
	})
}
