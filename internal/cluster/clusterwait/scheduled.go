package clusterwait

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Message is a message that waits for a delay level or a timer.
type Message struct {
	Broker string
	Due    time.Time
	Queue  message.Queue // that it would enter now
	Record message.View  // with the topic and queue that it was sent to
}

// Scheduled yields the pending messages by due time. It reads each record on demand.
func Scheduled(ctx context.Context, masters []*broker.Broker) iter.Seq2[Message, error] {
	return func(yield func(Message, error) bool) {
		type pending struct {
			broker.Scheduled
			at *broker.Broker
		}
		var all []pending
		for _, b := range masters {
			list, err := b.Scheduled(ctx)
			if err != nil {
				yield(Message{}, err)
				return
			}
			for _, s := range list {
				all = append(all, pending{s, b})
			}
		}
		slices.SortFunc(all, func(a, b pending) int {
			return cmp.Or(a.Due.Compare(b.Due), cmp.Compare(a.at.Name(), b.at.Name()), cmp.Compare(a.Position(), b.Position()))
		})
		for _, p := range all {
			record, err := p.at.ScheduledRecord(p.Scheduled)
			if err == nil && record == nil || errors.Is(err, store.ErrNoRecord) { // delivered and deleted meanwhile
				continue
			}
			if err != nil {
				yield(Message{}, err)
				return
			}
			if !yield(Message{p.at.Name(), p.Due, p.at.DeliveryQueue(record), record}, nil) {
				return
			}
		}
	}
}
