package retain

import (
	"iter"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// A group's losses are counted in the parent's own queues until its binding, and then in the lite topics.
// Another group can keep a message in the parent after its lite topic has lost it.

// ReportBinding precedes the binding of a group. It reports the messages that only the lite topics have lost.
func (p *Policy) ReportBinding(group, parent string) {
	subscription := p.Records(group).Of(parent)
	subscribes := subscription.State != "" && subscription.State != protocol.SubscriptionDeleted
	if !subscribes || p.IsBound(group, parent) || p.Meta.HasOffsets(group, parent) {
		return
	}
	retention := max(p.Meta.Retentions()[parent], 0)
	var lost int64
	for id := range p.Storage.Store().QueueCount(parent) {
		for v := range p.outlastingRetention(store.QueueID{Topic: parent, ID: id}, retention) {
			wasSubscribed := v.StoreTime()+retention.Milliseconds() >= subscription.Since
			if wasSubscribed && p.hasLeftLiteTopic(v) {
				lost++
			}
		}
	}
	if lost > 0 {
		p.Missed(group, parent, lost)
	}
}

// outlastingRetention yields the first messages of a queue, while they have outlived their log file or a positive retention.
func (p *Policy) outlastingRetention(q store.QueueID, retention time.Duration) iter.Seq[message.View] {
	return func(yield func(message.View) bool) {
		st := p.Storage.Store()
		firstPosition := st.Positions().Min
		cutoff := time.Now().Add(-retention).UnixMilli()
		r := store.GetRequest{Topic: q.Topic, QueueID: q.ID, Offset: st.MinOffset(q.Topic, q.ID), MaxMessages: 1024, MaxBytes: 1 << 20}
		for end := st.MaxOffset(q.Topic, q.ID); r.Offset < end; {
			got, _ := st.Get(r) // an unreadable record is skipped
			for _, record := range got.Records {
				v := message.View(record)
				outlasts := v.Position() < firstPosition || retention > 0 && v.StoreTime() <= cutoff
				if !outlasts || !yield(v) {
					return
				}
			}
			r.Offset = max(got.Next, r.Offset+1)
		}
	}
}

// hasLeftLiteTopic reports whether a parent's message has a lite topic that no longer holds it.
func (p *Policy) hasLeftLiteTopic(v message.View) bool {
	st := p.Storage.Store()
	for queue, offset := range placesOf(v) {
		if !lite.IsQueue(queue.Topic) {
			continue
		}
		units, _ := st.Units(queue.Topic, 0, offset, 1)
		if len(units) == 0 || units[0].Offset != offset {
			return true
		}
		stored, err := st.StoreTime(queue.Topic, 0, offset)
		return err != nil || stored.UnixMilli() != v.StoreTime() // the name may have begun again
	}
	return false
}
