package pocketmq

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// LiteGroup is how the gRPC consumers of a group read lite topics. RocketMQ's attributes are in parentheses.
type LiteGroup struct {
	Parent    string // the topic that the group is bound to; "" = none (lite.bind.topic)
	Exclusive bool   // a subscriber takes a name from the previous one, instead of sharing it (lite.sub.model)
	Wildcard  bool   // every client receives all names (lite.sub.wildcard)
	// These rewind a name to its first message (lite.sub.reset.offset.exclusive and .unsubscribe).
	ResetOnTakeover, ResetOnUnsubscribe bool
	Quota                               int // names per client [2,000]; -1 = no limit (lite.sub.client.quota)
}

func (g LiteGroup) stored(p *configErrors) lite.Group {
	if g != (LiteGroup{}) {
		p.check("Lite.Parent", message.CheckTopic(g.Parent))
	}
	checkBetween(p, "Lite.Quota", &g.Quota, -1, math.MaxInt32)
	g.Quota = cmp.Or(g.Quota, lite.DefaultQuota)
	return lite.Group(g)
}

func liteGroupOf(attributes map[string]string) LiteGroup {
	if g := lite.GroupOf(attributes); g.Parent != "" {
		return LiteGroup(g)
	}
	return LiteGroup{}
}

// liteMinutes validates a TopicConfig.LiteExpiration that is set.
func liteMinutes(p *configErrors, d time.Duration) int {
	if d == -1 {
		return -1
	}
	if d < topics.MinLiteExpiration*time.Minute || d > topics.MaxLiteExpiration*time.Minute || d%time.Minute != 0 {
		p.add("the expiration of lite topics is %v, must be whole minutes from 15 minutes to 30 days", d)
	}
	return int(d / time.Minute)
}

// LiteLag is a consumer group's backlog in a lite topic at one broker group.
type LiteLag struct {
	Name, Broker string
	Lag          int64
	Oldest       time.Time // the store time of the first unfinished message
}

// LiteLag returns up to limit lite topics in which a group lags, the largest backlog first. limit
// is 1 to 10,000. Lag has their sum at each broker group, as queue -1 of the parent.
//
// Errors: ErrIllegalName, ErrInvalidConfig, ErrNotFound if the group is not bound to a parent. If some
// masters fail, the others' results are returned with an error. Java: getLiteGroupInfo.
func (a *Admin) LiteLag(ctx context.Context, group string, limit int) (list []LiteLag, _ error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	if limit < 1 || limit > lite.MaxListed {
		return nil, fmt.Errorf("%w: the limit is %d, must be 1 to %d lite topics", ErrInvalidConfig, limit, lite.MaxListed)
	}
	found, err := resultWithin(ctx, a, "lite topics of group "+group, func(ctx context.Context) ([]admin.LiteLag, error) {
		return a.impl.LiteLag(ctx, group, limit)
	})
	for _, l := range found {
		list = append(list, LiteLag(l))
	}
	return list, err
}
