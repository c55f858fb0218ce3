package retain

import (
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
)

// A full broker resumes one discarded transaction at a time. Two conditions ensure that the copies do not
// accumulate: the earlier resumed ones are consumed, and finishing the discarded one releases it.

// BacklogAhead returns a topic whose unconsumed messages may be earlier ones like rec, or "". That is
// its own topic, or any light queue if it names some. rec is a copy of the message at a position.
//
// A retry holds space that the backlog's outcomes may need. So it waits for none.
func (p *Policy) BacklogAhead(rec *message.Record, position int64) string {
	if !p.Meta.KeepsUnconsumed() || p.isRetry(position) {
		return ""
	}
	names, _ := message.Property(rec.Properties, message.PropInnerMultiDispatch)
	hasLightQueues := names != "" && !lite.IsQueue(names)
	for r := range p.readers() {
		topic := lite.Topic(r.queue.Topic).Owner()
		awaitsItsAge := r.group == "" && p.Meta.MaxAge(topic) > 0
		if r.lag <= 0 || r.expired || awaitsItsAge {
			continue
		}
		isAlike := topic == rec.Topic || hasLightQueues && message.IsLightQueue(topic)
		if isAlike {
			return topic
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
