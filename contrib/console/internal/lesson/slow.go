package lesson

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	slowDelay  = 800 * time.Millisecond
	noticeTime = 2 * slowDelay // from a change until its measurement
	// breakerAvoids replaces the minute of fault.Breaker.
	breakerAvoids = 8 * time.Second
)

func slowBroker() Lesson {
	brokers := []string{"broker-a", "broker-b", "broker-c", "broker-d"}
	return Lesson{
		ID: "slow", Title: say("A broker is slow"), Chart: "sent",
		About: say("Latency fault tolerance makes a producer avoid slow brokers. It is off by default. " +
			"To turn it on, set ProducerConfig.Fault to fault.V5(), the recommended preset. " +
			"Compare sends without it, with V5 and with fault.Breaker(), first with one slow broker of four and then with two."),
		Conclusion: say("Use fault.V5(). It avoids every slow broker, and returns to a recovered one within seconds. " +
			"fault.Breaker() is better if only one broker is slow for long, or if the healthy brokers cannot take all the load. " +
			"With two slow brokers it had more slow sends than V5, but a lower top share."),
		columns: []i18n.Text{say("Slow sends, %%"), say("Mean, ms"), say("Top share, %%")},
		cluster: pocketmq.ClusterConfig{Groups: brokerGroups(brokers...), Topics: map[string]int{topic: 1}},
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			off, v5, breaker := fault.Config{}, fault.V5(), fault.Breaker()
			breaker.NotAvailable = []time.Duration{breakerAvoids}
			// set slows down the first brokers, and configures the producer unless cfg is nil. It measures once the producer has noticed.
			set := func(cfg *fault.Config, slow int) func(context.Context) (outcome, error) {
				return func(ctx context.Context) (outcome, error) {
					for i, name := range brokers {
						if i < slow {
							r.cfg.Delay(r.Cluster, name+"/0", slowDelay)
						} else {
							r.cfg.Delay(r.Cluster, name+"/0", 0)
						}
					}
					err := r.setFault(cfg)
					if err != nil {
						return outcome{}, err
					}
					if err := node.Sleep(ctx, noticeTime); err != nil {
						return outcome{}, err
					}
					if err := until(ctx, "no broker is avoided", func() bool { return slow > 0 || len(r.avoided()) == 0 }); err != nil {
						return outcome{}, err
					}
					return r.shares(ctx, brokers)
				}
			}
			return []step{
				{say("%d slow, no tolerance", 1), say("The producer takes the queues in turn, however long a send takes. broker-a will add %s to each. "+
					"Watch its share of the sends.", duration(slowDelay)), say("Slow down broker-a"), set(nil, 1)},
				{say("%d slow, %s", 1, "V5"), say("After a send of %s or more, V5 avoids that broker for 2 s, and then tries it again. "+
					"Watch broker-a's share fall, and return briefly at each try. Select shop for its fault table. "+
					"Each measurement begins %s after the change.", duration(slowSend), duration(noticeTime)),
					say("Use %s", "V5"), set(&v5, 1)},
				{say("%d slow, %s", 1, "Breaker"), say("Breaker has the same threshold, but avoids a broker for 1 minute, which this lesson shortens to %s. "+
					"It tries the slow broker less often, and so notices a recovery later. Watch broker-a's share.", duration(breakerAvoids)),
					say("Use %s", "Breaker"), set(&breaker, 1)},
				{say("%d slow, no tolerance", 2), say("This step turns fault tolerance off, and slows down a second broker. " +
					"It is the baseline for the next two steps. Watch both slow brokers keep their shares."),
					say("Slow down broker-b too"), set(&off, 2)},
				{say("%d slow, %s", 2, "V5"), say("V5 avoids any number of brokers, as RocketMQ does. " +
					"Most sends will be fast, but watch the load on the other two brokers."), say("Use %s", "V5"), set(&v5, 2)},
				{say("%d slow, %s", 2, "Breaker"), say("Breaker avoids at most 30%% of the brokers, here one of four, so that the rest is not overloaded. " +
					"It avoids the one that was slow last, so the two swap about once a second. Watch both keep a part of their share."),
					say("Use %s", "Breaker"), set(&breaker, 2)},
				{say("0 slow, recovery"), say("The producer is not notified that a broker is fast again. " +
					"Watch the shares return as each avoidance runs out. " +
					"A slow send that is still in flight can begin one more avoidance after the speed-up."),
					say("Speed both up"), set(nil, 0)},
			}, r.join(ctx, "anna", pocketmq.ConsumerConfig{})
		},
	}
}

func (r *Run) setFault(cfg *fault.Config) error {
	if cfg == nil {
		return nil
	}
	return r.cfg.Act(say("shop got new fault tolerance settings, which clears its fault table."), func() error { return r.producer.SetFault(*cfg) })
}

func (r *Run) avoided() []fault.Isolation {
	return slices.DeleteFunc(r.producer.Metrics().Isolations, func(i fault.Isolation) bool { return !i.Avoided })
}

// watchAvoidance describes which brokers the producer avoids during the next window.
func (r *Run) watchAvoidance(ctx context.Context) (i18n.Text, error) {
	var ever []string
	var avoidFor time.Duration
	atOnce := 0
	end := time.Now().Add(window)
	err := until(ctx, "the measurement has ended", func() bool {
		now := r.avoided()
		for _, i := range now {
			ever = append(ever, i.Broker)
			avoidFor = i.Until.Sub(i.Since)
		}
		atOnce = max(atOnce, len(now))
		return !time.Now().Before(end)
	})
	ever = slices.Compact(slices.Sorted(slices.Values(ever)))
	switch len(ever) {
	case 0:
		return say("The producer avoided no broker."), err
	case atOnce:
		return say("The producer avoided %s. It tries again %s after the last slow response, so a share returns briefly. "+
			"Sends in flight extend an avoidance by up to %s.", i18n.List(ever), duration(avoidFor), duration(slowDelay)), err
	}
	return say("The producer avoided %s in turns, %d at a time.", i18n.List(ever), atOnce), err
}

// shares measures where sends go, and how long they take.
func (r *Run) shares(ctx context.Context, brokers []string) (outcome, error) {
	from := r.ledger.next()
	avoidance, err := r.watchAvoidance(ctx)
	if err != nil {
		return outcome{}, err
	}
	t, err := r.results(ctx, r.ledger.since(from))
	var shares []string
	top := 0
	for _, name := range brokers {
		shares, top = append(shares, fmt.Sprintf("%s %d%%", name, t.percent(name))), max(top, t.percent(name))
	}
	return report("Once the change had taken effect, of %s, %d took %s or more, and the mean was %d ms. The shares were %s. %s",
		some(t.sends(), "%d sends"), t.slow, duration(slowSend), t.meanMs(), i18n.List(shares),
		avoidance).with(roundedPercent(t.slow, t.sends()), t.meanMs(), top), err
}
