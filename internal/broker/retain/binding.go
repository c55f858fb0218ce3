package retain

import (
	"iter"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// A group's losses are counted in the parent's own queues until its binding, and then in the lite topics.
// Another group can keep a message in the parent after its lite topic has lost it.

// ReportBinding reports the messages that only the lite topics have lost, because a group that is about to be
// bound will never get them.
func (p *Policy) ReportBinding(group, parent string) {
	subscription := p.Records(group).Of(parent)
	subscribes := subscription.State != "" && subscription.State != protocol.SubscriptionDeleted
	keptAll := p.Meta.Durable() && !p.Meta.Mark.Partial() && p.Meta.MaxAge(parent) == 0 // the lite topics lost only what it had finished
	mode := p.Mode(group, parent)
	readsNeither := mode == progress.ModeUnstarted || mode == progress.ModeFormerLite
	if !subscribes || keptAll || !readsNeither {
		return
	}
	retention := max(p.Meta.Retentions()[parent], 0)
	cutoff := time.Now().Add(-retention).UnixMilli()
	firstPosition := p.Storage.Store().Positions().Min
	var lost int64
	for id := range p.Storage.Store().QueueCount(parent) {
		for v := range p.Storage.Messages(parent, id, 0) {
			outlivedItsFile := v.Position() < firstPosition
			outlivedRetention := retention > 0 && v.StoreTime() <= cutoff
			if !outlivedItsFile && !outlivedRetention { // nor have the later ones
				break
			}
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

// FinishedInParent yields the lite topics whose next messages a group has finished in the parent's own queues,
// each with the offset of its first unfinished one.
func (p *Policy) FinishedInParent(group, parent string) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		inParent := p.progressInParent(group, parent)
		for queue := range p.Meta.LiteQueues(parent) {
			own := reader{group: group}.at(p.Queue(progress.Scope{Group: group}, queue, 0))
			if next := inParent.narrow(own).next; next > own.next && !yield(queue, next) {
				return
			}
		}
	}
}

func liteQueueOf(v message.View) string {
	name, _ := message.PropertyBytes(v.Properties(), lite.Property)
	return lite.Queue(string(v.Topic()), string(name))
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
