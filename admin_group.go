package pocketmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// GroupConfig holds a consumer group's settings for CreateGroup.
// Java: SubscriptionGroupConfig.
type GroupConfig struct {
	Name              string
	ConsumeDisabled   bool // pulls of the group are refused (consumeEnable = false)
	BroadcastDisabled bool // pulls of a broadcasting group are refused (consumeBroadcastEnable = false)
	RetryQueues       int  // queues of its %RETRY% topic on each broker [1]; -1 = none: failed messages are dropped (retryQueueNums)
	MaxReconsume      int  // attempts after the first, before a message becomes a dead letter [16]; NoRetries = none (retryMaxTimes)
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
	if err := a.life.Check(); err != nil {
		return err
	}
	p := configErrors{what: "GroupConfig"}
	p.check("Name", message.ValidateGroup(g.Name))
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
	if err := p.err(); err != nil {
		return err
	}
	c := protocol.DefaultGroupConfig(g.Name)
	c.ConsumeEnable, c.ConsumeBroadcastEnable = !g.ConsumeDisabled, !g.BroadcastDisabled
	c.RetryQueues, c.RetryMaxTimes = g.RetryQueues, g.MaxReconsume
	return a.withTimeout(ctx, "create group "+g.Name, func(ctx context.Context) error {
		return updateAll(ctx, a, &protocol.UpdateGroupRequest{Config: c})
	})
}

// DeleteGroup deletes a consumer group from every master: its settings, its offsets,
// and its %RETRY% topic with all pending retries. Stop the members first, or they
// recreate it. Deleting an unknown group succeeds. Errors: see DeleteTopic.
// Java: deleteSubscriptionGroup with removeOffset.
//
// Differs: dead letters stay until %DLQ%<group> is deleted; mqadmin deletes them too.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.checkGroup(group); err != nil {
		return err
	}
	return a.withTimeout(ctx, "delete group "+group, func(ctx context.Context) error {
		if err := updateAll(ctx, a, &protocol.DeleteGroupRequest{Group: group, CleanOffsets: true}); err != nil {
			return err
		}
		return a.deleteTopic(ctx, message.RetryTopic(group))
	})
}

// ConsumeMode says how consumers with broker-side assignment read a topic. The zero value
// is the default: each member pulls its own queues.
type ConsumeMode struct {
	// Pop lets the members share queues. Brokers then track each delivered message.
	Pop bool
	// ShareQueues, with Pop, is the number of other members whose queues a member pops
	// besides its own; 0 = every member pops all queues (popShareQueueNum).
	ShareQueues int
}

// SetConsumeMode sets a group's mode for a topic on the topic's masters, and creates the
// group if necessary. Running members switch at once. Messages in flight may be delivered
// again, and none is lost. Consumers that allocate their own queues are unaffected.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrInvalidConfig, ErrNoPermission for a retry topic,
// ErrUnreachable; at RocketMQ's broker ErrNotFound for an unknown group. A partial change
// is not rolled back. Java: setMessageRequestMode.
func (a *Admin) SetConsumeMode(ctx context.Context, group, topic string, mode ConsumeMode) error {
	if err := a.checkGroup(group); err != nil {
		return err
	}
	p := configErrors{what: "ConsumeMode"}
	if n := mode.ShareQueues; n < 0 || n > 1<<31-1 || n > 0 && !mode.Pop {
		p.add("ShareQueues is %d, must be 0, or a number of members with Pop", n)
	}
	if err := p.err(); err != nil {
		return err
	}
	q := &protocol.SetRequestModeRequest{GroupRequestMode: protocol.GroupRequestMode{Group: group, Topic: topic, RequestMode: protocol.RequestMode(mode)}}
	return a.withTimeout(ctx, fmt.Sprintf("set consume mode of group %s in topic %s", group, topic), func(ctx context.Context) error {
		_, err := changeTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (*protocol.SetRequestModeResponse, error) {
			return callMaster(ctx, a, m, q)
		})
		return err
	})
}

// checkGroup requires a running Admin and a valid group name.
func (a *Admin) checkGroup(group string) error {
	if err := a.life.Check(); err != nil {
		return err
	}
	return message.ValidateGroup(group)
}

// Members lists the live members of a consumer group on all masters, sorted by client
// ID. An unknown group has none. If some masters fail, the results of the others are
// returned with an error that names the failed ones.
// Java: examineConsumerConnectionInfo.
func (a *Admin) Members(ctx context.Context, group string) ([]Member, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	var members []Member
	err := a.withTimeout(ctx, "members of group "+group, func(ctx context.Context) error {
		found, err := a.connections(ctx, group)
		for _, m := range found.members {
			members = append(members, Member{m.ClientID, m.Addr})
		}
		return err
	})
	return members, err
}

// groupConnections is the masters' merged view of a consumer group's members.
type groupConnections struct {
	model         MessageModel
	members       []connectedMember       // sorted by client id
	subscriptions []protocol.Subscription // sorted by topic
}

type connectedMember struct {
	protocol.Connection
	via string // address of a broker that knows it
}

// connections queries every master for the members of a group.
func (a *Admin) connections(ctx context.Context, group string) (groupConnections, error) {
	results, err := onAllMasters(ctx, a, func(ctx context.Context, m master) (*protocol.GetConsumerConnectionResponse, error) {
		resp, err := client.Call(ctx, a.client, m.addr, &protocol.GetConsumerConnectionRequest{Group: group})
		if client.ErrorCode(err) == protocol.ConsumerNotOnline {
			return nil, nil
		}
		return resp, err
	})
	var found groupConnections
	for _, result := range results {
		if result.value == nil {
			continue
		}
		found.model = result.value.Model
		for _, m := range result.value.Members {
			if !slices.ContainsFunc(found.members, func(o connectedMember) bool { return o.ClientID == m.ClientID }) {
				found.members = append(found.members, connectedMember{m, result.from.addr})
			}
		}
		for _, sub := range result.value.Subscriptions {
			if !slices.ContainsFunc(found.subscriptions, func(o protocol.Subscription) bool { return o.Topic == sub.Topic }) {
				found.subscriptions = append(found.subscriptions, sub)
			}
		}
	}
	slices.SortFunc(found.members, func(a, b connectedMember) int { return cmp.Compare(a.ClientID, b.ClientID) })
	slices.SortFunc(found.subscriptions, func(a, b protocol.Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	return found, err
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
	st := GroupStatus{Name: group}
	err := a.withTimeout(ctx, "group "+group, func(ctx context.Context) error {
		found, err := inShare(ctx, 4, func(ctx context.Context) (groupConnections, error) { return a.connections(ctx, group) })
		errs := []error{err}
		st.Model = found.model
		infos, err := inShare(ctx, 2, func(ctx context.Context) ([]*protocol.GetConsumerRunningInfoResponse, error) {
			return a.runningInfo(ctx, group, found.members)
		})
		errs = append(errs, err)
		var reported []groups.Member
		for i, m := range found.members {
			st.Members = append(st.Members, memberOf(group, m, infos[i]))
			if infos[i] == nil {
				continue
			}
			reported = append(reported, groups.Member{ClientID: m.ClientID, Model: found.model, Subscriptions: infos[i].Subscriptions})
			st.Orderly = st.Orderly || infos[i].Orderly
		}
		st.Differ = groups.Differ(group, reported)
		st.Locks = locksOf(found.members, infos)
		st.Queues, err = a.lag(ctx, group, found.subscriptions)
		return errors.Join(append(errs, err)...)
	})
	return st, err
}

// memberOf converts a member's running info, which may be nil.
func memberOf(group string, m connectedMember, info *protocol.GetConsumerRunningInfoResponse) MemberStatus {
	st := MemberStatus{ClientID: m.ClientID, Addr: m.Addr, Subscriptions: map[string]string{}}
	if info == nil {
		return st
	}
	for _, sub := range info.Subscriptions {
		if sub.Topic != message.RetryTopic(group) {
			st.Subscriptions[sub.Topic] = sub.Expression
		}
	}
	for _, q := range info.Queues {
		if !q.Dropped && q.Topic != message.RetryTopic(group) {
			st.Assigned = append(st.Assigned, MessageQueue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID})
		}
	}
	slices.SortFunc(st.Assigned, MessageQueue.Compare)
	return st
}

// runningInfo queries all members concurrently. The entry of a failed member is nil.
func (a *Admin) runningInfo(ctx context.Context, group string, members []connectedMember) ([]*protocol.GetConsumerRunningInfoResponse, error) {
	infos := make([]*protocol.GetConsumerRunningInfoResponse, len(members))
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			info, err := client.Call(ctx, a.client, m.via, &protocol.GetConsumerRunningInfoRequest{Group: group, ClientID: m.ClientID})
			if err != nil {
				errs[i] = fmt.Errorf("member %s: %w", m.ClientID, err)
				return
			}
			infos[i] = info
		})
	}
	wg.Wait()
	return infos, errors.Join(errs...)
}

// Locks returns the owner of each locked queue of an orderly group, including %RETRY%
// queues. It queries the members, because RocketMQ has no request for a broker's locks.
// Locks of dead members, which last until LockExpire, appear only in Broker.Group. If a
// member fails, the rest is returned with an error that names it.
func (a *Admin) Locks(ctx context.Context, group string) (map[MessageQueue]string, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	var locks map[MessageQueue]string
	err := a.withTimeout(ctx, "locks of group "+group, func(ctx context.Context) error {
		found, err := inShare(ctx, 2, func(ctx context.Context) (groupConnections, error) { return a.connections(ctx, group) })
		infos, infoErr := a.runningInfo(ctx, group, found.members)
		locks = locksOf(found.members, infos)
		return errors.Join(err, infoErr)
	})
	return locks, err
}

// locksOf collects the locks that members say they hold; nil for none.
func locksOf(members []connectedMember, infos []*protocol.GetConsumerRunningInfoResponse) map[MessageQueue]string {
	var locks map[MessageQueue]string
	for i, info := range infos {
		if info == nil {
			continue
		}
		for _, q := range info.Queues {
			if q.Locked && !q.Dropped {
				if locks == nil {
					locks = make(map[MessageQueue]string)
				}
				locks[MessageQueue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}] = members[i].ClientID
			}
		}
	}
	return locks
}

// offsetsByQueue adds one broker's offsets to into.
func offsetsByQueue(into map[MessageQueue]int64, topic string, from master, offsets map[int]int64) {
	for id, offset := range offsets {
		into[MessageQueue{Topic: topic, BrokerName: from.name, QueueID: id}] = offset
	}
}

// Offsets returns a group's committed offsets in a topic. Queues without a commit are
// omitted, so an unknown group has none. If some masters fail, the results of the
// others are returned with an error that names the failed ones.
//
// Errors: ErrNoRoute, ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: examineConsumeStats.
func (a *Admin) Offsets(ctx context.Context, group, topic string) (map[MessageQueue]int64, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	committed := make(map[MessageQueue]int64)
	err := a.withTimeout(ctx, fmt.Sprintf("offsets of group %s in topic %s", group, topic), func(ctx context.Context) error {
		results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (map[int]int64, error) {
			return a.committedAt(ctx, m, group, topic)
		})
		for _, result := range results {
			offsetsByQueue(committed, topic, result.from, result.value)
		}
		return err
	})
	return committed, err
}

// committedAt returns a group's committed offsets in a topic on one broker.
func (a *Admin) committedAt(ctx context.Context, m master, group, topic string) (map[int]int64, error) {
	stats, err := client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
	if err != nil {
		return nil, err
	}
	offsets := make(map[int]int64, len(stats.Queues))
	for _, q := range stats.Queues {
		at, err := a.committedOffset(ctx, m, group, q)
		if err != nil {
			return offsets, err
		}
		if at >= 0 {
			offsets[q.QueueID] = at
		}
	}
	return offsets, nil
}

// committedOffset returns the committed offset of q, or -1. RocketMQ's statistics use 0
// for none, so 0 needs another query.
func (a *Admin) committedOffset(ctx context.Context, m master, group string, q protocol.ConsumeStats) (int64, error) {
	if q.ConsumerOffset != 0 {
		return q.ConsumerOffset, nil
	}
	resp, err := client.Call(ctx, a.client, m.addr, &protocol.QueryConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, CommittedOnly: true})
	if client.ErrorCode(err) == protocol.QueryNotFound {
		return -1, nil
	}
	if err != nil {
		return 0, err
	}
	return resp.Offset, nil
}

// Lag returns a group's progress in every queue that it subscribes to or has committed
// in, sorted, with %RETRY% queues last. An unknown group has none. If some masters
// fail, the results of the others are returned with an error that names the failed
// ones. Java: examineConsumeStats.
//
// Brokers do not know the offsets of a broadcasting group. As in mqadmin, all its
// messages count as lag, and Committed is -1.
func (a *Admin) Lag(ctx context.Context, group string) ([]QueueLag, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	var lags []QueueLag
	err := a.withTimeout(ctx, "lag of group "+group, func(ctx context.Context) error {
		found, err := inShare(ctx, 3, func(ctx context.Context) (groupConnections, error) { return a.connections(ctx, group) })
		all, lagErr := a.lag(ctx, group, found.subscriptions)
		lags = all
		if lagErr != nil { // names the same masters as err
			return lagErr
		}
		return err
	})
	return lags, err
}

// inShare gives a step 1/n of the time that ctx has left, so that one unresponsive server
// leaves time for the next steps at the others.
func inShare[R any](ctx context.Context, n time.Duration, step func(context.Context) (R, error)) (R, error) {
	deadline, _ := ctx.Deadline() // withTimeout has set one
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/n)
	defer cancel()
	return step(ctx)
}

// lag asks every master about a group that has these subscriptions.
func (a *Admin) lag(ctx context.Context, group string, subs []protocol.Subscription) ([]QueueLag, error) {
	topics := []string{message.RetryTopic(group)}
	for _, sub := range subs {
		topics = append(topics, sub.Topic)
	}
	known, err := onAllMasters(ctx, a, func(ctx context.Context, m master) (*protocol.GetConsumeStatsResponse, error) {
		return inShare(ctx, 2, func(ctx context.Context) (*protocol.GetConsumeStatsResponse, error) {
			return client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group})
		})
	})
	if err != nil && len(known) == 0 {
		return nil, err // no master is known
	}
	for _, result := range known { // a master that failed fails again
		if result.value != nil {
			for _, q := range result.value.Queues {
				topics = append(topics, q.Topic)
			}
		}
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	results, err := onAllMasters(ctx, a, func(ctx context.Context, m master) ([]QueueLag, error) { return a.lagAt(ctx, m, group, topics) })
	var lags []QueueLag
	for _, result := range results {
		lags = append(lags, result.value...)
	}
	slices.SortFunc(lags, compareLags)
	return lags, err
}

// lagAt asks one master about topics.
func (a *Admin) lagAt(ctx context.Context, m master, group string, topics []string) ([]QueueLag, error) {
	var lags []QueueLag
	for _, topic := range topics {
		stats, err := client.Call(ctx, a.client, m.addr, &protocol.GetConsumeStatsRequest{Group: group, Topic: topic})
		if errors.Is(err, ErrNoRoute) {
			continue // not on this broker
		}
		if err != nil {
			return lags, err
		}
		if len(stats.Queues) == 0 {
			continue
		}
		bounds, err := client.Call(ctx, a.client, m.addr, &protocol.GetTopicStatsRequest{Topic: topic})
		if errors.Is(err, ErrNoRoute) {
			continue // deleted meanwhile
		}
		if err != nil {
			return lags, err
		}
		for _, q := range stats.Queues {
			if q.QueueID >= len(bounds.Queues) || q.BrokerOffset == 0 && message.IsRetryTopic(topic) {
				continue
			}
			at, err := a.committedOffset(ctx, m, group, q)
			if err != nil {
				return lags, err
			}
			lag := QueueLag{Queue: MessageQueue{Topic: q.Topic, BrokerName: m.name, QueueID: q.QueueID}, Committed: at, Max: q.BrokerOffset, InFlight: q.InFlight, LastConsumed: q.LastTime}
			lag.fill(bounds.Queues[q.QueueID].MinOffset, q.Finished)
			lags = append(lags, lag)
		}
	}
	return lags, nil
}

// SetOffset moves a group to an offset in one queue. The queue's consumer continues
// there immediately and ignores the results of messages in flight. Without members, the
// next one starts there.
//
// In a broadcasting group it moves every connected member, but none that joins later.
// RocketMQ 5 moves the one that pulls next.
//
// RocketMQ 4, and 5 with useServerSideResetOffset=false, can do this only for a group
// without members. Otherwise the error is ErrNotSupported.
//
// Errors: ErrOffsetOutOfRange; ErrNotFound for a group unknown to the broker (create it
// first); ErrNoRoute for a topic unknown to it; ErrInvalidConfig for an unregistered
// broker or a missing queue; ErrIllegalName, ErrUnreachable, ErrTimeout.
// Java: resetOffsetByQueueId.
func (a *Admin) SetOffset(ctx context.Context, group string, q MessageQueue, offset int64) error {
	if err := a.checkGroup(group); err != nil {
		return err
	}
	if err := client.CheckTopic(q.Topic); err != nil {
		return err
	}
	if q.QueueID < 0 {
		return fmt.Errorf("%w: queue id %d of %v is negative", ErrInvalidConfig, q.QueueID, q)
	}
	what := fmt.Sprintf("offset %d of group %s in %v", offset, group, q)
	if offset < 0 { // a broker reads -1 as a reset by time
		return fmt.Errorf("%w: %s is negative", ErrOffsetOutOfRange, what)
	}
	return a.withTimeout(ctx, what, func(ctx context.Context) error {
		masters, err := a.masters(ctx, []string{q.BrokerName})
		if err != nil {
			return err
		}
		m := masters[0]
		if clientSide, err := a.resetsClientSide(ctx, m); err != nil {
			return err
		} else if clientSide {
			return a.setOffsetClientSide(ctx, m, group, q, offset)
		}
		resp, err := callMaster(ctx, a, m, &protocol.ResetOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, Offset: &offset})
		switch code := client.ErrorCode(err); {
		case err == nil && !maps.Equal(resp.Offsets, map[int]int64{q.QueueID: offset}):
			return fmt.Errorf("%s does not reset single queues, and moved the group to %v instead: %w", m.name, resp.Offsets, ErrNotSupported)
		case code == protocol.InvalidParameter:
			return protocol.Tagged(err.Error(), ErrInvalidConfig, err)
		case code == protocol.SystemError && a.outOfRange(ctx, m, q, offset):
			return protocol.Tagged(err.Error(), ErrOffsetOutOfRange, err)
		}
		return err
	})
}

// outOfRange reports whether offset is known to be outside q.
func (a *Admin) outOfRange(ctx context.Context, m master, q MessageQueue, offset int64) bool {
	low, err := client.Call(ctx, a.client, m.addr, &protocol.GetMinOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	if err != nil {
		return false
	}
	high, err := client.Call(ctx, a.client, m.addr, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID})
	return err == nil && (offset < low.Offset || offset > high.Offset)
}

// ResetOffsets is SetOffset for all queues of a topic. It moves the group to the first
// message stored at or after to, or else to the end, and returns the new offsets. The
// zero time means the beginning. If some masters fail, the results of the others are
// returned with an error that names the failed ones. Call it again in that case.
// Errors: see SetOffset. Java: resetOffsetByTimestamp.
func (a *Admin) ResetOffsets(ctx context.Context, group, topic string, to time.Time) (map[MessageQueue]int64, error) {
	if to.Before(time.UnixMilli(0)) {
		to = time.UnixMilli(0) // the zero time would mean the end
	}
	return a.reset(ctx, group, topic, to)
}

// SkipBacklog moves a group to the end of all queues of a topic, at once; see
// ResetOffsets. Java: mqadmin skipAccumulatedMessage.
func (a *Admin) SkipBacklog(ctx context.Context, group, topic string) error {
	_, err := a.reset(ctx, group, topic, time.Time{})
	return err
}

func (a *Admin) reset(ctx context.Context, group, topic string, to time.Time) (map[MessageQueue]int64, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	offsets := make(map[MessageQueue]int64)
	err := a.withTimeout(ctx, fmt.Sprintf("reset of group %s in topic %s", group, topic), func(ctx context.Context) error {
		results, err := changeTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (*protocol.ResetOffsetResponse, error) {
			q := &protocol.ResetOffsetRequest{Group: group, Topic: topic, QueueID: -1, Time: to}
			if clientSide, err := a.resetsClientSide(ctx, m); err != nil {
				return nil, err
			} else if clientSide {
				return a.resetClientSide(ctx, m, q)
			}
			return callMaster(ctx, a, m, q)
		})
		for _, result := range results {
			if result.value != nil {
				offsetsByQueue(offsets, topic, result.from, result.value.Offsets)
			}
		}
		return err
	})
	return offsets, err
}

// CloneOffsets copies the committed offsets of group from to group to on every broker,
// for one topic or for all (""). Connected members of to move immediately. Pending
// retries are not copied, and queues in which from has no commit are unchanged.
//
// Errors: ErrNotFound if from is unknown; ErrNoRoute for an unknown topic;
// ErrIllegalName, ErrUnreachable, ErrTimeout. A partial copy is not rolled back: call
// CloneOffsets again. Java: cloneGroupOffset.
func (a *Admin) CloneOffsets(ctx context.Context, from, to, topic string) error {
	if err := cmp.Or(a.checkGroup(from), a.checkGroup(to)); err != nil {
		return err
	}
	// Only some brokers may know the group, so ErrNotFound is a result here.
	clone := func(ctx context.Context, m master) (notFound, err error) {
		err = a.cloneAt(ctx, m, from, to, topic)
		if errors.Is(err, ErrNotFound) {
			return err, nil
		}
		return nil, err
	}
	return a.withTimeout(ctx, fmt.Sprintf("offsets of group %s for group %s", from, to), func(ctx context.Context) (err error) {
		var results []masterResult[error]
		if topic == "" {
			var masters []master
			if masters, err = a.mastersToChange(ctx, nil); err == nil {
				results, err = onMasters(ctx, masters, clone)
			}
		} else {
			results, err = changeTopicMasters(ctx, a, topic, clone)
		}
		if err != nil {
			return err
		}
		for _, result := range results {
			if err = result.value; err == nil {
				break
			}
		}
		return err
	})
}

// cloneAt copies offsets on one broker. It names each topic, because RocketMQ copies
// nothing for the topic "".
func (a *Admin) cloneAt(ctx context.Context, m master, from, to, topic string) error {
	var topics []string
	if topic == "" {
		all, err := callMaster(ctx, a, m, &protocol.GetAllConsumerOffsetRequest{})
		if err != nil {
			return err
		}
		for _, o := range all.Offsets { // sorted by topic
			if o.Group == from && o.Topic != message.RetryTopic(from) {
				topics = append(topics, o.Topic)
			}
		}
	}
	if len(topics) == 0 {
		topics = []string{topic} // without offsets, the broker still checks both groups
	}
	for _, name := range slices.Compact(topics) {
		_, err := callMaster(ctx, a, m, &protocol.CloneGroupOffsetRequest{From: from, To: to, Topic: name})
		if deleted := topic == "" && errors.Is(err, ErrNoRoute); err != nil && !deleted {
			return err
		}
	}
	return nil
}

// resetsClientSide reports whether a broker only relays a reset to the group's members,
// as RocketMQ 4 does. Such a broker ignores the queue and the offset, and would move all
// queues to their end. Java: Broker2Client.resetOffset.
func (a *Admin) resetsClientSide(ctx context.Context, m master) (bool, error) {
	resp, err := callMaster(ctx, a, m, &protocol.GetBrokerConfigRequest{})
	switch {
	case errors.Is(err, ErrNotSupported): // an earlier PocketMQ, or a transport without Handle
		return false, nil
	case err != nil:
		return false, err
	}
	return resp.Settings[protocol.SettingServerSideReset] != "true", nil
}

// setOffsetClientSide commits the offset for a group without members. A member would
// overwrite it.
func (a *Admin) setOffsetClientSide(ctx context.Context, m master, group string, q MessageQueue, offset int64) error {
	data, err := a.queuesAt(ctx, m, q.Topic)
	switch {
	case err != nil:
		return err
	case q.QueueID >= data.ReadQueues:
		return fmt.Errorf("%w: there is no queue %v, the topic has %d on that broker", ErrInvalidConfig, q, data.ReadQueues)
	case a.outOfRange(ctx, m, q, offset):
		return ErrOffsetOutOfRange
	}
	_, err = client.Call(ctx, a.client, m.addr, &protocol.GetConsumerConnectionRequest{Group: group})
	switch {
	case err == nil:
		return fmt.Errorf("%w: %s can't move one queue of a running group without %s=true (RocketMQ 5); stop the consumers, or use ResetOffsets",
			ErrNotSupported, m.name, protocol.SettingServerSideReset)
	case client.ErrorCode(err) != protocol.ConsumerNotOnline:
		return err
	}
	_, err = client.Call(ctx, a.client, m.addr, &protocol.UpdateConsumerOffsetRequest{Group: group, Topic: q.Topic, QueueID: q.QueueID, Offset: offset})
	return err
}

// resetClientSide commits the new offsets, then has the broker tell any members. The
// commits go first, because the broker refuses a group that lacks one in any queue.
func (a *Admin) resetClientSide(ctx context.Context, m master, q *protocol.ResetOffsetRequest) (*protocol.ResetOffsetResponse, error) {
	data, err := a.queuesAt(ctx, m, q.Topic)
	if err != nil {
		return nil, err
	}
	offsets := make(map[int]int64)
	for id := range max(data.ReadQueues, data.WriteQueues) {
		if offsets[id], err = a.resetTarget(ctx, m, q, id); err != nil {
			return nil, err
		}
		if _, err := client.Call(ctx, a.client, m.addr, &protocol.UpdateConsumerOffsetRequest{Group: q.Group, Topic: q.Topic, QueueID: id, Offset: offsets[id]}); err != nil {
			return nil, err
		}
	}
	switch relayed, err := client.Call(ctx, a.client, m.addr, q); { // the broker searches again, less exactly
	case err == nil:
		maps.Copy(offsets, relayed.Offsets)
	case client.ErrorCode(err) != protocol.ConsumerNotOnline:
		return nil, err
	}
	return &protocol.ResetOffsetResponse{Offsets: offsets}, nil
}

// resetTarget returns the offset that a reset by time selects in one queue.
func (a *Admin) resetTarget(ctx context.Context, m master, q *protocol.ResetOffsetRequest, id int) (int64, error) {
	if q.Time.IsZero() {
		end, err := client.Call(ctx, a.client, m.addr, &protocol.GetMaxOffsetRequest{Topic: q.Topic, QueueID: id})
		if err != nil {
			return 0, err
		}
		return end.Offset, nil
	}
	found, err := client.Call(ctx, a.client, m.addr, &protocol.SearchOffsetRequest{Topic: q.Topic, QueueID: id, Time: q.Time})
	if err != nil {
		return 0, err
	}
	return found.Offset, nil
}

// queuesAt returns a topic's queues on one broker group.
func (a *Admin) queuesAt(ctx context.Context, m master, topic string) (protocol.QueueData, error) {
	route, err := a.route(ctx, topic)
	if err != nil {
		return protocol.QueueData{}, err
	}
	for _, data := range route.Queues {
		if data.BrokerName == m.name {
			return data, nil
		}
	}
	return protocol.QueueData{}, fmt.Errorf("topic %q is not on %s: %w", topic, m.name, ErrNoRoute)
}
