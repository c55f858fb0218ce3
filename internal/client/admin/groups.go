package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// CreateGroup creates a consumer group, or replaces its settings, on every master.
func (a *Admin) CreateGroup(ctx context.Context, c protocol.GroupConfig) error {
	if err := a.requireNewGroup(ctx, c.Name); err != nil {
		return err
	}
	return evenIfOld(updateAll(ctx, a, &protocol.UpdateGroupRequest{Config: c}))
}

// DeleteGroup deletes a consumer group with its offsets and its retry topic.
func (a *Admin) DeleteGroup(ctx context.Context, group string, withOffsets bool) error {
	if err := a.requireNoMembers(ctx, group); err != nil {
		return err
	}
	if err := updateAll(ctx, a, &protocol.DeleteGroupRequest{Group: group, CleanOffsets: withOffsets}); err != nil {
		return err
	}
	return a.deleteTopic(ctx, message.RetryTopic(group))
}

// SetRequestMode sets how a consumer group reads a topic, on the topic's masters.
func (a *Admin) SetRequestMode(ctx context.Context, mode protocol.GroupRequestMode) error {
	q := &protocol.SetRequestModeRequest{GroupRequestMode: mode}
	masters, deferRest, err := a.reachTopic(ctx, mode.Topic)
	if err == nil {
		_, err = onMasters(ctx, masters, func(ctx context.Context, m master) (*protocol.SetRequestModeResponse, error) {
			return callMaster(ctx, a, m, q)
		})
	}
	if err != nil {
		return err
	}
	return deferRest(q, false)
}

// Group is the masters' merged view of a consumer group.
type Group struct {
	Model         protocol.MessageModel
	Members       []Member                // sorted by client ID
	Queues        []QueueProgress         // unordered; only Describe sets it
	LagErr        error                   // why Queues is incomplete
	subscriptions []protocol.Subscription // sorted by topic
}

// Member is a connected member of a consumer group.
type Member struct {
	protocol.Connection
	Info *protocol.GetConsumerRunningInfoResponse // nil unless the member was queried and responded
	via  string                                   // address of a broker that knows it
}

// Connections queries every master for the members of a group.
func (a *Admin) Connections(ctx context.Context, group string) (Group, error) {
	results, err := onAllMasters(ctx, a, func(ctx context.Context, m master) (*protocol.GetConsumerConnectionResponse, error) {
		resp, err := callMaster(ctx, a, m, &protocol.GetConsumerConnectionRequest{Group: group})
		if client.ErrorCode(err) == protocol.ConsumerNotOnline {
			return nil, nil
		}
		return resp, err
	})
	var found Group
	for _, result := range results {
		if result.value == nil {
			continue
		}
		found.Model = result.value.Model
		for _, m := range result.value.Members {
			if !slices.ContainsFunc(found.Members, func(o Member) bool { return o.ClientID == m.ClientID }) {
				found.Members = append(found.Members, Member{Connection: m, via: *result.from.addr})
			}
		}
		for _, sub := range result.value.Subscriptions {
			if !slices.ContainsFunc(found.subscriptions, func(o protocol.Subscription) bool { return o.Topic == sub.Topic }) {
				found.subscriptions = append(found.subscriptions, sub)
			}
		}
	}
	slices.SortFunc(found.Members, func(a, b Member) int { return cmp.Compare(a.ClientID, b.ClientID) })
	slices.SortFunc(found.subscriptions, func(a, b protocol.Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	return found, err
}

// connectionsInShare is Connections with 1/n of the remaining time.
func (a *Admin) connectionsInShare(ctx context.Context, group string, n int) (Group, error) {
	_, _ = a.groupsToQuery(ctx) // an election may outlast the share; Connections reports errors
	return inShare(ctx, n, func(ctx context.Context) (Group, error) { return a.Connections(ctx, group) })
}

// Describe is Connections with each member's Info and the group's progress.
func (a *Admin) Describe(ctx context.Context, group string) (Group, error) {
	g, err := a.connectionsInShare(ctx, group, 4)
	share, cancel := withShare(ctx, 2)
	defer cancel()
	infoErr := a.queryMembers(share, group, g.Members)
	if g.Queues, g.LagErr = a.lag(ctx, group, g); errors.Is(g.LagErr, protocol.ErrNotFound) {
		return g, errors.Join(err, infoErr) // nothing has failed
	}
	return g, errors.Join(err, infoErr, g.LagErr)
}

// queryMembers sets the Info of all members concurrently.
func (a *Admin) queryMembers(ctx context.Context, group string, members []Member) error {
	each := make([]*Member, len(members))
	for i := range members {
		each[i] = &members[i]
	}
	return node.Each(each, func(m *Member) error {
		info, err := client.Call(ctx, a.client, m.via, &protocol.GetConsumerRunningInfoRequest{Group: group, ClientID: m.ClientID})
		if err != nil {
			cause := strings.ReplaceAll(err.Error(), "\n", `\n`) // the member has written it
			return protocol.Tagged(fmt.Sprintf("member %q: %s", m.ClientID, cause), err)
		}
		m.Info = info
		return nil
	})
}

// Locks queries the members of a consumer group for their queue locks.
func (a *Admin) Locks(ctx context.Context, group string) (map[message.Queue]string, error) {
	g, err := a.connectionsInShare(ctx, group, 2)
	err = errors.Join(err, a.queryMembers(ctx, group, g.Members))
	return g.Locks(), err
}

// Locks returns the client ID of each lock that a member reports; nil for none.
func (g Group) Locks() (locks map[message.Queue]string) {
	for _, m := range g.Members {
		if m.Info == nil {
			continue
		}
		for _, q := range m.Info.Queues {
			if q.Locked && !q.Dropped {
				if locks == nil {
					locks = make(map[message.Queue]string)
				}
				locks[message.Queue{Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID}] = m.ClientID
			}
		}
	}
	return locks
}
