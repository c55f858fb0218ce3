package pocketmq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/cluster/controller"
	"github.com/pocketmq/pocketmq/internal/faultinject/faulttarget"
	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Network returns the in-memory network, or nil if the cluster has another Transport.
// Links also works over TCP.
func (c *Cluster) Network() *MemoryNetwork {
	n, _ := c.cfg.Transport.(*MemoryNetwork)
	return n
}

// Links returns the links between the cluster's nodes and their clients, for injecting
// faults in memory or over TCP. It is nil with a custom Transport. Clusters that share a
// Transport share its rules.
//
// Over TCP, "*" also matches official clients. Their client ID matches a connection to
// a broker from its first heartbeat on.
//
// An official client's dial succeeds despite a rule, and has no delay. Cut then resets the
// connection, and Drop discards its requests.
func (c *Cluster) Links() *MemoryNetwork { return c.network }

// CheckFaults returns ErrNotFound, with the names of the cluster's nodes, if a link rule
// or a Fault has a name that never matched a node. Close logs the same as a warning,
// and mqtest.Run fails the test. It also works after Close.
func (c *Cluster) CheckFaults() error {
	if c.life.State() == node.Closed {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.unmatched
	}
	return c.findUnmatched(false)
}

// Warnings describes what clients have done that would fail at a default Apache RocketMQ, and the
// mistakes of a test that Reset and Inject describe. It has each mistake once per consumer group or
// topic, up to 1,000. Reset clears them. It also works after Close.
//
// The log has them too. In memory and without a Service, it has those about the features of
// BrokerConfig.EnabledKeys at level Info.
func (c *Cluster) Warnings() []string {
	c.warnOfUnknownNames()
	return c.warnings.Texts()
}

// warnOfUnknownNames reports the topics and groups of faults that are likely misspelt. They are no
// error of CheckFaults, because a test may count the requests for a topic that must never appear.
func (c *Cluster) warnOfUnknownNames() {
	unused := c.wire.faults.TakeUnused()
	if len(unused) == 0 {
		return
	}
	known := make(map[string][]string)
	for _, b := range c.instances() {
		topics, groups := b.Names()
		known["topic"], known["group"] = append(known["topic"], topics...), append(known["group"], groups...)
	}
	warnings := apache.NewWarnings(c.warnings.Logger(c.log))
	for _, name := range unused {
		if slices.Contains(known[name.Of], name.Value) {
			continue
		}
		var details []slog.Attr
		if similar := client.SimilarNames(name.Value, known[name.Of]); len(similar) > 0 {
			details = append(details, slog.String("similar", slices.Min(similar)))
		}
		warnings.Warn(apache.UnknownFaultName(name.Of), name.Value, details...)
	}
}

// reportUnmatched logs and keeps the result of CheckFaults. The next cluster on the same
// Transport does not report these names again.
func (c *Cluster) reportUnmatched() {
	err := c.findUnmatched(true)
	if err != nil {
		c.log.Warn("a fault had no effect", "err", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unmatched = err
}

func (c *Cluster) findUnmatched(forget bool) error {
	servers, all := c.nodeNames()
	var found []string
	add := func(what string, targets, nodes []string) {
		for _, t := range targets {
			if !slices.ContainsFunc(nodes, func(n string) bool { return faulttarget.Matches(t, n) }) {
				found = append(found, fmt.Sprintf(what, t))
			}
		}
	}
	if c.network != nil {
		add("%q matched no node", c.network.rules.Unmatched(forget), all)
	}
	add("Fault.Node %q matched no name server or broker", c.wire.faults.Nodes(), servers)
	if len(found) == 0 {
		return nil
	}
	return protocol.Tagged(fmt.Sprintf("%s: name a broker group or one of %s", strings.Join(found, ", "), strings.Join(all, ", ")), ErrNotFound)
}

// nodeNames returns the name servers and brokers, and those with the controllers and
// the cluster's clients.
func (c *Cluster) nodeNames() (servers, all []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.servers {
		servers = append(servers, s.Name())
	}
	for _, m := range c.members {
		servers = append(servers, node.BrokerName(m.group, m.id))
	}
	var others []string
	for group := range c.controllers {
		others = append(others, controller.NodeName(group))
	}
	for _, cl := range c.clients {
		if cl.client != nil {
			others = append(others, cl.client().Node())
		}
	}
	slices.Sort(others)
	return servers, slices.Concat(servers, slices.Compact(others))
}

// Kill stops a broker as a process crash would. Written data stays, and nothing more
// is flushed or sent. Its sessions are reset, requests in flight fail with
// ErrUnknownOutcome, and its locks and files are released.
func (c *Cluster) Kill(group string, id int64) error {
	return c.withBroker(group, id, func(b *Broker) error { return b.stop((*broker.Broker).Kill) })
}

// PowerOff stops a broker as a power loss would: it is killed, and unsynced bytes
// and directory entries are discarded, in its log and in its state files. Messages
// acknowledged with SyncFlush survive, and others if they are older than
// Timings.FlushInterval. A metadata change whose save is in progress is lost; an
// acknowledged one survives.
//
// A cluster without ClusterConfig.Dir never syncs, so PowerOff returns
// ErrNotSupported and the broker keeps running.
func (c *Cluster) PowerOff(group string, id int64) error {
	if c.wire.ephemeral && c.life.Check() == nil {
		return fmt.Errorf("power off broker %.150s: an ephemeral cluster never syncs, so all data would be lost; set ClusterConfig.Dir: %w",
			node.BrokerName(group, id), ErrNotSupported)
	}
	return c.withBroker(group, id, func(b *Broker) error { return b.stop((*broker.Broker).PowerOff) })
}

// Pause suspends a broker until Resume, as SIGSTOP would. Its connections stay open,
// but it does not respond, send, replicate, write or sync, so callers time out.
// Pausing it again has no effect.
//
// Its timers keep running. Requests received meanwhile are served after Resume if
// their callers still wait. Close, Kill, PowerOff, Shutdown and Broker.Status work
// at once.
//
// Work in flight may finish, but its response waits for Resume. Name servers drop the broker after
// Timings.BrokerExpire, and it registers again when resumed. Clients drop the connection when a
// heartbeat times out. A producer with no other broker finds a new master at its next route
// refresh.
func (c *Cluster) Pause(group string, id int64) error {
	return c.withBroker(group, id, func(b *Broker) error {
		b.run.Load().Gate().Pause()
		b.log.Info("broker paused")
		return nil
	})
}

// Resume continues a paused broker, as SIGCONT would.
func (c *Cluster) Resume(group string, id int64) error {
	return c.withBroker(group, id, func(b *Broker) error {
		b.run.Load().Gate().Resume()
		b.log.Info("broker resumed")
		return nil
	})
}

// SlowDisk adds a delay to each write and fsync of a broker's commit log and state
// files, also after a Restart. 0 ends it, even for operations in progress; a
// negative delay is ErrInvalidConfig.
//
// Concurrent sends share one write. A send with SyncFlush takes a write and an
// fsync, a change of a topic or group a write and two fsyncs. A cluster without
// ClusterConfig.Dir never syncs.
//
// Consume queues, the key index and the checkpoint are not delayed. Topic and group changes, sends
// that create a topic, election promises and a slave's topic deletions wait for the state files. So
// does a commit that is a group's first in a topic or lowers its offset. Other sends, reads and
// commits do not.
func (c *Cluster) SlowDisk(group string, id int64, perOperation time.Duration) error {
	if perOperation < 0 {
		return protocol.Tagged(fmt.Sprintf("slow disk of %s: perOperation is %v, must be 0 (no delay) or more",
			node.BrokerName(group, id), perOperation), ErrInvalidConfig)
	}
	return c.withDisk(group, id, func(d *store.Disk) { d.Slow(perOperation) })
}

// FullDisk makes a broker's writes fail with ENOSPC, also after a Restart, until it is called with
// false. Sends fail with ErrDiskFull, topics and groups cannot be changed, and commits stay in
// memory until there is space. Pulls, lookups and syncs continue. So does retention: the log files
// that it deletes become free space, and with BrokerConfig.KeepUnconsumed a backlog can still be
// given up.
//
// With ClusterConfig.Dir the broker notices within 10 s (BrokerConfig.MinFreeBytes);
// otherwise, or if a send comes first, a write fails. It recovers within 10 s after
// space returns. The events are StoreFenced and StoreRepaired. Closing the broker
// meanwhile reports what it could not write; closing the cluster ends the fault
// first.
//
//   - An offset reset or clone takes effect, but returns an error because it is not saved.
//   - A new consumer group cannot create its retry topic, so StartConsumer blocks until its context
//     ends.
//   - Fsync succeeds, as on file systems that reserve blocks at write time. NFS and thin volumes
//     may fail the fsync instead.
//   - A broker can start on a full disk and serve reads, unless it has to create its log. A master
//     with slaves accepts sends and serves replication once it can store its epoch, which it tries
//     every second.
//   - With failover, a replica that starts on a full disk cannot follow or be elected, because it
//     must first persist its state. BrokerStatus.Reason reports this. It joins about one LeaseRenew
//     after there is space.
//   - StartCluster and Cluster.AddGroup fail with ErrDiskFull if a full disk prevents a broker
//     group's first election for LeaseExpire plus two LeaseRenew.
func (c *Cluster) FullDisk(group string, id int64, full bool) error {
	return c.withDisk(group, id, func(d *store.Disk) { d.Full(full) })
}

// withDisk applies do to the disk of a member, running or not.
func (c *Cluster) withDisk(group string, id int64, do func(*store.Disk)) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	m := c.member(group, id)
	if m == nil {
		return c.noMember(group, id)
	}
	do(&m.disk)
	return nil
}

// withBroker applies do to a running broker.
func (c *Cluster) withBroker(group string, id int64, do func(*Broker) error) error {
	return c.change(context.Background(), func(context.Context) error {
		b := c.Broker(group, id)
		switch {
		case b == nil:
			return c.noMember(group, id)
		case b.life.Check() != nil:
			return fmt.Errorf("broker %s is not running", node.BrokerName(group, id))
		}
		return do(b)
	})
}

func (c *Cluster) noMember(group string, id int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var names []string
	for _, m := range c.members {
		names = append(names, node.BrokerName(m.group, m.id))
	}
	return fmt.Errorf("the cluster has no broker %.150s, it has %s: %w", node.BrokerName(group, id), strings.Join(names, ", "), ErrNotFound)
}

// Restart starts a killed or closed broker with the same
// address, directory and config. If its port was not configured and has been taken,
// it moves to a free one. It returns when the broker is routable at every name
// server that is running and reachable. It fails if all running ones are unreachable.
func (c *Cluster) Restart(ctx context.Context, group string, id int64) error {
	return c.change(ctx, func(ctx context.Context) error {
		m := c.member(group, id)
		if m == nil {
			return c.noMember(group, id)
		}
		if b := c.Broker(group, id); b != nil && b.life.Check() == nil {
			return fmt.Errorf("broker %s is running: call Kill or Close first", node.BrokerName(group, id))
		}
		return c.startMember(ctx, m, false)
	})
}

// KillNameServer stops name server i as a crash would: its sessions are reset.
func (c *Cluster) KillNameServer(i int) error { return c.withNameServer(i, (*NameServer).Close) }

// RestartNameServer starts name server i again at the same address, with its KV
// configuration. It returns when the running brokers have registered; until then the
// name server delays requests about routes. It does not wait for a paused broker,
// and at most 1.5 s for one that cannot reach the name server.
func (c *Cluster) RestartNameServer(ctx context.Context, i int) error {
	return c.change(ctx, func(ctx context.Context) error {
		s := c.NameServer(i)
		switch {
		case s == nil:
			return fmt.Errorf("the cluster has no name server %d: %w", i, ErrNotFound)
		case s.life.Check() == nil:
			return fmt.Errorf("name server %d is running: call KillNameServer first", i)
		}
		s, err := c.startNameServer(ctx, i, s.Addr())
		if err != nil {
			return err
		}
		defer c.publishNameServer(s)
		if err := node.Each(slices.Collect(c.Brokers()), func(b *Broker) error {
			if run := b.run.Load(); b.life.Check() == nil && !run.Gate().Paused() {
				return run.Registrar().Rejoin(ctx, s.Addr())
			}
			return nil
		}); err != nil {
			s.log.Warn("restarted without the routes of some brokers", "err", err)
			return errors.Join(c.listGroups(), ctx.Err())
		}
		return c.listGroups()
	})
}

// PauseNameServer suspends name server i as Pause suspends a broker. Its callers
// time out and use another name server. KillNameServer and Close work at once. An
// unknown i is ErrNotFound.
//
// A broker waits 0.5 s for it, then backs off for 0.1 to 5 s.
func (c *Cluster) PauseNameServer(i int) error {
	return c.withNameServer(i, func(s *NameServer) error {
		s.run.Load().Gate().Pause()
		s.log.Info("name server paused")
		return nil
	})
}

// ResumeNameServer continues a paused name server with the routes that it had.
// Brokers register again within Timings.BrokerRegister.
func (c *Cluster) ResumeNameServer(i int) error {
	return c.withNameServer(i, func(s *NameServer) error {
		s.run.Load().Gate().Resume()
		s.log.Info("name server resumed")
		return nil
	})
}

// Paused reports whether Cluster.Pause has suspended the broker.
func (b *Broker) Paused() bool { return b.life.Check() == nil && b.run.Load().Gate().Paused() }

// Paused reports whether Cluster.PauseNameServer has suspended the name server.
func (s *NameServer) Paused() bool { return s.life.Check() == nil && s.run.Load().Gate().Paused() }

// withNameServer applies do to a running name server.
func (c *Cluster) withNameServer(i int, do func(*NameServer) error) error {
	return c.change(context.Background(), func(context.Context) error {
		s := c.NameServer(i)
		switch {
		case s == nil:
			return fmt.Errorf("the cluster has no name server %d: %w", i, ErrNotFound)
		case s.life.Check() != nil:
			return fmt.Errorf("name server %d is not running", i)
		}
		return do(s)
	})
}

// KillController stops a group's controller as a crash would. The master serves
// until its lease expires. A group without failover is ErrNotFound.
func (c *Cluster) KillController(group string) error {
	return c.withController(group, (*controller.Controller).Stop)
}

// RestartController starts a group's controller again, with the same address and its
// stored state.
func (c *Cluster) RestartController(ctx context.Context, group string) error {
	return c.change(ctx, func(ctx context.Context) error {
		ctl := c.controllerOf(group)
		if ctl == nil {
			return noController(group)
		}
		return ctl.Start(ctx)
	})
}

// PauseController suspends a group's controller as Pause suspends a broker, which
// prevents elections. The master serves until its lease expires. KillController and
// Close work at once. A group without failover is ErrNotFound.
func (c *Cluster) PauseController(group string) error {
	return c.withController(group, func(ctl *controller.Controller) {
		ctl.Running().Gate.Pause()
		c.log.Info("controller paused", "node", controller.NodeName(group))
	})
}

// ResumeController continues a paused controller. If the master's lease has expired
// meanwhile, an election may follow.
func (c *Cluster) ResumeController(group string) error {
	return c.withController(group, func(ctl *controller.Controller) {
		ctl.Running().Gate.Resume()
		c.log.Info("controller resumed", "node", controller.NodeName(group))
	})
}

// withController applies do to a running controller.
func (c *Cluster) withController(group string, do func(*controller.Controller)) error {
	return c.change(context.Background(), func(context.Context) error {
		ctl := c.controllerOf(group)
		if ctl == nil {
			return noController(group)
		}
		if ctl.Running() == nil {
			return fmt.Errorf("the controller of %s is not running", group)
		}
		do(ctl)
		return nil
	})
}

// Inject applies a Fault to the requests of all name servers and brokers.
// CheckFaults reports a Node or From that matches no node. Warnings, Reset and Close warn of a
// Topic or Group that does not exist by then and that no request has named.
func (c *Cluster) Inject(f Fault) *FaultHandle {
	if f.From != "" && c.network != nil {
		c.network.rules.Track(f.From) // the network sees all callers
	}
	return &FaultHandle{c.wire.faults.Add(inject.Fault(f))}
}

// Fault selects requests and specifies what happens to them. All non-zero selectors must
// match. A Fault without an action only counts. It acts inside the servers, so it
// works on every transport. If several faults match, only the first one injected
// acts and counts.
//
// A fault acts on one Send, also where concurrent calls share a batch: the broker refuses that
// batch, and the producer sends its messages one by one. While a fault selects CodeAckMessage, or
// CodeBatchAck with a BatchSize above 1, a Cluster's POP consumers acknowledge each handler call
// separately.
type Fault struct {
	Code  Code   // request code, such as protocol.CodeSendMessage
	Node  string // the server: "ns-0", "broker-a/0", or a broker group
	From  string // the caller: a client ID, a broker or a broker group; official clients have none
	Topic string
	Group string // producer or consumer group; of a heartbeat, the first one in it
	Times int    // how many requests it acts on; 0 = all until Remove

	// Actions. Delay applies first, then the first of the others that is set.
	Err       error         // returned instead of serving; an *Error keeps its code, others get code 1
	Drop      bool          // the request is lost, so the caller times out
	DropReply bool          // the request is served and the response is lost
	Delay     time.Duration // the request waits this long
}

// FaultHandle observes and removes one injected Fault. Safe for concurrent use.
type FaultHandle struct{ fault *inject.Handle }

// Hits returns the number of requests that the fault has matched.
func (h *FaultHandle) Hits() int { return h.fault.Hits() }

// Wait blocks until the fault has matched at least hits requests. It returns an
// error if ctx ends first or the fault is removed.
func (h *FaultHandle) Wait(ctx context.Context, hits int) error { return h.fault.Wait(ctx, hits) }

// Remove ends the fault. Requests already delayed or dropped are not affected.
func (h *FaultHandle) Remove() { h.fault.Remove() }
