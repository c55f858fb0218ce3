package retain

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// NameBytes is about what a light queue or lite topic takes in the checkpoints and offsets.
	NameBytes = 400
	// minSettingsBytes is the size from which topics, groups and subscriptions are named as a holder.
	minSettingsBytes = 128 << 10
	// maxCountedBytes ends the count of the values that await their compaction.
	maxCountedBytes = 1 << 30
	// whyFullRest is the multiple of its duration for which a result of WhyFull lasts at least.
	whyFullRest = 20
	// maxErrorBytes limits the quote of a handler's error.
	maxErrorBytes = 80
)

// Pending is messages of one topic that have not entered its queues yet. The numbers are estimates.
type Pending struct {
	Topic           string
	Transactions    bool // otherwise they are scheduled
	Messages, Bytes int64
	LastError       string // of the handler that failed a recent retry, or ""
}

// reason is the last result of WhyFull.
type reason struct {
	text  string
	until time.Time
}

const (
	deadLetterRemedy = "resend or delete them (Admin.ResendAndDeleteDeadLetters, Admin.DeleteDeadLetters)"
	poppedRemedy     = "let its consumers finish them, or skip them (Admin.SkipBacklog)"
	unreadRemedy     = "consume them, or delete the topic (Admin.DeleteTopic)"
)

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
	readers := p.keepingReaders()
	all := addUp(slices.Concat(p.backlogHolders(readers), p.poppedHolders(readers), p.lightHolders(readers),
		p.pendingHolders(), p.queueHolders(readers), p.settingsHolders()))
	text, lasts := p.explain(all), time.Second
	if len(all) == 0 { // the messages that fill the disk may not be readable yet
		lasts = time.Millisecond
	}
	p.whyFull.Store(&reason{text, time.Now().Add(max(lasts, whyFullRest*time.Since(began)))})
	return text
}

// explain names the holder to free first and its remedy, in at most two sentences. It returns "" if there is none.
func (p *Policy) explain(all []holder) string {
	const garbage = "most of the log awaits its deletion, so try again"
	isGarbage := p.isMostlyGarbage(all)
	if len(all) == 0 {
		if isGarbage {
			return garbage
		}
		return ""
	}
	largest := slices.MaxFunc(all, compareHolders)
	first := p.holdersBeforeOutcomes(all)
	switch {
	case len(first) > 0 && !slices.Contains(first, largest):
		return slices.MaxFunc(first, compareHolders).String() + "; repeat that while consumers wait for space for their retries and dead letters"
	case isGarbage:
		return garbage + " first; " + largest.String()
	case largest.groups > 1:
		return fmt.Sprintf("%v; %d consumer groups have a backlog in that topic, and all must finish it", largest, largest.groups)
	}
	return largest.String()
}

// holdersBeforeOutcomes returns what an operator can free while outcomes wait for space: the dead
// letters, or else the backlogs of stopped groups. A running group cannot free its own then.
func (p *Policy) holdersBeforeOutcomes(all []holder) []holder {
	if !p.replacements.outcomesWait() {
		return nil
	}
	letters := slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return h.remedy != deadLetterRemedy })
	if len(letters) > 0 {
		return letters
	}
	isStopped := make(map[string]bool)
	for s := range p.Scopes() {
		isStopped[s.Group] = !s.Connected
	}
	return slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return !isStopped[h.group] })
}

// refusesSends reports whether a send has lately been refused for space.
func (p *Policy) refusesSends() bool {
	const lately = time.Minute
	last := p.whyFull.Load()
	return last != nil && time.Since(last.until) < lately
}

// isMostlyGarbage reports whether the holders take less than half of a log that is worth cleaning.
func (p *Policy) isMostlyGarbage(all []holder) bool {
	const minLogBytes = 1 << 20
	var held int64
	for _, h := range all {
		held += h.total()
	}
	st := p.Storage.Store()
	at := st.Positions()
	return p.Meta.KeepsUnconsumed() && st.BytesBetween(at.Min, at.Written) > max(2*held, minLogBytes)
}

// keepingReaders returns the readers with a backlog that KeepUnconsumed spares.
func (p *Policy) keepingReaders() (list []reader) {
	if !p.Meta.KeepsUnconsumed() {
		return nil
	}
	for r := range p.readers() {
		if !r.expired && r.lag > 0 {
			list = append(list, r)
		}
	}
	return list
}

// backlogKind distinguishes the parts of a backlog that need different remedies.
type backlogKind int

const (
	plainBacklog   backlogKind = iota
	overAgeBacklog             // see reader.overAge
	parentBacklog              // see lightScanner.narrowParent
	expiredBacklog             // see reader.expiredAt
)

// backlogHolders returns the backlogs by group and topic. A topic includes its lite topics.
func (p *Policy) backlogHolders(readers []reader) (list []holder) {
	type part struct {
		group, topic string
		kind         backlogKind
	}
	messages, bytes := make(map[part]int64), make(map[part]int64)
	add := func(r reader, n int64, kind backlogKind) {
		if n <= 0 {
			return
		}
		key := part{r.group, lite.Topic(r.queue.Topic).Owner(), kind}
		bytes[key] += p.backlogBytes(r, n)
		if !r.repeated {
			messages[key] += n
		}
	}
	for _, r := range readers {
		switch {
		case isPlainLightQueue(r.queue.Topic):
		case !r.expiredAt.IsZero():
			add(r, r.lag, expiredBacklog)
		case r.only != nil && p.ReadsLite(r.group, r.queue.Topic):
			add(r, r.lag, parentBacklog)
		default:
			add(r, r.lag-r.overAge-p.keptForLightQueues(r), plainBacklog)
			add(r, r.overAge, overAgeBacklog)
		}
	}
	subscribers := p.subscribers()
	behind := make(map[string]int) // consumer groups, by topic
	for key := range messages {
		if key.group != "" && key.kind == plainBacklog {
			behind[key.topic]++
		}
	}
	for key, n := range messages {
		h := p.backlogHolder(Backlog{key.group, key.topic, n}, bytes[key], key.kind, subscribers[key.topic])
		if h.remedy != deadLetterRemedy { // those of all groups add up
			h.group = key.group
			h.groups = behind[key.topic]
		}
		list = append(list, h)
	}
	return list
}

// subscribers returns the consumer groups whose subscriptions keep the new messages of each topic.
func (p *Policy) subscribers() map[string][]string {
	byTopic := make(map[string][]string)
	for s := range p.Scopes() {
		for _, record := range p.Subscriptions(s) {
			if groups.Keeps(record) {
				byTopic[record.Topic] = append(byTopic[record.Topic], s.Group)
			}
		}
	}
	return byTopic
}

// poppedHolders returns the messages in the state of POP that stay although no reader keeps them, by group
// and topic. A group that pulls has such state too, so the text does not call them popped.
func (p *Policy) poppedHolders(readers []reader) (list []holder) {
	popped := p.poppedInUse()
	for _, r := range readers {
		delete(popped, pop.Key{Group: r.finisher(), Topic: r.queue.Topic, Queue: r.queue.ID})
	}
	messages, bytes := make(map[Backlog]int64), make(map[Backlog]int64)
	for k, first := range popped {
		key := Backlog{Group: k.Group, Topic: lite.Topic(k.Topic).Owner()}
		n := int64(len(p.Pops.Unfinished(k, first, math.MaxInt64)))
		messages[key] += n
		bytes[key] += n * p.meanSize(store.QueueID{Topic: k.Topic, ID: k.Queue}, first)
	}
	for key, n := range messages {
		what := fmt.Sprintf("the broker holds %d unfinished messages of topic %s for consumer group %s", n, key.Topic, key.Group)
		list = append(list, holder{what: what, remedy: poppedRemedy, bytes: bytes[key], group: key.Group})
	}
	return list
}

// lightHolders returns the backlogs of all light queues as one holder, because they share their messages.
func (p *Policy) lightHolders(readers []reader) []holder {
	var messages, records int64        // records counts the bytes of a message once for each queue
	longest := make(map[string]reader) // by light queue
	for _, r := range readers {
		if isPlainLightQueue(r.queue.Topic) && r.lag > longest[r.queue.Topic].lag {
			longest[r.queue.Topic] = r
		}
	}
	if len(longest) == 0 {
		return nil
	}
	var example reader
	var most, firstSubscriptions int64
	for _, name := range slices.Sorted(maps.Keys(longest)) {
		r := longest[name]
		if r.group == "" {
			firstSubscriptions += metadata.SubscriptionBytes(name)
		}
		size := r.lag * p.meanSize(r.queue, r.next)
		messages += r.lag
		records += size
		if size > most {
			example, most = r, size
		}
	}
	name := example.queue.Topic
	if v, ok := p.firstKept(example); ok {
		name = fmt.Sprintf("topic %s's %s", v.Topic(), name)
		sharers := min(max(lightQueueCount(v), 1), int64(len(longest)))
		records = max(records/sharers, most)
	}
	bytes := records + messages*entryBytes + int64(len(longest))*NameBytes + firstSubscriptions
	what := fmt.Sprintf("%s messages in %d light queues, such as %s", p.keeps(messages), len(longest), name)
	remedy := "consume them, or delete those light queues (Admin.DeleteTopic)"
	if example.group == "" {
		what += ", which has no subscription"
		remedy = cmp.Or(p.maxAgeRemedy(example.queue.Topic), remedy)
	} else {
		what += " for consumer group " + example.group
		remedy = "consume or skip them (Admin.SkipBacklog), or delete those light queues (Admin.DeleteTopic)"
	}
	return []holder{{what: what, remedy: remedy, bytes: bytes}}
}

// maxAgeRemedy returns what frees a topic that only broadcasting groups read, or "" if none does.
func (p *Policy) maxAgeRemedy(topic string) string {
	for s := range p.ScopesIn(topic) {
		if s.Broadcasting && slices.Contains(s.Topics, topic) {
			return fmt.Sprintf("broadcasting group %s frees none, so give %s a maximum age (TopicUpdate.MaxAge)", s.Group, topic)
		}
	}
	return ""
}

// keeps returns the start of the text for a backlog.
func (p *Policy) keeps(messages int64) string {
	if p.Meta.Mark.Any() {
		return fmt.Sprintf("the durable broker keeps %d", messages)
	}
	return fmt.Sprintf("BrokerConfig.KeepUnconsumed keeps %d", messages)
}

func (p *Policy) backlogHolder(b Backlog, bytes int64, kind backlogKind, subscribers []string) holder {
	isOther := func(group string) bool { return group != b.Group }
	outlastsSubscription := !slices.ContainsFunc(subscribers, isOther) && p.keepsUnread(nil, b.Topic)
	what := fmt.Sprintf("messages of topic %s for consumer group %s", b.Topic, b.Group)
	remedy := "consume or skip them (Admin.SkipBacklog)"
	switch {
	case kind == parentBacklog:
		what += ", which its lite consumers do not get"
		remedy = "consume them without LiteTopics, or skip them (Admin.SkipBacklog)"
	case kind == expiredBacklog: // a skip would begin the subscription again
		what += ", which no longer reads it"
		remedy = "consume them, or end its subscription (Admin.DeleteSubscription)"
		if outlastsSubscription {
			remedy = unreadRemedy
		}
	case kind == overAgeBacklog:
		what = "unfinished " + what
		remedy = poppedRemedy
	case p.Meta.Mark.Any() && p.Meta.MaxAge(b.Topic) > 0 && !message.HoldsCopies(b.Topic):
		what = fmt.Sprintf("messages of topic %s for its maximum age", b.Topic)
		remedy = "wait, or lower that age (TopicUpdate.MaxAge)"
		if ahead := time.Until(p.Storage.Store().LastStoreTime()); ahead > time.Minute {
			what += fmt.Sprintf(", and none expires for %v, because the clock was set back", ahead.Round(time.Minute))
			remedy = "add space until then, or delete the topic (Admin.DeleteTopic) and create it again with that age"
		}
	case b.Group == "" && b.Topic == message.DiscardedTransactionTopic:
		what = "discarded transactions in topic " + b.Topic
		remedy = "consume them"
	case b.Group == "":
		what = fmt.Sprintf("messages of topic %s, which has no subscription", b.Topic)
		remedy = cmp.Or(p.maxAgeRemedy(b.Topic), unreadRemedy)
	case b.Topic == message.DLQTopic(b.Group):
		what = "dead letters of consumer group " + b.Group
		remedy = deadLetterRemedy
	case !message.HoldsCopies(b.Topic) && p.Scope(b.Group).Broadcasting:
		what += ", which broadcasts"
		remedy = p.broadcastRemedy(b, outlastsSubscription)
	case !p.Scope(b.Group).Runs():
		what += ", which has no consumer"
		if deletionFrees := !outlastsSubscription && !message.HoldsCopies(b.Topic); deletionFrees {
			remedy += ", or end the subscription of a retired group (Admin.DeleteSubscription)"
		}
	}
	return holder{what: p.keeps(b.Messages) + " " + what, remedy: remedy, bytes: bytes}
}

// broadcastRemedy returns what frees the backlog of a broadcasting group. Its members never commit for a subscription.
func (p *Policy) broadcastRemedy(b Backlog, outlastsSubscription bool) string {
	if p.Subscriptions(p.Scope(b.Group)).Of(b.Topic).State == "" {
		return "let its members consume, or stop them"
	}
	const endsSubscription = "end its subscription (Admin.DeleteSubscription) and do not declare it"
	if outlastsSubscription {
		return cmp.Or(p.maxAgeRemedy(b.Topic), endsSubscription)
	}
	return endsSubscription
}

// pendingHolders returns the scheduled messages, waiting retries and open transactions, by topic.
func (p *Policy) pendingHolders() (list []holder) {
	for _, sum := range p.Pending() {
		what := "scheduled messages of topic " + sum.Topic
		remedy := "wait for their delivery, recall timers (Producer.Recall), or delete the topic (Admin.DeleteTopic)"
		if group, retries := strings.CutPrefix(sum.Topic, message.RetryPrefix); retries {
			what = "waiting retries of consumer group " + group
			if sum.LastError != "" {
				what += fmt.Sprintf(", which failed with %q", truncate.To(sum.LastError, maxErrorBytes))
			}
			remedy = "fix the handler and wait, or discard the group with its backlog (Admin.DeleteGroup)"
		} else if sum.Transactions {
			what = "open transactions of topic " + sum.Topic
			remedy = "have their producers decide them (see Admin.OpenTransactions), or delete the topic (Admin.DeleteTopic)"
		}
		list = append(list, holder{what: fmt.Sprintf("the broker holds about %d %s", sum.Messages, what), remedy: remedy, bytes: sum.Bytes})
	}
	return list
}

// queueHolders returns what consuming cannot free: the names of light queues and lite topics without
// a kept backlog, and the latest values of compacted topics.
func (p *Policy) queueHolders(readers []reader) (list []holder) {
	st := p.Storage.Store()
	inUse := make(map[string]bool) // their backlogs include their names
	for _, r := range readers {
		if message.IsLightQueue(r.queue.Topic) {
			inUse[r.queue.Topic] = true
		}
	}
	light := int64(st.LightQueueCount() - len(inUse))
	for parent, queues := range p.liteQueues() {
		n := int64(len(slices.DeleteFunc(queues, func(queue string) bool { return inUse[queue] })))
		light -= n
		if n > 0 {
			what := fmt.Sprintf("the broker holds the offsets of %d lite topics of topic %s", n, parent)
			list = append(list, holder{what: what, remedy: "let idle ones expire sooner (TopicConfig.LiteExpiration)", bytes: n * NameBytes})
		}
	}
	if light > 0 {
		what := fmt.Sprintf("the broker holds the offsets of %d light queues", light)
		for q := range st.Queues() {
			if isPlainLightQueue(q.Topic) && !inUse[q.Topic] {
				what += ", such as " + q.Topic
				break
			}
		}
		list = append(list, holder{what: what, remedy: "delete those that are no longer used (Admin.DeleteTopic)", bytes: light * NameBytes})
	}
	if compacted := st.CompactedQueues(); len(compacted) > 0 {
		length := func(q store.QueueID) int64 { return st.MaxOffset(q.Topic, q.ID) - st.MinOffset(q.Topic, q.ID) }
		longest := slices.MaxFunc(compacted, func(a, b store.QueueID) int { return cmp.Compare(length(a), length(b)) })
		recent, _ := st.UncompactedBytes(st.Positions().Dispatched, maxCountedBytes) // after an error the others suffice
		if bytes := st.CompactedBytes() + recent - p.heldBytes(compacted); bytes > 0 {
			what := fmt.Sprintf("compacted topics such as %s keep their latest values, and deleted keys for BrokerConfig.TombstoneRetention", longest.Topic)
			const remedy = "delete keys (Table.Delete) and wait for that time, or delete the topic (Admin.DeleteTopic)"
			list = append(list, holder{what: what, remedy: remedy, bytes: bytes})
		}
	}
	return list
}

// settingsHolders returns the topics, groups and subscriptions, if they take notable space.
func (p *Policy) settingsHolders() []holder {
	topics, groupNames := p.Meta.Topics.All(), p.Groups()
	exists := make(map[string]bool, len(groupNames))
	for _, group := range groupNames {
		exists[group] = true
	}
	var bytes int64
	var ofDeletedGroups []string
	for _, topic := range topics {
		bytes += metadata.TopicBytes(topic.Name)
		group, isDLQ := strings.CutPrefix(topic.Name, message.DLQPrefix)
		if isDLQ && !exists[group] {
			ofDeletedGroups = append(ofDeletedGroups, topic.Name)
		}
	}
	var subscriptions, most int
	var largest string
	for _, group := range groupNames {
		bytes += metadata.GroupBytes(group)
		n := 0
		for _, r := range p.Records(group) {
			bytes += metadata.SubscriptionBytes(r.Topic)
			if r.State != protocol.SubscriptionDeleted {
				n++
			}
		}
		subscriptions += n
		if n > most {
			largest, most = group, n
		}
	}
	if bytes < minSettingsBytes {
		return nil
	}
	what := fmt.Sprintf("the broker holds the settings of %d topics, %d consumer groups and %d subscriptions", len(topics), len(groupNames), subscriptions)
	hasMostEntries := 2*most > subscriptions && most > len(groupNames)
	if hasMostEntries {
		what += ", most of them of consumer group " + largest
	}
	if 2*len(ofDeletedGroups) > len(topics) {
		what += fmt.Sprintf(", and %d of the topics are for the dead letters of deleted groups, such as %s",
			len(ofDeletedGroups), slices.Min(ofDeletedGroups))
	}
	const remedy = "delete those that are no longer used (Admin.DeleteSubscription, Admin.DeleteGroup, Admin.DeleteTopic)"
	return []holder{{what: what, remedy: remedy, bytes: bytes}}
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
