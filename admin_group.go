package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// GroupConfig holds a consumer group's settings for CreateGroup.
// Java: SubscriptionGroupConfig.
type GroupConfig struct {
	Name              string
	ConsumeDisabled   bool // pulls of the group are refused (consumeEnable = false)
	BroadcastDisabled bool // pulls of a broadcasting group are refused (consumeBroadcastEnable = false)
	RetryQueues       int  // queues of its %RETRY% topic on each broker [1]; -1 = none: failed messages and expired pops are dropped (retryQueueNums)
	MaxReconsume      int  // attempts after the first, before a message becomes a dead letter [16]; NoRetries = none (retryMaxTimes)

	// FIFO makes gRPC consumers receive each queue in order (consumeMessageOrderly). Other
	// consumers choose that themselves.
	FIFO bool
	// RetryPolicy is for gRPC push consumers; nil = the delay levels (groupRetryPolicy).
	RetryPolicy *RetryPolicy
	// Lite binds the group to lite topics. Without it, an existing group keeps its binding.
	Lite LiteGroup
}

// RetryPolicy is how long a gRPC push consumer waits before it retries a failed message.
// Set either Delays or the other fields. A delay is 1 ms to 12 h, cut to milliseconds.
type RetryPolicy struct {
	Delays []time.Duration // of the first retry, the second and so on, at most 256; the last one repeats

	Initial, Max time.Duration // of an exponential back-off [5 s, 2 h]
	Multiplier   int           // 1 to 1000 [2]
}

func (r *RetryPolicy) stored(p *configErrors) *protocol.RetryPolicy {
	if r == nil {
		return nil
	}
	e := protocol.DefaultExponentialRetry()
	e.Initial = cmp.Or(r.Initial, time.Duration(e.Initial)*time.Millisecond).Milliseconds()
	e.Max = cmp.Or(r.Max, time.Duration(e.Max)*time.Millisecond).Milliseconds()
	e.Multiplier = cmp.Or(int64(r.Multiplier), e.Multiplier)
	policy := &protocol.RetryPolicy{Type: protocol.RetryExponential, Exponential: &e}
	if r.Delays != nil {
		policy = &protocol.RetryPolicy{Type: protocol.RetryCustomized, Customized: new(protocol.CustomizedRetry)}
		for _, d := range r.Delays {
			policy.Customized.Next = append(policy.Customized.Next, d.Milliseconds())
		}
		if r.Initial != 0 || r.Max != 0 || r.Multiplier != 0 {
			p.add("RetryPolicy has both Delays and an exponential back-off: set one")
		}
	}
	p.check("RetryPolicy", groups.CheckRetryPolicy(policy))
	return policy
}

func retryPolicyOf(p *protocol.RetryPolicy) (policy *RetryPolicy) {
	const ms = time.Millisecond
	if p != nil && p.Type == protocol.RetryExponential {
		e := cmp.Or(p.Exponential, new(protocol.DefaultExponentialRetry()))
		policy = &RetryPolicy{Initial: time.Duration(e.Initial) * ms, Max: time.Duration(e.Max) * ms, Multiplier: int(e.Multiplier)}
	} else if p != nil && p.Customized != nil {
		policy = new(RetryPolicy)
		for _, n := range p.Customized.Next {
			policy.Delays = append(policy.Delays, time.Duration(n)*ms)
		}
	}
	return policy
}

// Member is a live member of a consumer group.
type Member struct{ ClientID, Addr string }

// CreateGroup creates a consumer group, or replaces its settings, on every master.
// Otherwise a group is created with defaults on first use. A consumer's own
// MaxReconsume overrides the group's.
//
// Errors: ErrIllegalName, ErrInvalidConfig for numbers out of range, ErrUnreachable. A
// partial change is not rolled back. Java: updateAndCreateSubscriptionGroupConfig.
func (a *Admin) CreateGroup(ctx context.Context, g GroupConfig) error {
	p := configErrors{what: "GroupConfig"}
	p.check("Name", apache.ValidateLongGroup(g.Name))
	for _, n := range []struct {
		field string
		value *int
		def   int
		limit int
	}{{"RetryQueues", &g.RetryQueues, 1, groups.MaxRetryQueues}, {"MaxReconsume", &g.MaxReconsume, 16, 1<<31 - 1}} {
		switch {
		case *n.value == 0:
			*n.value = n.def
		case *n.value == -1:
			*n.value = 0
		case *n.value < 0 || *n.value > n.limit:
			p.add("%s is %d, must be 1 to %d (0 = %d, -1 = none)", n.field, *n.value, n.limit, n.def)
		}
	}
	c := protocol.DefaultGroupConfig(g.Name)
	c.ConsumeMessageOrderly, c.RetryPolicy = g.FIFO, g.RetryPolicy.stored(&p)
	binding := g.Lite.stored(&p)
	if err := cmp.Or(a.life.Check(), p.err()); err != nil {
		return err
	}
	c.ConsumeEnable, c.ConsumeBroadcastEnable = !g.ConsumeDisabled, !g.BroadcastDisabled
	c.RetryQueues, c.RetryMaxTimes = g.RetryQueues, g.MaxReconsume
	return a.withTimeout(ctx, "create group "+g.Name, func(ctx context.Context) error {
		if binding.Parent != "" {
			old, err := a.impl.GroupAttributes(ctx, g.Name)
			c.Attributes = binding.Changes(old)
			if err != nil {
				return err
			}
		}
		return a.impl.CreateGroup(ctx, c)
	})
}

// GroupUpdate is a change of a GroupConfig. A nil field keeps its setting.
type GroupUpdate struct {
	Consume, Broadcast, FIFO  *bool
	RetryQueues, MaxReconsume *int // 0 or -1 = none
	RetryPolicy               *RetryPolicy
	DefaultRetryPolicy        bool       // removes the group's RetryPolicy
	Lite                      *LiteGroup // replaces all of these settings
}

// UpdateGroup changes some settings of a consumer group on every master, and keeps the others.
// Errors: those of CreateGroup; ErrNotFound if no broker has the group.
func (a *Admin) UpdateGroup(ctx context.Context, group string, u GroupUpdate) error {
	p := configErrors{what: "GroupUpdate"}
	checkBetween(&p, "RetryQueues", u.RetryQueues, -1, groups.MaxRetryQueues)
	checkBetween(&p, "MaxReconsume", u.MaxReconsume, NoRetries, 1<<31-1)
	policy, binding := u.RetryPolicy.stored(&p), cmp.Or(u.Lite, new(LiteGroup)).stored(&p)
	if policy != nil && u.DefaultRetryPolicy {
		p.add("RetryPolicy conflicts with DefaultRetryPolicy: set one of them")
	}
	if err := cmp.Or(a.checkGroup(group), p.err()); err != nil {
		return err
	}
	return a.withTimeout(ctx, "update group "+group, func(ctx context.Context) error {
		return a.impl.UpdateGroup(ctx, group, func(c *protocol.GroupConfig) {
			c.ConsumeEnable, c.ConsumeBroadcastEnable = *cmp.Or(u.Consume, &c.ConsumeEnable), *cmp.Or(u.Broadcast, &c.ConsumeBroadcastEnable)
			c.RetryQueues, c.RetryMaxTimes = max(0, *cmp.Or(u.RetryQueues, &c.RetryQueues)), max(0, *cmp.Or(u.MaxReconsume, &c.RetryMaxTimes))
			c.ConsumeMessageOrderly = *cmp.Or(u.FIFO, &c.ConsumeMessageOrderly)
			if policy != nil || u.DefaultRetryPolicy {
				c.RetryPolicy = policy
			}
			if u.Lite != nil {
				c.Attributes = binding.Changes(c.Attributes)
			} else {
				c.Attributes = nil // each broker keeps its own
			}
		})
	})
}

// GroupConfigs returns the settings of the consumer groups, sorted by name. all adds the system
// groups. If brokers disagree, the first master wins. A slave stands in for a missing master. If
// some broker groups fail, the others' results are returned with an error; nil if none responded.
func (a *Admin) GroupConfigs(ctx context.Context, all bool) (list []GroupConfig, _ error) {
	found, err := resultWithin(ctx, a, "list groups", func(ctx context.Context) ([]protocol.GroupConfig, error) { return a.impl.GroupConfigs(ctx) })
	if len(found) > 0 { // every broker has system groups
		list = []GroupConfig{}
	}
	for _, c := range found {
		if all || !admin.IsSystemGroup(c.Name) {
			list = append(list, GroupConfig{
				Name: c.Name, ConsumeDisabled: !c.ConsumeEnable, BroadcastDisabled: !c.ConsumeBroadcastEnable, FIFO: c.ConsumeMessageOrderly,
				RetryQueues: cmp.Or(c.RetryQueues, -1), MaxReconsume: cmp.Or(c.RetryMaxTimes, NoRetries), RetryPolicy: retryPolicyOf(c.RetryPolicy),
				Lite: liteGroupOf(c.Attributes),
			})
		}
	}
	return list, err
}

// DeleteGroup deletes a consumer group from every master: its settings, its offsets,
// and its %RETRY% topic with all pending retries. Stop the members first, or they
// recreate it. Deleting an unknown group succeeds. Errors: see DeleteTopic.
// Java: deleteSubscriptionGroup with removeOffset.
//
// Differs: dead letters and their %DLQ% topic stay until they are deleted; mqadmin deletes them too.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.requireGroup(ctx, group); err != nil {
		return err
	}
	return a.withTimeout(ctx, "delete group "+group, func(ctx context.Context) error { return a.impl.DeleteGroup(ctx, group, true) })
}

// DeleteGroupKeepingOffsets is DeleteGroup, except that a new consumer group of the same name resumes
// at the old offsets, and waits for the retries of popped messages that are still stored. A durable
// topic that had no other subscription keeps all of its stored messages until then.
// Java: deleteSubscriptionGroup without removeOffset.
func (a *Admin) DeleteGroupKeepingOffsets(ctx context.Context, group string) error {
	if err := a.requireGroup(ctx, group); err != nil {
		return err
	}
	return a.withTimeout(ctx, "delete group "+group, func(ctx context.Context) error { return a.impl.DeleteGroup(ctx, group, false) })
}

// ConsumeMode selects how consumers with broker-side assignment read a topic. The zero value
// is the default: each member pulls its own queues.
type ConsumeMode struct {
	// Pop lets the members share queues. Brokers then track each delivered message.
	Pop bool
	// ShareQueues, with Pop, is the number of other members whose queues a member pops
	// besides its own; 0 = every member pops all queues (popShareQueueNum).
	ShareQueues int
}

// SetConsumeMode sets a group's mode for a topic on the topic's masters, and creates the
// group if necessary. Running members switch within a second. Unfinished messages may be delivered
// again, and none is lost. Consumers that allocate their own queues are unaffected.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrInvalidConfig, ErrNoPermission for a retry topic,
// ErrUnreachable; at RocketMQ's broker ErrNotFound for an unknown group. A partial change
// is not rolled back. Java: setMessageRequestMode.
//
// Cluster.AddGroup passes the mode on. Repeat the call after you add a broker group in another way:
// PocketMQ's consumers pop if any broker says so, but Java's ask only one. A message that waits for
// its retry on POP is delivered at once after a switch to pulls, unless they are orderly.
func (a *Admin) SetConsumeMode(ctx context.Context, group, topic string, mode ConsumeMode) error {
	p := configErrors{what: "ConsumeMode"}
	if n := mode.ShareQueues; n < 0 || n > 1<<31-1 || n > 0 && !mode.Pop {
		p.add("ShareQueues is %d, must be 0, or a number of members with Pop", n)
	}
	if err := cmp.Or(a.checkGroup(group), p.err()); err != nil {
		return err
	}
	return a.withTimeout(ctx, fmt.Sprintf("set consume mode of group %s in topic %s", group, topic), func(ctx context.Context) error {
		return a.impl.SetRequestMode(ctx, protocol.GroupRequestMode{Group: group, Topic: topic, RequestMode: protocol.RequestMode(mode)})
	})
}

// Members lists the live members of a consumer group on all masters, sorted by client
// ID. An unknown group has none. If some masters fail, the results of the others are
// returned with an error that names the failed ones.
// Java: examineConsumerConnectionInfo.
func (a *Admin) Members(ctx context.Context, group string) (members []Member, _ error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	g, err := resultWithin(ctx, a, "members of group "+group, func(ctx context.Context) (admin.Group, error) { return a.impl.Connections(ctx, group) })
	for _, m := range g.Members {
		members = append(members, Member{m.ClientID, m.Addr})
	}
	return members, err
}

// Group returns a consumer group's members, assignments, offsets and locks, as reported
// by all masters and the members. Differ compares the members' own subscriptions. Only
// Broker.Group reports conflicting models and LastHeartbeat. An unknown group has no
// members or queues and is not an error.
//
// If a master or member fails, the rest is returned with an error that names it.
// Java: examineConsumerConnectionInfo, examineConsumeStats, getConsumerRunningInfo.
func (a *Admin) Group(ctx context.Context, group string) (GroupStatus, error) {
	if err := a.checkGroup(group); err != nil {
		return GroupStatus{}, err
	}
	g, err := resultWithin(ctx, a, "group "+group, func(ctx context.Context) (admin.Group, error) { return a.impl.Describe(ctx, group) })
	if err == nil && len(g.Members)+len(g.Queues) == 0 {
		err = a.requireGroup(ctx, group)
	}
	st := GroupStatus{Name: group, Model: g.Model, Locks: g.Locks(), Queues: queueLags(g.Queues)}
	if g.LagErr != nil {
		st.LagUnknown = g.LagErr.Error()
	}
	var reported []groups.Member
	for _, m := range g.Members {
		st.Members = append(st.Members, memberOf(group, m))
		if m.Info != nil {
			reported = append(reported, groups.Member{ClientID: m.ClientID, Model: g.Model, Subscriptions: m.Info.Subscriptions})
			st.Orderly = st.Orderly || m.Info.Orderly
		}
	}
	st.Differ = groups.Differ(group, reported)
	return st, err
}

// memberOf converts a member's running info, which may be nil.
func memberOf(group string, m admin.Member) MemberStatus {
	st := MemberStatus{ClientID: m.ClientID, Addr: m.Addr, Subscriptions: map[string]string{}}
	if m.Info == nil {
		return st
	}
	for _, sub := range m.Info.Subscriptions {
		if sub.Topic != message.RetryTopic(group) {
			st.Subscriptions[sub.Topic] = sub.Expression
		}
	}
	for _, q := range m.Info.Queues {
		if !q.Dropped {
			st.assign(MessageQueue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}, message.RetryTopic(group))
		}
	}
	for _, q := range m.Info.PopQueues {
		if !q.Dropped {
			st.assign(MessageQueue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}, message.RetryTopic(group))
		}
	}
	slices.SortFunc(st.Assigned, MessageQueue.Compare)
	slices.SortFunc(st.RetryQueues, MessageQueue.Compare)
	return st
}

// Locks returns the owner of each locked queue of an orderly group, including %RETRY%
// queues. It queries the members, because RocketMQ has no request for a broker's locks.
// Locks of dead members, which last until LockExpire, appear only in Broker.Group. If a
// member fails, the rest is returned with an error that names it.
func (a *Admin) Locks(ctx context.Context, group string) (map[MessageQueue]string, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	return resultWithin(ctx, a, "locks of group "+group, func(ctx context.Context) (map[MessageQueue]string, error) {
		return a.impl.Locks(ctx, group)
	})
}
