package retain

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// An outcome, such as a retry or a dead letter, is a copy. If it releases its message, it takes no
// space for long, so a full broker accepts it from the share of deliveries. See docs/internals/space.md.

const (
	// readersAge is how long Replace uses a list of the readers. It does not use their listed offsets
	// alone: the consumer sends its next outcome right after a commit, and waits a second if that is refused.
	readersAge = 200 * time.Millisecond
	// maxRelease is how long Replace waits for the consumer to finish the last replaced message.
	maxRelease = time.Minute
)

// replacements lets one outcome at a time replace its message.
type replacements struct {
	refusedAt atomic.Pointer[time.Time] // when an outcome last found its share used up

	mu       sync.Mutex // guards the rest; taken before the locks of Policy.readers
	readers  map[store.QueueID][]reader
	listedAt time.Time
	last     *replacement            // nil once its message is released
	resent   *replacement            // the last one of a dead letter, or nil
	ends     map[store.QueueID]int64 // see endIn; replaced as a whole
}

type replacement struct {
	reader
	offset int64 // of the replaced record in its own queue
	at     time.Time
}

// Replace returns the last purpose to try for a group's outcome that releases the message at a position.
// The caller stores the outcome, and calls undo if that fails. undo is nil if the outcome would not
// release the message, or if another such outcome is unfinished.
func (p *Policy) Replace(group string, position int64) (_ store.Purpose, undo func()) {
	v, err := p.Storage.Store().Record(position)
	if err != nil {
		return store.ForOutcome, nil
	}
	r := &p.replacements
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refusedAt.Store(new(time.Now()))
	isResend := message.IsDLQTopic(string(message.View(v).Topic())) // it follows the deletion of the last one at once
	if isResend || time.Since(r.listedAt) >= readersAge {
		p.listReadersLocked()
	}
	if r.last != nil && p.awaitsReleaseLocked(*r.last) {
		return store.ForOutcome, nil
	}
	own, ok := p.onlyReaderLocked(group, v)
	if !ok {
		return store.ForOutcome, nil
	}
	started := &replacement{own, message.View(v).QueueOffset(), time.Now()}
	purpose := store.ForReplacement
	// A further outcome need not grow. A resend does, so it waits until the group has finished the earlier ones.
	if message.IsRetryTopic(own.queue.Topic) || isResend && !r.hasRetriesLocked(group) && !p.resendsOverfillLocked() {
		purpose = store.ForDelivery
	}
	r.last = started
	resentBefore, endsBefore := r.resent, r.ends
	if isResend {
		r.resent = started
	} else {
		p.noteEndLocked(own.queue, placesOf(v)[own.queue]+1)
	}
	return purpose, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.last == started {
			r.last = nil
			r.resent, r.ends = resentBefore, endsBefore
		}
	}
}

// OnlyPlace returns the queue and offset at which a group has yet to consume v. ok is false unless there is
// exactly one, because a send-back does not name its light queue. It follows Replace.
func (p *Policy) OnlyPlace(group string, v message.View) (queue store.QueueID, offset int64, ok bool) {
	p.replacements.mu.Lock()
	defer p.replacements.mu.Unlock()
	places := 0
	for q, at := range placesOf(v) {
		consumes := func(r reader) bool {
			isConsumer := r.group == group && !r.repeated && !r.keepsDeadLetters()
			return isConsumer && r.next <= at && r.spares(at)
		}
		if slices.ContainsFunc(p.readersOfQueueLocked(q), consumes) {
			queue, offset = q, at
			places++
		}
	}
	return queue, offset, places == 1
}

// resendsOverfillLocked reports whether resends must stop, because their caller may never delete the dead letters.
// A lowered MaxBytes causes a deficit too, so there they continue while the deletions follow.
func (p *Policy) resendsOverfillLocked() bool {
	st, last := p.Storage.Store(), p.replacements.resent
	ofDisk, ofMaxBytes := st.Deficits()
	if ofDisk || !ofMaxBytes || last == nil {
		return ofDisk
	}
	q := last.queue
	isStored := st.MinOffset(q.Topic, q.ID) <= last.offset && last.offset < st.MaxOffset(q.Topic, q.ID)
	return isStored && !p.Deleted.HasOffset(q.Topic, q.ID, last.offset)
}

// hasRetriesLocked reports whether a group has a backlog in its retry topic.
func (r *replacements) hasRetriesLocked(group string) bool {
	topic := message.RetryTopic(group)
	isBehind := func(one reader) bool { return one.group == group && one.lag > 0 }
	for queue, readers := range r.readers {
		if queue.Topic == topic && slices.ContainsFunc(readers, isBehind) {
			return true
		}
	}
	return false
}

// OutcomesWait reports whether consumers are repeating outcomes for lack of space.
func (p *Policy) OutcomesWait() bool {
	const repeatedWithin = 10 * time.Second
	at := p.replacements.refusedAt.Load()
	return at != nil && time.Since(*at) < repeatedWithin
}

func (p *Policy) listReadersLocked() {
	r := &p.replacements
	r.readers, r.listedAt = make(map[store.QueueID][]reader), time.Now()
	for one := range p.readers() {
		r.readers[one.queue] = append(r.readers[one.queue], one)
	}
}

// readersOfQueueLocked returns the listed readers of a queue, at their latest commits.
func (p *Policy) readersOfQueueLocked(queue store.QueueID) []reader {
	list := p.replacements.readers[queue]
	for i, one := range list {
		committed, ok := p.Meta.Offsets.Query(one.finisher(), queue.Topic, queue.ID)
		if ok {
			list[i].next = max(one.next, committed)
		}
	}
	return list
}

func (p *Policy) awaitsReleaseLocked(last replacement) bool {
	if time.Since(last.at) >= maxRelease {
		return false
	}
	for _, now := range p.readersOfQueueLocked(last.queue) {
		switch {
		case now.group != last.group:
		case now.keepsDeadLetters():
			return !p.Deleted.HasOffset(now.queue.Topic, now.queue.ID, last.offset)
		case now.next == last.next:
			return true
		}
	}
	return false
}

// onlyReaderLocked returns the group's reader that can release v at once, unless another group keeps v.
// A commit releases only the first unfinished message of a queue, but a deletion releases any dead letter.
func (p *Policy) onlyReaderLocked(group string, v message.View) (own reader, ok bool) {
	for queue, offset := range placesOf(v) {
		for _, one := range p.readersOfQueueLocked(queue) {
			first := max(one.next, p.Storage.Store().MinOffset(queue.Topic, queue.ID))
			switch {
			case !one.spares(offset) || first > offset:
			case one.group != group:
				return reader{}, false
			case first == offset, one.keepsDeadLetters() && !p.Deleted.Has(v):
				own, ok = one, true
			}
		}
	}
	return own, ok
}

// placesOf returns the offsets of a stored message, by queue.
func placesOf(v message.View) map[store.QueueID]int64 {
	places := map[store.QueueID]int64{{Topic: string(v.Topic()), ID: int(v.QueueID())}: v.QueueOffset()}
	if v.SysFlag()&message.FlagLightQueues == 0 {
		return places
	}
	names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	for name := range strings.SplitSeq(string(names), ",") {
		if offset, ok := v.LightOffset(name); ok {
			places[store.QueueID{Topic: name}] = offset
		}
	}
	return places
}
