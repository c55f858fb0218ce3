package admin

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// LiteLag is a backlog in a lite topic. pocketmq.LiteLag documents the fields.
type LiteLag struct {
	Name, Broker string
	Lag          int64
	Oldest       time.Time
}

// LiteLag returns a consumer group's largest backlogs.
func (a *Admin) LiteLag(ctx context.Context, group string, limit int) (list []LiteLag, _ error) {
	groups, err := a.everyGroup(ctx)
	if err != nil {
		return nil, err
	}
	results, err := onReplicas(ctx, groups, func(r *replicas) (*protocol.GetLiteGroupInfoResponse, error) {
		if r.masterErr != nil { // only a master knows the subscribers
			return nil, r.masterErr
		}
		resp, err := callReplicas(ctx, a, r, &protocol.GetLiteGroupInfoRequest{Group: group, Limit: limit})
		if code := client.ErrorCode(err); code == protocol.InvalidParameter || code == protocol.SubscriptionGroupNotExist {
			return nil, nil // not bound there
		}
		return resp, err
	})
	bound := false
	for _, r := range results {
		if r.value != nil {
			bound = true
			for _, l := range r.value.Largest {
				list = append(list, LiteLag{l.Name, r.from.name, l.Lag, l.Oldest})
			}
		}
	}
	if !bound && err == nil {
		return nil, protocol.Tagged("the group is not bound to a parent topic, so it has no lite topics", protocol.ErrNotFound)
	}
	slices.SortFunc(list, func(a, b LiteLag) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Broker, b.Broker))
	})
	return list[:min(len(list), limit)], err
}

// GroupAttributes returns the attributes of a consumer group, or none if it does not exist.
func (a *Admin) GroupAttributes(ctx context.Context, group string) (map[string]string, error) {
	c, err := a.groupConfig(ctx, group)
	return cmp.Or(c, new(protocol.GroupConfig)).Attributes, err
}

// inLiteTopic returns m at its place in its lite topic, or nil if it has none or that has expired.
func (a *Admin) inLiteTopic(ctx context.Context, at master, m *message.Ext) (*message.Ext, error) {
	queues := strings.Split(m.Property(message.PropInnerMultiDispatch), ",")
	i := slices.IndexFunc(queues, lite.IsQueue)
	offsets := strings.Split(m.Property(message.PropInnerMultiQueueOffset), ",")
	if i < 0 || i >= len(offsets) {
		return nil, nil
	}
	own := *m
	own.Queue.Topic, own.Queue.QueueID = queues[i], 0
	own.QueueOffset, _ = strconv.ParseInt(offsets[i], 10, 64) // the broker wrote it
	// The lite topic may have expired and begun again.
	next, err := callMaster(ctx, a, at, &protocol.SearchOffsetRequest{Topic: own.Queue.Topic, Time: m.StoreTime.Add(time.Millisecond)})
	if err != nil || next.Offset <= own.QueueOffset {
		return nil, err
	}
	return &own, nil
}
