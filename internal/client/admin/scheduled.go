package admin

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Scheduled is a message that is not due yet.
type Scheduled struct {
	protocol.ScheduledRecord
	Message  *message.Ext
	PoppedBy string // the group that retries it in its own queue, if any
	broker   string
}

// Scheduled returns the limit earliest scheduled messages of a topic, or with "" of all, and their total.
func (a *Admin) Scheduled(ctx context.Context, topic string, limit int) (list []Scheduled, total int, err error) {
	earliest := func(list []Scheduled) []Scheduled {
		slices.SortStableFunc(list, func(a, b Scheduled) int { return a.Due.Compare(b.Due) })
		return slices.Delete(list, min(len(list), limit), len(list))
	}
	var count atomic.Int64
	results, err := onEveryGroup(ctx, a, topic, func(ctx context.Context, m master) (own []Scheduled, err error) {
		err = a.eachScheduled(ctx, m, topic, func(s Scheduled) {
			count.Add(1)
			if own = append(own, s); len(own)/2 > limit {
				own = earliest(own)
			}
		})
		return own, err
	})
	for _, result := range results {
		list = earliest(append(list, result.value...))
	}
	for i, s := range list {
		var bad error
		if list[i].Message, bad = a.codec.DecodeExt(s.Record, s.broker, s.Topic); bad != nil {
			return list[:i], int(count.Load()), errors.Join(err, bad)
		}
	}
	return list, int(count.Load()), err
}

// eachScheduled calls f for one master's scheduled messages of a topic, or with "" of all.
func (a *Admin) eachScheduled(ctx context.Context, m master, topic string, f func(Scheduled)) error {
	for after := int64(0); ; {
		page, err := callMaster(ctx, a, m, &protocol.ListScheduledRequest{Topic: topic, After: after})
		if err != nil {
			return err
		}
		for _, r := range page.Messages {
			f(Scheduled{ScheduledRecord: r, broker: m.name})
		}
		if after = page.Next; after == 0 {
			return a.eachPoppedRetry(ctx, m, topic, f)
		}
	}
}

// eachPoppedRetry is eachScheduled for the retries of POP. They count for their own topic, and for their group's retry topic.
func (a *Admin) eachPoppedRetry(ctx context.Context, m master, topic string, f func(Scheduled)) error {
	err := a.eachJob(ctx, m, protocol.ListJobsRequest{State: protocol.JobRetrying, Max: math.MaxInt}, func(r protocol.JobRecord) {
		v, err := message.ParseView(r.Record)
		sentToTopic := err == nil && string(v.Topic()) == topic
		if topic == "" || sentToTopic || topic == message.RetryTopic(r.Group) {
			f(Scheduled{ScheduledRecord: protocol.ScheduledRecord{Topic: r.Topic, Due: r.Due, Record: r.Record}, PoppedBy: r.Group, broker: m.name})
		}
	})
	if errors.Is(err, protocol.ErrNotSupported) { // by an earlier release
		return nil
	}
	return err
}
