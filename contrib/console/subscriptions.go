package console

import (
	"context"
	"net/http"
)

type subscriptionList struct {
	Subscriptions []subscription `json:"subscriptions"`
	partial
}

type subscription struct {
	Group    string   `json:"group"`
	Topic    string   `json:"topic"`
	Backlog  int64    `json:"backlog"`
	Declared bool     `json:"declared"`
	Expired  bool     `json:"expired"`
	Unused   duration `json:"unused"`
}

// subscriptions lists those of the path's group, or of all groups if it has none.
func (c *Console) subscriptions(ctx context.Context, r *http.Request) (subscriptionList, error) {
	found, err := c.cluster.Admin().Subscriptions(ctx, r.PathValue("group"))
	list := subscriptionList{[]subscription{}, c.missing()}
	for _, s := range found {
		list.Subscriptions = append(list.Subscriptions, subscription{s.Group, s.Topic, s.Backlog, s.Declared, s.Expired, duration(s.Unused)})
	}
	err = list.accept(len(found), err)
	return list, err
}

func (c *Console) createSubscription(ctx context.Context, r *http.Request, _ none) (partial, error) {
	return c.missing(), c.cluster.Admin().CreateSubscription(ctx, r.PathValue("group"), r.PathValue("topic"))
}

func (c *Console) deleteSubscription(ctx context.Context, r *http.Request, _ none) (partial, error) {
	return c.missing(), c.cluster.Admin().DeleteSubscription(ctx, r.PathValue("group"), r.PathValue("topic"))
}
