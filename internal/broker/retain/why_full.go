package retain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// NameBytes is about what a light queue or lite topic takes in the checkpoints and offsets.
	NameBytes = 400
	// The size of a backlog is estimated from this many runs of messages.
	sampleRuns, sampleRun = 4, 8
	// maxCountedBytes ends the count of the values that await their compaction.
	maxCountedBytes = 1 << 30
	// whyFullRest is the multiple of its duration for which a result of WhyFull lasts at least.
	whyFullRest = 20
)

// Pending is messages of one topic that have not entered its queues yet. The numbers are estimates.
type Pending struct {
	Topic           string
	Transactions    bool // otherwise they are scheduled
	Messages, Bytes int64
}

// reason is the last result of WhyFull.
type reason struct {
	text  string
	until time.Time
}

// holder is something that takes space, and what frees it.
type holder struct {
	what, remedy string
	bytes        int64 // an estimate
}

const deadLetterRemedy = "resend or delete them (Admin.ResendAndDeleteDeadLetters, Admin.DeleteDeadLetters)"

func (h holder) String() string {
	return fmt.Sprintf("; %s: %s to free at most about %d KiB", h.what, h.remedy, max(h.bytes>>10, 1))
}

func compareHolders(a, b holder) int {
	return cmp.Or(cmp.Compare(a.bytes, b.bytes), cmp.Compare(b.what, a.what))
}

// WhyFull is the storage's hook of that name. It names the largest holder of space, or returns "".
// Each refused send calls it, so its result lasts a second.
func (p *Policy) WhyFull() string {
	began, last := time.Now(), p.whyFull.Load()
	if last != nil {
		refreshes := !began.Before(last.until) && p.whyFull.CompareAndSwap(last, &reason{last.text, began.Add(time.Second)})
		if !refreshes {
			return last.text
		}
	}
	p.Full()
	text, lasts := "", time.Millisecond // the messages that fill the disk may not be readable yet
	if all := slices.Concat(p.backlogHolders(), p.pendingHolders(), p.queueHolders()); len(all) > 0 {
		h := slices.MaxFunc(all, compareHolders)
		text, lasts = h.String(), time.Second
		if p.isMostlyGarbage(all) {
			text = "; most of the log awaits its deletion, so try again first" + text
		}
		letters := slices.DeleteFunc(all, func(h holder) bool { return h.remedy != deadLetterRemedy })
		if len(letters) > 0 && h.remedy != deadLetterRemedy && p.replacements.outcomesWait() {
			text += "; consumers wait for space for their retries and dead letters" + slices.MaxFunc(letters, compareHolders).String()
		}
	}
	p.whyFull.Store(&reason{text, time.Now().Add(max(lasts, whyFullRest*time.Since(began)))})
	return text
}

// isMostlyGarbage reports whether the holders take less than half of a log that is worth cleaning.
func (p *Policy) isMostlyGarbage(all []holder) bool {
	const minLogBytes = 1 << 20
	var held int64
	for _, h := range all {
		held += h.bytes
	}
	st := p.Storage.Store()
	at := st.Positions()
	return p.Meta.KeepsUnconsumed() && st.BytesBetween(at.Min, at.Written) > max(2*held, minLogBytes)
}

// backlogHolders returns what KeepUnconsumed spares, by group and topic.
func (p *Policy) backlogHolders() (list []holder) {
	if !p.Meta.KeepsUnconsumed() {
		return nil
	}
	type part struct {
		group, topic string
		isOverAge    bool
	}
	messages, bytes := make(map[part]int64), make(map[part]int64)
	add := func(r reader, n int64, isOverAge bool) {
		if n > 0 {
			key := part{r.group, lite.Topic(r.queue.Topic).Owner(), isOverAge}
			messages[key] += n
			bytes[key] += n * p.meanSize(r.queue, r.next)
		}
	}
	for r := range p.readers() {
		if !r.expired && !r.repeated {
			add(r, r.lag-r.overAge, false)
			add(r, r.overAge, true)
		}
	}
	for key, n := range messages {
		list = append(list, p.backlogHolder(Backlog{key.group, key.topic, n}, bytes[key], key.isOverAge))
	}
	return list
}

func (p *Policy) backlogHolder(b Backlog, bytes int64, isOverAge bool) holder {
	keeps := fmt.Sprintf("BrokerConfig.KeepUnconsumed keeps %d", b.Messages)
	if p.Meta.Mark.Any() {
		keeps = fmt.Sprintf("the durable broker keeps %d", b.Messages)
	}
	what := fmt.Sprintf("messages of topic %s for consumer group %s", b.Topic, b.Group)
	remedy := "consume or skip them (Admin.SkipBacklog)"
	switch {
	case isOverAge:
		what = "popped " + what
		remedy = "finish their retries, or skip them (Admin.SkipBacklog)"
	case p.Meta.Mark.Any() && p.Meta.MaxAge(b.Topic) > 0 && !message.HoldsCopies(b.Topic):
		what = fmt.Sprintf("messages of topic %s for its maximum age", b.Topic)
		remedy = "wait, or lower that age"
	case b.Group == "" && b.Topic == message.DiscardedTransactionTopic:
		what = "discarded transactions in topic " + b.Topic
		remedy = "consume them"
	case b.Group == "":
		what = fmt.Sprintf("messages of topic %s, which has no subscription", b.Topic)
		remedy = "consume them, or delete the topic (Admin.DeleteTopic)"
	case b.Topic == message.DLQTopic(b.Group):
		what = "dead letters of consumer group " + b.Group
		remedy = deadLetterRemedy
	}
	return holder{keeps + " " + what, remedy, bytes}
}

// meanSize estimates the bytes of a queue's records from an offset on.
func (p *Policy) meanSize(q store.QueueID, from int64) int64 {
	st := p.Storage.Store()
	from, end := max(from, st.MinOffset(q.Topic, q.ID)), st.MaxOffset(q.Topic, q.ID)
	var bytes, count int64
	for step := max((end-from)/sampleRuns, sampleRun); from < end; from += step {
		units, _ := st.Units(q.Topic, q.ID, from, sampleRun) // the other runs suffice
		for _, u := range units {
			bytes += int64(u.Size)
			count++
		}
	}
	return bytes / max(count, 1)
}

// pendingHolders returns the scheduled messages, waiting retries and open transactions, by topic.
func (p *Policy) pendingHolders() (list []holder) {
	sums := make(map[Pending]Pending)
	for _, part := range p.Pending() {
		key := Pending{Topic: part.Topic, Transactions: part.Transactions}
		part.Messages += sums[key].Messages
		part.Bytes += sums[key].Bytes
		sums[key] = part
	}
	for _, sum := range sums {
		what := "scheduled messages of topic " + sum.Topic
		remedy := "wait for their delivery, or delete the topic (Admin.DeleteTopic)"
		if group, retries := strings.CutPrefix(sum.Topic, message.RetryPrefix); retries {
			what = "waiting retries of consumer group " + group
			remedy = "wait for their delivery, or delete the group (Admin.DeleteGroup)"
		} else if sum.Transactions {
			what = "open transactions of topic " + sum.Topic
			remedy = "have their producers decide them (see Admin.OpenTransactions), or delete the topic (Admin.DeleteTopic)"
		}
		list = append(list, holder{fmt.Sprintf("the broker holds about %d %s", sum.Messages, what), remedy, sum.Bytes})
	}
	return list
}

// queueHolders returns what consuming cannot free: the names of light queues and lite topics, and
// the latest values of compacted topics.
func (p *Policy) queueHolders() (list []holder) {
	st := p.Storage.Store()
	light := int64(st.LightQueueCount())
	for parent, queues := range p.liteQueues() {
		n := int64(len(queues))
		light -= n
		what := fmt.Sprintf("the broker holds the offsets of %d lite topics of topic %s", n, parent)
		list = append(list, holder{what, "let idle ones expire sooner (TopicConfig.LiteExpiration)", n * NameBytes})
	}
	if light > 0 {
		what := fmt.Sprintf("the broker holds the offsets of %d light queues", light)
		list = append(list, holder{what, "delete those that are no longer used (Admin.DeleteTopic)", light * NameBytes})
	}
	if compacted := st.CompactedQueues(); len(compacted) > 0 {
		length := func(q store.QueueID) int64 { return st.MaxOffset(q.Topic, q.ID) - st.MinOffset(q.Topic, q.ID) }
		longest := slices.MaxFunc(compacted, func(a, b store.QueueID) int { return cmp.Compare(length(a), length(b)) })
		recent, _ := st.UncompactedBytes(st.Positions().Dispatched, maxCountedBytes) // after an error the others suffice
		if bytes := st.CompactedBytes() + recent - p.heldBytes(compacted); bytes > 0 {
			what := fmt.Sprintf("compacted topics such as %s keep their latest values, and deleted keys for BrokerConfig.TombstoneRetention", longest.Topic)
			list = append(list, holder{what, "delete keys (Table.Delete), or the topic (Admin.DeleteTopic)", bytes})
		}
	}
	return list
}

// heldBytes estimates what subscriptions keep of some queues. Deleting keys would not free that.
func (p *Policy) heldBytes(queues []store.QueueID) (bytes int64) {
	rules := p.Rules()
	for _, q := range queues {
		rule := rules[q]
		if rule.Hold {
			st := p.Storage.Store()
			from := max(rule.From, st.MinOffset(q.Topic, q.ID))
			bytes += max(st.MaxOffset(q.Topic, q.ID)-from, 0) * p.meanSize(q, from)
		}
	}
	return bytes
}
