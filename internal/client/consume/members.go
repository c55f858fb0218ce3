package consume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/rebalance"
)

// membership is one broker's list of the consumer group's members.
type membership struct {
	rank  int      // this member's index in ids; -1 if the broker does not list it
	count int      // of members
	ids   []string // sorted, each once; may be nil with a rankedStrategy
}

// memberList queries the topic's brokers for the consumer group's members, starting with lister
// and then by name. A broker that does not list this member has restarted or missed a heartbeat,
// so it gets one and the next broker is tried. If none lists it, all are queried once more.
// Differs: Java queries one random broker and accepts its list.
func (al *allocator) memberList(ctx context.Context, rd *round, route *client.Route) (membership, error) {
	var brokers []string
	for _, b := range route.TopicRoute.Brokers {
		if b.BrokerName == al.lister {
			brokers = append([]string{b.BrokerName}, brokers...)
		} else {
			brokers = append(brokers, b.BrokerName)
		}
	}
	if len(brokers) == 0 {
		return membership{}, fmt.Errorf("no broker in the route: %w", protocol.ErrNoRoute)
	}
	for range 2 {
		var missing []string
		for _, broker := range brokers {
			if rd.down[broker] != nil {
				continue
			}
			members, err := al.queryMembers(ctx, rd, broker)
			if err != nil {
				rd.down[broker] = err
				continue
			}
			if members.rank >= 0 {
				al.lister = broker
				al.reregister(ctx, rd, missing)
				return members, nil
			}
			missing = append(missing, broker)
		}
		al.reregister(ctx, rd, missing)
	}
	errs := make([]error, 0, len(brokers))
	for _, broker := range brokers {
		if err := rd.down[broker]; err != nil {
			errs = append(errs, err)
		} else {
			errs = append(errs, fmt.Errorf("%s does not list %q as a member", broker, al.cfg.ClientID))
		}
	}
	return membership{}, fmt.Errorf("members of group %q: %w", al.cfg.Group, joinErrors(errs...))
}

// queryMembers returns the members that a broker lists. An error response, which RocketMQ sends
// for an unknown group, counts as an empty list. Every member queries at every change, so it
// requests only its rank if that is all the strategy needs.
func (al *allocator) queryMembers(ctx context.Context, rd *round, broker string) (membership, error) {
	if members, ok := rd.members[broker]; ok {
		return members, nil
	}
	members := membership{rank: -1}
	err := al.brokers.call(ctx, rd.detours, broker, membersTimeout, func(ctx context.Context, conn protocol.Conn) error {
		q := &protocol.GetConsumerListRequest{Group: al.cfg.Group}
		if al.ranked() != nil {
			q.RankOf = al.cfg.ClientID
		}
		resp, err := protocol.Call(ctx, conn, q)
		if err == nil && q.RankOf != "" && len(resp.ClientIDs) == 0 {
			if resp.Rank >= 0 && resp.Rank < resp.Members {
				members = membership{rank: resp.Rank, count: resp.Members}
				return nil
			}
			q.RankOf = "" // a custom transport may pass on the list only
			resp, err = protocol.Call(ctx, conn, q)
		}
		if err != nil {
			return err
		}
		ids := slices.Clone(resp.ClientIDs)
		rebalance.SortMembers(ids)
		ids = slices.Compact(ids)
		members = membership{rank: slices.Index(ids, al.cfg.ClientID), count: len(ids), ids: ids}
		return nil
	})
	if err != nil && !client.IsServerError(err) || groupRefused(err) {
		return membership{}, err
	}
	rd.members[broker] = members
	return members, nil
}

// reregister sends a heartbeat to brokers that do not list this member, and discards their lists.
func (al *allocator) reregister(ctx context.Context, rd *round, brokers []string) {
	for _, broker := range brokers {
		delete(rd.members, broker)
		if err := al.brokers.heartbeat(ctx, broker); err != nil {
			rd.down[broker] = err
		}
	}
}

// groupRefused reports whether a broker lacks the consumer group and will not create it. The code alone does
// not show that: it is also the response to a commit that precedes the group's first heartbeat.
func groupRefused(err error) bool {
	return client.ErrorCode(err) == protocol.SubscriptionGroupNotExist && strings.Contains(protocol.AsError(err).Remark, remark.NoAutoGroup)
}
