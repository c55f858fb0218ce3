// Layouts starts the common RocketMQ cluster layouts in turn. For each it prints the roles, the
// route of a topic, and the messages that are lost when a master dies while its slaves lag.
//
//	go run ./examples/layouts
//	go run ./examples/layouts 2m-2s-sync
//
// It exits with 1 if one of its claims is false.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
)

const topic = "orders"

// layout is a way to lay out a cluster.
type layout struct {
	name, about string
	groups      []pocketmq.BrokerGroup

	answered string // when a send is acknowledged
	without  string // what happens to sends to a group without its master
	price    string // what its replication mode costs
	elects   bool
}

// layouts are RocketMQ's: conf/2m-2s-async, conf/2m-2s-sync, and one broker group with failover.
func layouts() []layout {
	group := func(name string, slaves int, cfg pocketmq.BrokerConfig) pocketmq.BrokerGroup {
		return pocketmq.BrokerGroup{Name: name, Slaves: slaves, Config: cfg}
	}
	sync := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}
	electing := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication, Failover: true}
	return []layout{
		{
			name: "2m-2s-async", about: "two masters, each with an asynchronous slave",
			groups:   []pocketmq.BrokerGroup{group("broker-a", 1, pocketmq.BrokerConfig{}), group("broker-b", 1, pocketmq.BrokerConfig{})},
			answered: "the master has it", without: "go to the other group",
			price: "only the dead master's disk has them",
		},
		{
			name: "2m-2s-sync", about: "two masters, each with a synchronous slave",
			groups:   []pocketmq.BrokerGroup{group("broker-a", 1, sync), group("broker-b", 1, sync)},
			answered: "the master and a slave have it", without: "go to the other group",
			price: "instead, sends fail while the slave is down",
		},
		{
			name: "1m-2s-failover", about: "one master and two slaves, of which one takes its place",
			groups:   []pocketmq.BrokerGroup{group("broker-a", 2, electing)},
			answered: "all in-sync replicas have it, at least two", without: "fail until another one is elected", elects: true,
			price: "instead, sends fail while both slaves are down, and until the election",
		},
	}
}

func main() {
	flag.Usage = func() {
		fmt.Fprintf(flag.CommandLine.Output(), "Layouts starts the common cluster layouts, and shows what happens to\n"+
			"sends and reads when a master is gone.\n\n"+
			"Usage: go run ./examples/layouts [name ...]\n\n")
		for _, l := range layouts() {
			fmt.Fprintf(flag.CommandLine.Output(), "  %-16s %s\n", l.name, l.about)
		}
	}
	flag.Parse()
	if err := run(context.Background(), flag.Args(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "layouts:", err)
		os.Exit(1)
	}
}

// run shows those layouts that are named, or all.
func run(ctx context.Context, names []string, w io.Writer) error {
	for _, name := range names {
		if !slices.ContainsFunc(layouts(), func(l layout) bool { return l.name == name }) {
			return fmt.Errorf("no layout is named %s: there are 2m-2s-async, 2m-2s-sync, 1m-2s-failover", name)
		}
	}
	for _, l := range layouts() {
		if len(names) > 0 && !slices.Contains(names, l.name) {
			continue
		}
		if err := l.show(ctx, w); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	return nil
}

// show starts a layout and reports on it.
func (l layout) show(ctx context.Context, w io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Groups: l.groups, Topics: map[string]int{topic: 4}, Timings: pocketmq.DefaultTimings().Scaled(0.1),
	})
	if err != nil {
		return err
	}
	defer c.Close() // a second Close, as after the one below, does nothing
	fmt.Fprintf(w, "%s: %s\n", l.name, l.about)
	fmt.Fprintf(w, "  a send is acknowledged when %s\n", l.answered)

	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second})
	if err != nil {
		return err
	}
	for _, g := range l.groups {
		for i := range 8 {
			if _, err := p.SendTo(ctx, pocketmq.MessageQueue{Topic: topic, BrokerName: g.Name, QueueID: i % 4}, message(i)); err != nil {
				return err
			}
		}
		if _, err := c.WaitInSync(ctx, g.Name); err != nil {
			return err
		}
	}
	if err := l.print(ctx, w, c); err != nil {
		return err
	}
	if err := l.withoutMaster(ctx, w, c, p); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return c.Close()
}

func message(i int) *pocketmq.Message {
	return &pocketmq.Message{Topic: topic, Body: fmt.Appendf(nil, "order %d", i)}
}

// print prints roles and routes.
func (l layout) print(ctx context.Context, w io.Writer, c *pocketmq.Cluster) error {
	for b := range c.Brokers() {
		st := b.Status()
		fmt.Fprintf(w, "  %s/%d  %-6s  %d messages", b.Name(), b.ID(), st.Role, st.WrittenPosition)
		for _, s := range st.Slaves {
			fmt.Fprintf(w, "; slave %d has %d", s.ID, s.Acked)
		}
		fmt.Fprintln(w)
	}
	route, err := c.Admin().Route(ctx, topic)
	if err != nil {
		return err
	}
	for i, q := range route.Queues {
		ids := slices.Sorted(maps.Keys(route.Brokers[i].Addrs))
		fmt.Fprintf(w, "  route of %s: %d queues on %s, members %v\n", topic, q.WriteQueues, q.BrokerName, ids)
	}
	return nil
}

// sendUnreplicated partitions a master from its slaves, and sends three messages or until one
// fails. It returns the acknowledged bodies.
func (l layout) sendUnreplicated(ctx context.Context, w io.Writer, c *pocketmq.Cluster, p *pocketmq.Producer, master *pocketmq.Broker) (acked []string) {
	name, then := fmt.Sprintf("%s/%d", master.Name(), master.ID()), ""
	c.Network().Cut(name, master.Name())
	if l.elects { // after an election, the producer's retry would reach the new master
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
	}
	for i := range 3 {
		m := message(100 + i)
		if _, err := p.SendTo(ctx, pocketmq.MessageQueue{Topic: topic, BrokerName: master.Name()}, m); err != nil {
			then = " and one fails"
			break
		}
		acked = append(acked, string(m.Body))
	}
	fmt.Fprintf(w, "  %s is partitioned from its slaves: %d sends are acknowledged%s; then it dies\n", name, len(acked), then)
	return acked
}

// withoutMaster kills the master of the first group while its slaves are behind, sends,
// and reads what is left of that group.
func (l layout) withoutMaster(ctx context.Context, w io.Writer, c *pocketmq.Cluster, p *pocketmq.Producer) error {
	group := l.groups[0].Name
	old := c.Master(group).ID()
	lost := l.sendUnreplicated(ctx, w, c, p, c.Master(group)) // until they are read
	if err := c.Kill(group, old); err != nil {
		return err
	}
	result, err := p.Send(ctx, message(8))
	for err != nil && l.elects { // the group refuses until it has
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
		result, err = p.Send(ctx, message(8))
	}
	if err != nil {
		return fmt.Errorf("a send without the master of %s: %w", group, err)
	}
	fmt.Fprintf(w, "  without %s/%d sends %s: the next one went to %s", group, old, l.without, result.Queue.BrokerName)
	if l.elects {
		m := c.Master(group)
		if m == nil || m.ID() == old {
			return fmt.Errorf("%s has elected no master", group)
		}
		fmt.Fprintf(w, ", epoch %d", m.Epoch())
	}
	fmt.Fprintln(w)

	reader, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "audit"})
	if err != nil {
		return err
	}
	n := 0
	for id := range 4 {
		got, err := reader.Pull(ctx, pocketmq.MessageQueue{Topic: topic, BrokerName: group, QueueID: id}, 0, 32)
		if err != nil {
			return err
		}
		n += len(got.Messages)
		for _, m := range got.Messages {
			lost = slices.DeleteFunc(lost, func(body string) bool { return body == string(m.Body) })
		}
	}
	if n < 8 {
		return fmt.Errorf("%d of 8 messages of %s can be read", n, group)
	}
	fmt.Fprintf(w, "  what %s had replicated is still readable\n", group)
	if async := l.groups[0].Config.Replication == pocketmq.AsyncReplication; async != (len(lost) > 0) {
		return fmt.Errorf("%d acknowledged messages are lost, which does not fit the replication mode", len(lost))
	}
	fmt.Fprintf(w, "  acknowledged messages lost: %d (%s)\n", len(lost), l.price)
	return nil
}
