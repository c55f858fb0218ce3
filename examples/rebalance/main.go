// Rebalance shows how a consumer group shares the queues of a topic: the assignment, and how it
// changes when members join, leave or die without notice.
//
//	go run ./examples/rebalance
//	go run ./examples/rebalance -step -strategy STICKY
//	go run ./examples/rebalance -svg rebalance.svg
//
// Every printed claim is checked. It exits with 1 if one is false.
package main

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
)

const (
	group  = "billing"
	orders = "orders" // 16 queues, 8 on each of two brokers
	audit  = "audit"  // 4 queues
	jobs   = "jobs"   // 4 queues
)

func main() { walk.Main(program()) }

func program() walk.Program {
	return walk.Program{
		Name: "rebalance",
		About: "Rebalance shows how a consumer group shares the queues of a topic: the assignment,\n" +
			"what moves when members join, leave or die, and RocketMQ's strategies next to\n" +
			"each other.",
		Choice:  "the assignment of the queues of the topic \"orders\"",
		Choices: names(),
		Drawn:   "the owner of each queue over time",
		Speed:   60,
		Fastest: 1000,
		Examples: []string{
			"# a minute of the cluster takes a second",
			"-step # wait for Enter before each step",
			"-strategy CONSISTENT_HASH # another strategy",
			"-strategy CONFIG # it never reassigns a dead member's queues",
			"-speed 10 -svg rebalance.svg # slower, and with a chart",
		},
		Run: run,
	}
}

// run runs the walkthrough. Each step returns an error if one of its claims is false.
func run(ctx context.Context, s *walk.Story, o walk.Options) error {
	log := walk.NewLog()
	cluster, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Groups:  []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}},
		Topics:  map[string]int{orders: 8, audit: 2, jobs: 2}, // on each of the brokers
		Timings: s.Clock.Timings(),
		OnEvent: log.Record,
	})
	if err != nil {
		return err
	}
	defer cluster.Close() // a second Close, as after the one below, does nothing

	mail := newMail(log)
	team := &team{
		story: s, log: log, cluster: cluster,
		group: group, topic: orders, strategy: strategyOf(o.Strategy), handler: mail.handle,
		members: make(map[string]*pocketmq.Consumer), printed: make(map[string]bool),
	}
	history := &walk.Owners{Clock: s.Clock, Silent: make(map[string]time.Duration)}
	var drawn []pocketmq.Event // the chart ends before POP, where no member holds a queue
	for _, part := range []func() error{
		func() error { return start(ctx, team, history) },
		func() error { return join(ctx, team, history) },
		func() error { return leave(ctx, team, history) },
		func() error { return die(ctx, team, history, mail) },
		func() error { return tooMany(ctx, team, history) },
		func() error { return autoCreated(ctx, team) },
		func() error {
			drawn = log.Since(0)
			return hang(ctx, team)
		},
		func() error { return sideBySide(s) },
	} {
		if err := part(); err != nil {
			return err
		}
	}
	if err := s.Draw(history.Chart("Queue owners, with "+o.Strategy, drawn), o.SVG, "shows the owner of each queue over time"); err != nil {
		return err
	}
	cluster.Network().HealAll()
	return cluster.Close()
}
