package retain

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// A full broker resumes one discarded transaction at a time. These are the conditions; see docs/internals/space.md.

// BacklogAhead returns a topic whose unconsumed messages may be earlier ones like rec, or "". That is
// its own topic, or any light queue if it names some. rec is a copy of the message at a position.
func (p *Policy) BacklogAhead(rec *message.Record, position int64) string {
	names, _ := message.Property(rec.Properties, message.PropInnerMultiDispatch)
	if names == "" && p.isRetry(position) { // it adds nothing, and frees space that the backlog's outcomes may need
		return ""
	}
	hasLightQueues := names != "" && !lite.IsQueue(names)
	for _, b := range p.Kept() {
		awaitsItsAge := b.Group == "" && p.Meta.MaxAge(b.Topic) > 0
		isAlike := b.Topic == rec.Topic || hasLightQueues && message.IsLightQueue(b.Topic)
		if isAlike && !awaitsItsAge {
			return b.Topic
		}
	}
	return ""
}

func (p *Policy) isRetry(position int64) bool {
	v, err := p.Storage.Store().Record(position)
	return err == nil && message.IsRetryTopic(string(message.View(v).Topic()))
}

// GroupBehind returns a group that has pulled the message at a position but has not committed an
// earlier one, or "". Finishing the message would free no space then.
func (p *Policy) GroupBehind(position int64) string {
	v, err := p.Storage.Store().Record(position)
	if err != nil { // it takes no space any more
		return ""
	}
	r := &p.replacements
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.listedAt) >= readersAge {
		p.listReadersLocked()
	}
	for queue, offset := range placesOf(v) {
		for _, one := range p.readersOfQueueLocked(queue) {
			first := max(one.next, p.Storage.Store().MinOffset(queue.Topic, queue.ID))
			hasPulled := p.Pulled(one.group, queue.Topic, queue.ID) > offset
			if hasPulled && first < offset && one.spares(first) {
				return one.group
			}
		}
	}
	return ""
}
