package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/protocol"
)

// SetSubscription gives a subscription a state on every master.
func (a *Admin) SetSubscription(ctx context.Context, group, topic string, state protocol.SubscriptionState) error {
	if state == protocol.SubscriptionDeleted {
		if err := a.requireSubscription(ctx, group, topic); err != nil {
			return err
		}
	}
	return updateAll(ctx, a, &protocol.UpdateSubscriptionRequest{Group: group, Topic: topic, State: state})
}

// Subscriptions merges the masters' subscriptions of a group, or with "" of all groups. They are
// sorted by group and topic. After an error the backlogs lack some broker groups.
func (a *Admin) Subscriptions(ctx context.Context, group string) (list []protocol.SubscriptionBacklog, _ error) {
	results, err := onEveryGroup(ctx, a, "", func(ctx context.Context, m master) (*protocol.ListSubscriptionsResponse, error) {
		return callMaster(ctx, a, m, &protocol.ListSubscriptionsRequest{Group: group})
	})
	var all []protocol.SubscriptionBacklog
	for _, result := range results {
		if result.value != nil {
			all = append(all, result.value.Subscriptions...)
		}
	}
	compare := func(a, b protocol.SubscriptionBacklog) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Record.Topic, b.Record.Topic))
	}
	slices.SortFunc(all, compare)
	for _, s := range all {
		if last := len(list) - 1; last >= 0 && compare(list[last], s) == 0 {
			list[last].Record, list[last].Backlog = groups.MergeRecord(list[last].Record, s.Record), list[last].Backlog+s.Backlog
		} else {
			list = append(list, s)
		}
	}
	return list, err
}
