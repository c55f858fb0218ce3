package pocketmq

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/protocol"
)

// SetChaos makes the brokers inject faults that Apache RocketMQ's guarantees allow, such as
// duplicates and failed sends, into the next 1,000 messages of each topic. docs/chaos.md
// describes the kinds. Tests call mqtest.Chaos instead.
//
//	"7"                  all kinds, with seed 7
//	"random"             all kinds, with a seed that Chaos reports
//	"7:duplicate,busy"   only these kinds
//	"7:-restart"         all others
//	"off"                no further faults
//
// Each call ends the faults in progress and numbers the messages from 1 again. So does Reset,
// which keeps the setting. Errors: ErrInvalidConfig, ErrNotSupported for a cluster with
// ClusterConfig.Dir, ErrClosed.
//
// # Which message gets a fault
//
// Each topic numbers its messages as their sends arrive. A kind occurs once in each of the ranges
// 1–3, 4–10, 11–30, 31–100, 101–300 and 301–1,000. Later messages get no faults. The seed, the
// topic's name and the number decide.
//
//   - The first message of a topic is duplicated. In each range of message numbers, the first
//     transaction gets an early check.
//   - With a seed that is a multiple of 5, messages 1–3 get no duplicate, lost-response or
//     rebalance, and message 1 gets busy. A setting that selects kinds by name is exempt.
//   - A send or batch is chosen for at most one failure, so one retry covers it.
//   - A range has disconnect or restart, not both.
//   - The helpers that list messages leave out injected copies and a client's retries, but not a
//     message that the application has built again. Lag, offsets and queries count all copies.
//   - During a rebalance, the member sees 128 made-up members, and may log that it has no queue.
//
// # Limits
//
// Some faults would make a client wait long. They occur only if you select their kind by name:
//
//   - restart within the first three messages, or while an official remoting client is connected
//     (up to 33 s);
//   - disconnect of an official remoting client (3 s for the Go client);
//   - rebalance of an official orderly consumer;
//   - the timeout of a lost-response.
//
// Others do not apply:
//
//   - POP, gRPC and broadcasting consumers own no queues, so they get no rebalance. Any POP or gRPC
//     member may get the duplicate.
//   - For a gRPC client, disconnect and restart act between the endpoint and the broker.
//   - A one-way send or a request gets no failure, and a transactional one only busy, if that is
//     selected by name. A timer gets no lost-response.
//   - PocketMQ's producer ignores checks of its own running transactions. To test early-check,
//     start two producers of the group. A message with its own immunity time gets none.
//   - No send fails while the test has faults of its own.
//   - A connection that has carried a transaction, a request or a one-way send is not broken, and
//     prevents restart.
//   - disconnect replaces restart for a broker with slaves or queue locks, and during a
//     fast-forward.
//
// An outage also hits the sends that are in flight on its connection. With many concurrent senders,
// one may therefore run out of retries. The broker cannot see a request that is still in transit. A
// connection's first transaction or one-way send is therefore lost too if it is in transit at that
// moment. After a restart, consumers pause for Timings.PullErrorDelay, and Cluster.Broker returns a
// new instance.
func (c *Cluster) SetChaos(ctx context.Context, setting string) error {
	spec, err := chaos.Parse(setting)
	if err != nil {
		return err
	}
	if spec.On() && !c.wire.ephemeral && !startopt.Of(ctx).TemporaryDir {
		return fmt.Errorf("chaos %v: it would store duplicates in %s; "+
			"leave ClusterConfig.Dir unset, or run pocketmq serve without -dir and store paths: %w", spec, c.dir, ErrNotSupported)
	}
	if err := c.change(ctx, func(ctx context.Context) error { return c.wire.chaos.Set(ctx, spec) }); err != nil {
		return err
	}
	if set := startopt.Of(c.ctx).ChaosSet; set != nil {
		set.Store(true)
	}
	return nil
}

// ChaosStatus is a snapshot of a cluster's chaos.
type ChaosStatus struct {
	Setting string          // repeats the run if passed to SetChaos; "off" without chaos
	Faults  []ChaosInjected // the first 1,000 since the start or Reset, oldest first
	// Report explains Faults for a failed test, in lines, and is "" without any. It begins with
	// those that have reached the application so far. The wording may change.
	//
	// Failed sends that were not repeated come first, with a setting that leaves out failed sends. The
	// first part also lists a send that the application has built again, a copy or redelivery that a
	// consumer has read, a slow queue that a later message could pass, and a check that a producer has
	// responded to. An application that sends the same message object again looks like a client's
	// retry.
	Report string
}

// ChaosInjected reports a fault that Cluster.SetChaos has caused.
type ChaosInjected struct {
	EventBase
	Kind   string // as in the setting, such as "duplicate"
	Topic  string
	Number int    // of the message in its topic, from 1
	MsgID  string // "" if its producer has set none
	Text   string // what was done, in sentences; the wording may change
}

// Chaos returns the setting and the injected faults. After Close the setting is "off".
func (c *Cluster) Chaos() ChaosStatus {
	faults, report := c.wire.chaos.Status()
	st := ChaosStatus{Setting: c.wire.chaos.Spec().String(), Report: report}
	for _, f := range faults {
		st.Faults = append(st.Faults, chaosInjected(EventBase{Time: f.Time, Node: f.Node}, f))
	}
	return st
}

// WithoutChaosCopies returns the messages of a topic, read from its start, without the copies
// that chaos has caused. It does not modify msgs. The helpers of mqtest apply it.
func (c *Cluster) WithoutChaosCopies(msgs []*MessageExt) []*MessageExt {
	return slices.DeleteFunc(slices.Clone(msgs), c.wire.chaos.CopyFilter())
}

func chaosInjected(b EventBase, f chaos.Fault) ChaosInjected {
	return ChaosInjected{b, f.Kind, f.Topic, f.Number, f.MsgID, f.Text}
}

func (c *Cluster) newChaos() *chaos.Engine {
	cfg := chaos.Config{Restart: c.restartForChaos, OwnFaults: c.hasOwnFaults, OnFault: func(f chaos.Fault) {
		c.log.Warn("chaos injected a fault", "kind", f.Kind, "what", f.Text, "id", f.MsgID)
		c.wire.events.emit(f.Node, func(b EventBase) Event { return chaosInjected(b, f) })
	}}
	if c.network != nil {
		cfg.Disconnect = func(s *node.Session, broker string) {
			caller := s.Node
			if tcpLinks(c.network.net) != nil {
				caller = s.Remote.String()
			}
			c.network.rules.Break(caller, broker)
		}
	}
	return chaos.New(cfg)
}

// hasOwnFaults reports whether a request, link, process or disk fault is in effect.
func (c *Cluster) hasOwnFaults() bool {
	for b := range c.Brokers() {
		if b.life.Check() != nil || b.Paused() || b.run.Load().Storage().Err() != nil {
			return true
		}
	}
	for i := range c.NameServerAddrs() {
		if s := c.NameServer(i); s == nil || s.life.Check() != nil || s.Paused() {
			return true
		}
	}
	return c.wire.faults.Any() || c.network != nil && c.network.rules.Current() != nil
}

// restartForChaos implements chaos.Config.Restart. Route lookups wait meanwhile: a route without
// the broker would move sharding keys to other queues.
func (c *Cluster) restartForChaos(ctx context.Context, group string, begin func()) error {
	err := c.change(ctx, func(ctx context.Context) error {
		m, b := c.member(group, protocol.MasterID), c.Broker(group, protocol.MasterID)
		switch {
		case b == nil || c.hasOwnFaults():
			return errors.New("the test has injected faults of its own")
		case m.groupSize > 1:
			return errors.New("it has slaves")
		}
		for i := range c.NameServerAddrs() {
			s := c.NameServer(i).run.Load()
			s.AwaitReady()
			defer s.Ready()
		}
		begin()
		return errors.Join(b.Close(), c.startMember(ctx, m, false))
	})
	if err == nil {
		c.announceConsumers(ctx)
	}
	return err
}
