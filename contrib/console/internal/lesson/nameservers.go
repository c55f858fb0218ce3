package lesson

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	nameServerCount = 2
	brokerExpire    = 6 * time.Second
)

func nameServers() Lesson {
	return Lesson{
		ID: "nameservers", Title: say("A name server fails and a broker expires"), Chart: "sent",
		About: say("Name servers only tell clients where the brokers are. See what works without them, and how long a frozen broker stays in the routes."),
		Conclusion: say("Running clients work without name servers, but learn of no change. " +
			"A frozen broker stays in the routes until it expires, and a send that timed out there may still be stored, as a duplicate."),
		columns: []i18n.Text{say("Sent by shop"), say("Slow"), say("Failed")},
		cluster: pocketmq.ClusterConfig{
			NameServers: nameServerCount, Groups: brokerGroups("broker-a", "broker-b"), Topics: map[string]int{topic: 2},
			Timings: pocketmq.Timings{BrokerRegister: time.Second, BrokerExpire: brokerExpire, BrokerScan: time.Second, BrokerScanDelay: time.Second},
		},
		prepare: func(ctx context.Context, r *Run) ([]step, error) {
			kill := func(i int) func(context.Context) (outcome, error) {
				return func(ctx context.Context) (outcome, error) { return r.killNameServer(ctx, i) }
			}
			return []step{
				{say("One name server fails"), say("Brokers register with every name server, and a client queries any that responds. " +
					"Watch the traffic. A new producer will also try one send."), say("Kill ns-0"), kill(0)},
				{say("Both fail"), say("Running clients keep the routes that they have. A new client cannot get any. Watch the count of failed sends."),
					say("Kill ns-1"), kill(1)},
				{say("They return"), say("A name server stores no routes on disk, and does not talk to the others. Watch the brokers register again."),
					say("Restart both"), r.restartNameServers},
				{say("A broker freezes"), say("Its connections stay open, so name servers drop it only after %s without a heartbeat (RocketMQ: %s). "+
					"Until then sends to it time out and are retried. Watch its route expire.",
					duration(brokerExpire), duration(pocketmq.DefaultTimings().BrokerExpire)), say("Freeze broker-b"), r.freeze},
				{say("It continues"), say("broker-b registers again, and clients find it at their next route refresh. Watch its share return."),
					say("Resume broker-b"), r.thaw},
			}, r.join(ctx, "anna", pocketmq.ConsumerConfig{})
		},
	}
}

// routed counts the running name servers that have a route to a broker group.
func (r *Run) routed(broker string) (n int) {
	for i := range nameServerCount {
		m := r.Cluster.NameServer(i).Metrics()
		for _, b := range m.Status.Brokers {
			if m.Running && b.Name == broker {
				n++
			}
		}
	}
	return n
}

// newcomer reports whether a producer that starts now can send.
func (r *Run) newcomer(ctx context.Context) (i18n.Text, error) {
	p, err := r.startProducer(ctx, "newcomer")
	if err != nil {
		return say("A new producer could not start."), ctx.Err()
	}
	n := r.send(ctx, p)
	t, err := r.results(ctx, span{n, n + 1})
	err = errors.Join(err, p.Close())
	if t.Failed > 0 {
		return say("The send of a new producer failed."), err
	}
	return say("The send of a new producer succeeded."), err
}

func (r *Run) killNameServer(ctx context.Context, i int) (outcome, error) {
	if r.Cluster.NameServer(i).Metrics().Running {
		if err := r.cfg.Act(say("%s was killed.", fmt.Sprint("ns-", i)), func() error { return r.Cluster.KillNameServer(i) }); err != nil {
			return outcome{}, err
		}
	}
	t, err := r.measure(ctx)
	if err != nil {
		return outcome{}, err
	}
	text, err := r.newcomer(ctx)
	return report("With %s running, shop sent %s and had %s. %s",
		some(r.routed("broker-a"), "%d name servers"), some(t.Sent, "%d messages"), some(t.Failed, "%d failures"), text).with(t.Sent, t.slow, t.Failed), err
}

func (r *Run) restartNameServers(ctx context.Context) (outcome, error) {
	began := time.Now()
	for i := range nameServerCount {
		if !r.Cluster.NameServer(i).Metrics().Running {
			if err := r.cfg.Act(say("%s was restarted.", fmt.Sprint("ns-", i)), func() error { return r.Cluster.RestartNameServer(ctx, i) }); err != nil {
				return outcome{}, err
			}
		}
	}
	if err := until(ctx, "both brokers have registered", func() bool { return r.routed("broker-a")+r.routed("broker-b") == 2*nameServerCount }); err != nil {
		return outcome{}, err
	}
	took := time.Since(began)
	text, err := r.newcomer(ctx)
	return report("Both name servers had all routes after %s. %s", duration(took), text), err
}

func (r *Run) freeze(ctx context.Context) (outcome, error) {
	from, began := r.ledger.next(), time.Now()
	if err := r.cfg.Act(say("%s was paused.", "broker-b/0"), func() error { return r.Cluster.Pause("broker-b", 0) }); err != nil {
		return outcome{}, err
	}
	if err := until(ctx, "the name servers drop broker-b", func() bool { return r.routed("broker-b") == 0 }); err != nil {
		return outcome{}, err
	}
	took := time.Since(began)
	t, err := r.results(ctx, r.ledger.since(from))
	if err != nil {
		return outcome{}, err
	}
	after, err := r.measure(ctx)
	return report("The route expired after %s. Until then, %d of %s took %s or more and %d failed. Afterwards %d of %d were slow, and broker-a got %d%%.",
		duration(took), t.slow, some(t.sends(), "%d sends"), duration(slowSend), t.Failed,
		after.slow, after.sends(), after.percent("broker-a")).with(t.Sent, t.slow, t.Failed), err
}

func (r *Run) thaw(ctx context.Context) (outcome, error) {
	from := r.ledger.next()
	began := time.Now()
	before := r.total()
	if r.Cluster.Broker("broker-b", 0).Paused() {
		if err := r.cfg.Act(say("%s was resumed.", "broker-b/0"), func() error { return r.Cluster.Resume("broker-b", 0) }); err != nil {
			return outcome{}, err
		}
	}
	if err := until(ctx, "broker-b acknowledges a send", func() bool { return r.ledger.tally(r.ledger.since(from)).byBroker["broker-b"] > 0 }); err != nil {
		return outcome{}, err
	}
	took := time.Since(began)
	t, err := r.measure(ctx)
	return report("broker-b acknowledged a send after %s, and then got %d%% of them. Its return caused %s.",
		duration(took), t.percent("broker-b"), some(r.total().Duplicated-before.Duplicated, "%d duplicates")).with(t.Sent, t.slow, t.Failed), err
}
