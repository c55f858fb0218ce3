package retain

import (
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// KeptQueue is the backlog that KeepUnconsumed spares for one consumer group in one queue.
type KeptQueue struct {
	Group    string // "" stands for the first group that will subscribe
	Finisher string // the group whose POP state has what is finished after Next
	Queue    store.QueueID
	Next     int64 // the first unfinished offset, which may have been deleted
	Lag      int64 // stored messages
	// Parts of Lag: what outlasts the topic's maximum age because it is popped, and an estimate of
	// what stays only until its light queues finish it.
	OverAge, ForLightQueues int64

	Repeated            bool // another entry counts the same messages
	Listed              bool // the group needs only some of the messages from Next on
	SubscriptionExpired bool
}

// KeptQueues returns every backlog that KeepUnconsumed spares.
func (p *Policy) KeptQueues() (list []KeptQueue) {
	if !p.Meta.KeepsUnconsumed() {
		return nil
	}
	for r := range p.readers() {
		if r.expired || r.lag <= 0 {
			continue
		}
		list = append(list, KeptQueue{
			Group: r.group, Finisher: r.finisher(), Queue: r.queue, Next: r.next, Lag: r.lag, OverAge: r.overAge,
			Repeated: r.repeated, Listed: r.listed != nil, SubscriptionExpired: !r.expiredAt.IsZero(),
		})
	}
	for i, kept := range list { // the scans are published after the last reader
		list[i].ForLightQueues = p.keptForLightQueues(kept)
	}
	return list
}

// keptForLightQueues returns how many messages a topic without a subscription keeps only until their light queues finish them.
func (p *Policy) keptForLightQueues(kept KeptQueue) int64 {
	scans := p.scans.Load()
	if kept.Group != "" || scans == nil {
		return 0
	}
	scanned := (*scans)[scanKey{queue: kept.Queue}].kept
	var n int64
	for _, m := range scanned {
		if len(m.copies) > 0 {
			n++
		}
	}
	return kept.Lag * n / int64(max(len(scanned), 1))
}

// FirstStored returns the first message of a queue from an offset on, if it is readable.
func (p *Policy) FirstStored(q store.QueueID, from int64) (message.View, bool) {
	st := p.Storage.Store()
	from = max(from, st.MinOffset(q.Topic, q.ID))
	got, err := st.Get(store.GetRequest{Topic: q.Topic, QueueID: q.ID, Offset: from, MaxMessages: 1, MaxBytes: 1 << 20})
	if err != nil || len(got.Records) == 0 {
		return nil, false
	}
	return got.Records[0], true
}

// KeepsUnread reports whether a topic would keep its durable messages if no group read it.
func (p *Policy) KeepsUnread(topic string) bool { return p.keepsUnread(nil, topic) }
