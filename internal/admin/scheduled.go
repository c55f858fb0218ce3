package admin

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Scheduled is a message that is not due yet.
type Scheduled struct {
	protocol.ScheduledRecord
	Message *message.Ext
	broker  string
}

// Scheduled returns the limit earliest scheduled messages of a topic, or with "" of all, and their total.
func (a *Admin) Scheduled(ctx context.Context, topic string, limit int) (list []Scheduled, total int, err error) {
	earliest := func(list []Scheduled) []Scheduled {
		slices.SortStableFunc(list, func(a, b Scheduled) int { return a.Due.Compare(b.Due) })
		return slices.Delete(list, min(len(list), limit), len(list))
	}
	var count atomic.Int64
	results, err := onEveryGroup(ctx, a, topic, func(ctx context.Context, m master) (own []Scheduled, err error) {
		err = a.eachScheduled(ctx, m, topic, func(r protocol.ScheduledRecord) {
			count.Add(1)
			if own = append(own, Scheduled{ScheduledRecord: r, broker: m.name}); len(own)/2 > limit {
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
func (a *Admin) eachScheduled(ctx context.Context, m master, topic string, f func(protocol.ScheduledRecord)) error {
	for after := int64(0); ; {
		page, err := callMaster(ctx, a, m, &protocol.ListScheduledRequest{Topic: topic, After: after})
		if err != nil {
			return err
		}
		for _, r := range page.Messages {
			f(r)
		}
		if after = page.Next; after == 0 {
			return nil
		}
	}
}
