package retain

import (
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A replacement has taken the room of its message. While the broker is full, a reset or a seek therefore
// treats that message as deleted, although the cleaner may not have reached its file yet. Other lower commits, new
// subscriptions and the resets of lite topics are not limited, and can cause a deficit.

// ResetFloors returns the first offset to which a group may return, for the queues of a topic that have such a limit.
// It is never after the committed offset, so it skips no unfinished message.
func (p *Policy) ResetFloors(group, topic string) map[int]int64 {
	st := p.Storage.Store()
	if !p.Meta.KeepsUnconsumed() || st.Usage().RoomBytes != 0 {
		return nil
	}
	floors := make(map[int]int64)
	for queue, rule := range p.Rules() {
		switch {
		case queue.Topic != topic || !rule.Hold:
		case message.IsRetryTopic(topic): // retries are replaced without end, so those of earlier runs count too
			floors[queue.ID] = min(rule.From, st.MaxOffset(topic, queue.ID))
		default:
			floors[queue.ID] = min(rule.From, p.replacements.endIn(queue))
		}
	}
	for id, floor := range floors {
		if committed, ok := p.Meta.Offsets.Query(group, topic, id); ok {
			floors[id] = min(floor, committed)
		}
	}
	return floors
}

// endIn returns the offset after the last message of a queue that this run has replaced, or 0.
func (r *replacements) endIn(queue store.QueueID) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ends[queue]
}

// noteEndLocked records a replacement for endIn, and forgets those whose messages are deleted.
func (p *Policy) noteEndLocked(queue store.QueueID, end int64) {
	r, st := &p.replacements, p.Storage.Store()
	ends := make(map[store.QueueID]int64)
	for q, at := range r.ends {
		if st.MinOffset(q.Topic, q.ID) < at && at <= st.MaxOffset(q.Topic, q.ID) {
			ends[q] = at
		}
	}
	ends[queue] = end
	r.ends = ends
}
