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
	avoidFor   = 8 * time.Second
)

func slowBroker() Lesson {
	brokers := []string{"broker-a", "broker-b", "broker-c", "broker-d"}
	return Lesson{
		ID: "slow", Title: say("A broker is slow"), Chart: "sent",
		About: say("Latency fault tolerance makes a producer avoid slow brokers. Compare sends without it, with it, "+
			"and with its limit of 30%% of the brokers. "+
			"It is off by default. To turn it on, set ProducerConfig.Fault to fault.Breaker(), which has that limit and a threshold of 550 ms. "+
			"It avoids a broker for 1 minute, which this lesson shortens to %s.", duration(avoidFor)),
		Conclusion: say("Fault tolerance moves sends away from slow brokers, and so adds load to the others. " +
			"The limit caps that load, at the price of some slow sends."),
		columns: []i18n.Text{say("Slow sends, %%"), say("Mean, ms"), say("Top share, %%")},
		cluster: pocketmq.ClusterConfig{Groups: brokerGroups(brokers...), Topics: map[string]int{topic: 1}},
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			limited := fault.Breaker()
			limited.NotAvailable = []time.Duration{avoidFor}
			unlimited := limited
			unlimited.MaxIsolated = 0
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
				{say("No fault tolerance"), say("The producer takes the queues in turn, however long a send takes. broker-a will add %s to each. "+
					"Watch its share of the sends.", duration(slowDelay)), say("Slow down broker-a"), set(nil, 1)},
				{say("Fault tolerance"), say("After a send of %s or more, the producer will avoid that broker for %s and then try it again. "+
					"Watch the share leave broker-a. Select shop for its fault table. "+
					"The measurement begins after %s, so it omits the slow sends that trigger the rule.",
					duration(limited.LatencyMax[0]), duration(avoidFor), duration(noticeTime)),
					say("Turn fault tolerance on"), set(&limited, 1)},
				{say("Two slow, 30%% limit"), say("The producer avoids at most 30%% of the brokers, here one of four, so that the rest is not overloaded. " +
					"It avoids the one that was slow last, so the two swap about once a second. Watch both keep a part of their share."),
					say("Slow down broker-b too"), set(nil, 2)},
				{say("Two slow, no limit"), say("RocketMQ has no such limit. " +
					"Both slow brokers will be avoided, so sends are fast, but watch the load on the other two."), say("Remove the limit"), set(&unlimited, 2)},
				{say("Recovery"), say("The producer is not notified that a broker is fast again. Watch the shares return as each avoidance runs out. " +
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

func (r *Run) avoided() (brokers []string) {
	for _, i := range r.producer.Metrics().Isolations {
		if i.Avoided {
			brokers = append(brokers, i.Broker)
		}
	}
	return brokers
}

// watchAvoidance describes which brokers the producer avoids during the next window.
func (r *Run) watchAvoidance(ctx context.Context) (i18n.Text, error) {
	var ever []string
	atOnce := 0
	end := time.Now().Add(window)
	err := until(ctx, "the measurement has ended", func() bool {
		now := r.avoided()
		ever = append(ever, now...)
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
