package pocketmq

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// WaitConsumed returns when a consumer group has finished every message of its topics and
// has no pending retry. A message is finished if it was consumed, filtered out or moved to
// the dead-letter topic. A scheduled message counts from its due time on. It works with
// any client, and does not wait for a push consumer's periodic commit.
//
// It keeps waiting while the group is unknown or a broker group with one of its topics has no
// master. If ctx ends, the error lists the members, their queues, the lag and the pending
// retries. Other errors: ErrIllegalName, ErrClosed.
func (c *Cluster) WaitConsumed(ctx context.Context, group string) error {
	if err := apache.ValidateLongGroup(group); err != nil {
		return err
	}
	return c.whileOpen(ctx, func(ctx context.Context) error {
		c.announceConsumers(ctx)
		total := func(ctx context.Context) (lag int64, err error) {
			queues, err := c.Admin().Lag(ctx, group)
			for _, q := range queues {
				lag += q.Lag
			}
			return lag, err
		}
		return clusterwait.WithTrouble(clusterwait.WaitConsumed(ctx, c.masters, total, group), c.log, group)
	})
}

// FastForward lets d pass for everything that brokers have scheduled: delay levels, timers,
// retries, transaction checks and the invisible times of popped messages. What falls due
// within d happens now, in order, and the rest is due d earlier, also after a restart.
// Clocks do not change, so leases, heartbeats, retention and the timers of clients are
// unaffected. It works in real and in virtual time, with any client.
//
// Before each step it waits until all running consumer groups are idle at the same time, so
// the retries and timers that they cause are covered too. That waiting counts towards d. It
// gives up on a group that does not become idle, and logs that as a warning, not as an
// error: see FastForwardAndReport. When FastForward returns, the due messages are in their
// queues, but may not be consumed yet: see WaitConsumed.
//
// Errors: ErrNotMaster if a broker group has no running master, ErrInvalidConfig for a
// negative d, ErrTimeout if a due message or dead letter waits for space, ErrClosed, and ctx's
// error. Part of d may have passed then.
func (c *Cluster) FastForward(ctx context.Context, d time.Duration) error {
	_, err := c.FastForwardAndReport(ctx, d)
	return err
}

// StalledGroup is a consumer group that a fast-forward stopped waiting for. The retries and
// timers that it caused afterwards may still be pending.
type StalledGroup struct {
	Group  string
	Reason string // for people; the wording may change
}

// FastForwardAndReport is FastForward, and also returns the groups that it gave up on,
// sorted by name. It gives up after 5 s without progress, after 100 ms if the group has no
// handler, and on a group that keeps receiving new messages for 5 s.
func (c *Cluster) FastForwardAndReport(ctx context.Context, d time.Duration) (stalled []StalledGroup, err error) {
	if d < 0 {
		return nil, protocol.Tagged(fmt.Sprintf("fast-forward by %v: the duration must not be negative", d), ErrInvalidConfig)
	}
	err = c.withSameBrokers(ctx, func(ctx context.Context) error {
		clients := clusterwait.Clients{Announce: c.announceConsumers, FastForward: c.forwardConsumers}
		reasons, err := clusterwait.FastForward(ctx, c.masters, clients, min(d, maxInterval))
		for _, group := range slices.Sorted(maps.Keys(reasons)) {
			c.log.Warn("a fast-forward stopped waiting for a consumer group", "group", group, "reason", reasons[group])
			stalled = append(stalled, StalledGroup{group, reasons[group]})
		}
		if err != nil {
			return fmt.Errorf("fast-forward by %v: %w", d, err)
		}
		return nil
	})
	return stalled, err
}

// ScheduledMessage is a message that waits for a delay level, a timer or a retry.
type ScheduledMessage struct {
	// MessageExt has the Queue that the message will enter, but no QueueOffset yet.
	*MessageExt
	Due        time.Time
	RetryGroup string // the consumer group that failed to consume it; "" if a producer scheduled it
}

func scheduledMessage(m *MessageExt, due time.Time) ScheduledMessage {
	m.QueueOffset = 0 // it is in no queue yet
	s := ScheduledMessage{MessageExt: m, Due: due}
	if message.IsRetryTopic(m.Queue.Topic) {
		s.RetryGroup = m.Queue.Topic[len(message.RetryPrefix):]
	}
	return s
}

// Scheduled yields the scheduled messages by due time, as of its start. Popped messages
// that are invisible are not among them; see Admin.Jobs. Nor are copies due to chaos.
// An error ends the sequence; it is one of FastForward's.
func (c *Cluster) Scheduled(ctx context.Context) iter.Seq2[ScheduledMessage, error] {
	return func(yield func(ScheduledMessage, error) bool) {
		codec := message.NewCodec()
		defer codec.Close()
		isCopy := c.wire.chaos.CopyFilter()
		if err := c.withSameBrokers(ctx, func(ctx context.Context) error {
			masters, err := c.masters()
			if err != nil {
				return err
			}
			for s, err := range clusterwait.Scheduled(ctx, masters) {
				var m *MessageExt
				if err == nil {
					m, err = codec.DecodeExt(s.Record, s.Broker, "")
				}
				if err != nil {
					return err
				}
				if !isCopy(m) && !yield(scheduledMessage(m, s.Due), nil) {
					break
				}
			}
			return nil
		}); err != nil {
			yield(ScheduledMessage{}, err)
		}
	}
}

// withSameBrokers is whileOpen, and keeps chaos from restarting a broker meanwhile.
func (c *Cluster) withSameBrokers(ctx context.Context, f func(context.Context) error) error {
	return c.whileOpen(ctx, func(ctx context.Context) error { return c.wire.chaos.WithoutRestarts(ctx, f) })
}

// forwardConsumers lets d pass for the waits that the cluster's consumers time themselves.
func (c *Cluster) forwardConsumers(d time.Duration) {
	for _, cl := range c.startedClients() {
		if cl.consumer != nil {
			cl.consumer.FastForward(d)
		}
	}
}

// announceConsumers makes the cluster's consumers known to brokers that have just restarted
// or created their topic. Those would otherwise not see that a consumer is about to read.
func (c *Cluster) announceConsumers(ctx context.Context) {
	clients := c.startedClients()
	ctx, cancel := context.WithTimeout(ctx, time.Second) // a link fault may drop the requests
	defer cancel()
	for _, cl := range clients {
		if cl.consumer != nil {
			cl.consumer.Announce(ctx)
		} else if cl.service != nil {
			cl.service.Announce(ctx)
		}
	}
}

// masters returns the master of each broker group, and an error if one has none.
func (c *Cluster) masters() (masters []*broker.Broker, err error) {
	var seen []string
	for b := range c.Brokers() {
		if slices.Contains(seen, b.Name()) || c.isRemoved(b) {
			continue
		}
		seen = append(seen, b.Name())
		master := c.Master(b.Name())
		if master == nil {
			err = protocol.Tagged(fmt.Sprintf("broker group %s has no master: restart it, or wait for an election", b.Name()), ErrNotMaster)
			continue
		}
		masters = append(masters, master.run.Load())
	}
	return masters, err
}

// WaitGroup returns when pred holds for the merged view that the running brokers
// have of a consumer group; see Broker.Group. An unknown group has no members and no
// queues.
//
// pred runs on the caller's goroutine without locks: at once, and then when members,
// pulls, offsets, locks, topics or messages change. Changes during a call are
// coalesced. The expiry of a lock is not a change.
//
// Errors: ctx's error, with the last state seen; ErrClosed; ErrIllegalName;
// ErrInvalidConfig for a nil pred.
func (c *Cluster) WaitGroup(ctx context.Context, group string, pred func(GroupStatus) bool) error {
	if err := c.life.Check(); err != nil {
		return err
	}
	if err := apache.ValidateLongGroup(group); err != nil {
		return err
	}
	if pred == nil {
		return protocol.Tagged(fmt.Sprintf("wait for group %s: pred is nil", group), ErrInvalidConfig)
	}
	changed, unsubscribe := c.wire.watch.Subscribe(group)
	defer unsubscribe()
	for {
		st := c.group(group)
		if pred(st) {
			return nil
		}
		select {
		case <-changed:
		case <-c.ctx.Done():
			return c.life.ErrClosed()
		case <-ctx.Done():
			return fmt.Errorf("wait for group %s: %w; last seen: %s", group, ctx.Err(), describeGroup(st))
		}
	}
}

// group merges the running brokers' views of a consumer group.
func (c *Cluster) group(name string) GroupStatus {
	st := GroupStatus{Name: name}
	members := make(map[string]*MemberStatus)
	queues := make(map[string][]QueueLag)    // by broker group, from its master if it has one
	latest := make(map[string]groups.Member) // by heartbeat time
	for b := range c.Brokers() {
		g, ok := b.group(name)
		if !ok {
			continue
		}
		at := groupStatus(name, b.Name(), g)
		for _, m := range g.Members {
			if m.LastHeartbeat.After(latest[m.ClientID].LastHeartbeat) {
				latest[m.ClientID] = m
			}
		}
		if len(at.Members) > 0 {
			st.Model = at.Model
		}
		st.Orderly = st.Orderly || at.Orderly
		if _, seen := queues[b.Name()]; !seen || b == c.Master(b.Name()) {
			queues[b.Name()] = at.Queues
		}
		if len(at.Locks) > 0 && st.Locks == nil {
			st.Locks = make(map[MessageQueue]string)
		}
		maps.Copy(st.Locks, at.Locks)
		for _, m := range at.Members {
			known := members[m.ClientID]
			if known == nil {
				members[m.ClientID] = &m
				continue
			}
			maps.Copy(known.Subscriptions, m.Subscriptions)
			known.Assigned, known.RetryQueues = append(known.Assigned, m.Assigned...), append(known.RetryQueues, m.RetryQueues...)
			if m.LastHeartbeat.After(known.LastHeartbeat) {
				known.LastHeartbeat = m.LastHeartbeat
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		members[id].Assigned = slices.Compact(slices.SortedFunc(slices.Values(members[id].Assigned), MessageQueue.Compare))
		members[id].RetryQueues = slices.Compact(slices.SortedFunc(slices.Values(members[id].RetryQueues), MessageQueue.Compare))
		st.Members = append(st.Members, *members[id])
	}
	st.Queues = slices.Concat(slices.Collect(maps.Values(queues))...)
	slices.SortFunc(st.Queues, compareLags)
	all := make([]groups.Member, 0, len(latest))
	for _, id := range slices.Sorted(maps.Keys(latest)) {
		all = append(all, latest[id])
	}
	st.Differ = groups.Differ(name, all)
	if brokers := c.instances(); len(brokers) > 0 {
		st.LagUnknown = brokers[0].UnknownLag(name)
	}
	return st
}

// describeGroup summarises a group in one line.
func describeGroup(st GroupStatus) string {
	lag := int64(0)
	for _, q := range st.Queues {
		lag += q.Lag
	}
	texts := make([]string, 0, len(st.Members))
	for _, m := range st.Members {
		texts = append(texts, fmt.Sprintf("%s with %d queues", m.ClientID, len(m.Assigned)))
	}
	if len(texts) == 0 {
		texts = append(texts, "no members")
	}
	if st.LagUnknown != "" {
		return fmt.Sprintf("%s; %d queues, lag unknown: %s", strings.Join(texts, ", "), len(st.Queues), st.LagUnknown)
	}
	return fmt.Sprintf("%s; %d queues, lag %d", strings.Join(texts, ", "), len(st.Queues), lag)
}
