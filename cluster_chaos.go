package pocketmq

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/internal/chaos"
	"github.com/pocketmq/pocketmq/internal/datadir"
	"github.com/pocketmq/pocketmq/internal/node"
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
func (c *Cluster) SetChaos(ctx context.Context, setting string) error {
	spec, err := chaos.Parse(setting)
	if err != nil {
		return err
	}
	if spec.On() && !c.wire.ephemeral && !datadir.IsTemporary(ctx) {
		return fmt.Errorf("chaos %v: it would store duplicates in %s; "+
			"leave ClusterConfig.Dir unset, or run pocketmq serve without -dir and store paths: %w", spec, c.dir, ErrNotSupported)
	}
	if err = c.change(ctx, func(ctx context.Context) error { return c.wire.chaos.Set(ctx, spec) }); err == nil {
		chaos.NoteSet(c.ctx)
	}
	return err
}

// ChaosStatus is a snapshot of a cluster's chaos.
type ChaosStatus struct {
	Setting string          // repeats the run if passed to SetChaos; "off" without chaos
	Faults  []ChaosInjected // the first 1,000 since the start or Reset, oldest first
	// Report explains Faults for a failed test, in lines, and is "" without any. It begins with
	// those that have reached the application so far. The wording may change.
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
