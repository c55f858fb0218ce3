package whyfull

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// minSettingsBytes is the size from which topics, groups and subscriptions are named as a holder.
	minSettingsBytes = 128 << 10
	// maxCountedBytes ends the count of the values that await their compaction.
	maxCountedBytes = 1 << 30
	// restFactor is the multiple of its duration for which a text lasts at least.
	restFactor = 20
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

// Retention is what an Explainer reads of a [retain.Policy].
type Retention interface {
	KeptQueues() []retain.KeptQueue
	PoppedInUse() map[pop.Key]int64
	Rules() map[store.QueueID]store.Rule
	LiteTopics() map[string][]string
	FirstStored(q store.QueueID, from int64) (message.View, bool)
	KeepsUnread(topic string) bool
	OutcomesWait() bool
}

// Explainer finds what holds the space of one broker. Safe for concurrent use.
type Explainer struct {
	*progress.Tracker
	Retention Retention
	Pops      *pop.State
	// Pending sums the scheduled messages and open transactions. It must not wait for an append.
	Pending func() []Pending

	last atomic.Pointer[reason]
}

// reason is a cached text.
type reason struct {
	text  string
	until time.Time
}

const (
	deadLetterRemedy = "resend or delete them (Admin.ResendAndDeleteDeadLetters, Admin.DeleteDeadLetters)"
	poppedRemedy     = "let its consumers finish them, or skip them (Admin.SkipBacklog)"
	unreadRemedy     = "consume them, or delete the topic (Admin.DeleteTopic)"
)

// Text names the largest holder of space and its remedy, or returns "".
// Each refused send calls it, so its result lasts a second.
func (e *Explainer) Text() string {
	began, last := time.Now(), e.last.Load()
	if last != nil {
		refreshes := !began.Before(last.until) && e.last.CompareAndSwap(last, &reason{last.text, began.Add(time.Second)})
		if !refreshes {
			return last.text
		}
	}
	readers := e.Retention.KeptQueues()
	all := addUp(slices.Concat(e.backlogHolders(readers), e.poppedHolders(readers), e.lightHolders(readers),
		e.pendingHolders(), e.queueHolders(readers), e.settingsHolders()))
	text, lasts := e.explain(all), time.Second
	if len(all) == 0 { // the messages that fill the disk may not be readable yet
		lasts = time.Millisecond
	}
	e.last.Store(&reason{text, time.Now().Add(max(lasts, restFactor*time.Since(began)))})
	return text
}

// explain names the holder to free first and its remedy, in at most two sentences. It returns "" if there is none.
func (e *Explainer) explain(all []holder) string {
	const garbage = "most of the log awaits its deletion, so try again"
	isGarbage := e.isMostlyGarbage(all)
	if len(all) == 0 {
		if isGarbage {
			return garbage
		}
		return ""
	}
	largest := slices.MaxFunc(all, compareHolders)
	first := e.holdersBeforeOutcomes(all)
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
func (e *Explainer) holdersBeforeOutcomes(all []holder) []holder {
	if !e.Retention.OutcomesWait() {
		return nil
	}
	letters := slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return !h.isDeadLetters })
	if len(letters) > 0 {
		return letters
	}
	isStopped := make(map[string]bool)
	for s := range e.Scopes() {
		isStopped[s.Group] = !s.Connected
	}
	return slices.DeleteFunc(slices.Clone(all), func(h holder) bool { return !isStopped[h.group] })
}

// isMostlyGarbage reports whether the holders take less than half of a log that is worth cleaning.
func (e *Explainer) isMostlyGarbage(all []holder) bool {
	const minLogBytes = 1 << 20
	var held int64
	for _, h := range all {
		held += h.total()
	}
	st := e.Storage.Store()
	at := st.Positions()
	return e.Meta.KeepsUnconsumed() && st.BytesBetween(at.Min, at.Written) > max(2*held, minLogBytes)
}

// backlogKind distinguishes the parts of a backlog that need different remedies.
type backlogKind int

const (
	plainBacklog   backlogKind = iota
	overAgeBacklog             // popped, and older than the topic's maximum age
	parentBacklog              // in a parent's own queues, which lite consumers do not read
	expiredBacklog             // of an expired subscription
)

// backlogHolders returns the backlogs by group and topic. A topic includes its lite topics.
func (e *Explainer) backlogHolders(readers []retain.KeptQueue) (list []holder) {
	type part struct {
		group, topic string
		kind         backlogKind
	}
	messages, bytes := make(map[part]int64), make(map[part]int64)
	add := func(r retain.KeptQueue, n int64, kind backlogKind) {
		if n <= 0 {
			return
		}
		key := part{r.Group, lite.Topic(r.Queue.Topic).Owner(), kind}
		bytes[key] += e.backlogBytes(r, n)
		if !r.Repeated {
			messages[key] += n
		}
	}
	for _, r := range readers {
		switch {
		case retain.IsPlainLightQueue(r.Queue.Topic):
		case r.SubscriptionExpired:
			add(r, r.Lag, expiredBacklog)
		case r.Listed && e.Mode(r.Group, r.Queue.Topic).ReadsLite():
			add(r, r.Lag, parentBacklog)
		default:
			add(r, r.Lag-r.OverAge-r.ForLightQueues, plainBacklog)
			add(r, r.OverAge, overAgeBacklog)
		}
	}
	subscribers := e.subscribers()
	behind := make(map[string]int) // consumer groups, by topic
	for key := range messages {
		if key.group != "" && key.kind == plainBacklog {
			behind[key.topic]++
		}
	}
	for key, n := range messages {
		h := e.backlogHolder(retain.Backlog{Group: key.group, Topic: key.topic, Messages: n}, bytes[key], key.kind, subscribers[key.topic])
		if !h.isDeadLetters { // those of all groups add up
			h.group = key.group
			h.groups = behind[key.topic]
		}
		list = append(list, h)
	}
	return list
}

// subscribers returns the consumer groups whose subscriptions keep the new messages of each topic.
func (e *Explainer) subscribers() map[string][]string {
	byTopic := make(map[string][]string)
	for s := range e.Scopes() {
		for _, record := range e.Subscriptions(s) {
			if groups.Keeps(record) {
				byTopic[record.Topic] = append(byTopic[record.Topic], s.Group)
			}
		}
	}
	return byTopic
}

// poppedHolders returns the messages in the state of POP that stay although no reader keeps them, by group
// and topic. A group that pulls has such state too, so the text does not call them popped.
func (e *Explainer) poppedHolders(readers []retain.KeptQueue) (list []holder) {
	popped := e.Retention.PoppedInUse()
	for _, r := range readers {
		delete(popped, pop.Key{Group: r.Finisher, Topic: r.Queue.Topic, Queue: r.Queue.ID})
	}
	messages, bytes := make(map[retain.Backlog]int64), make(map[retain.Backlog]int64)
	for k, first := range popped {
		key := retain.Backlog{Group: k.Group, Topic: lite.Topic(k.Topic).Owner()}
		n := int64(len(e.Pops.Unfinished(k, first, math.MaxInt64)))
		messages[key] += n
		bytes[key] += n * e.meanSize(store.QueueID{Topic: k.Topic, ID: k.Queue}, first)
	}
	for key, n := range messages {
		what := fmt.Sprintf("the broker holds %d unfinished messages of topic %s for consumer group %s", n, key.Topic, key.Group)
		list = append(list, holder{what: what, remedy: poppedRemedy, bytes: bytes[key], group: key.Group})
	}
	return list
}

// lightHolders returns the backlogs of all light queues as one holder, because they share their messages.
func (e *Explainer) lightHolders(readers []retain.KeptQueue) []holder {
	var messages, records int64                  // records counts the bytes of a message once for each queue
	longest := make(map[string]retain.KeptQueue) // by light queue
	for _, r := range readers {
		if retain.IsPlainLightQueue(r.Queue.Topic) && r.Lag > longest[r.Queue.Topic].Lag {
			longest[r.Queue.Topic] = r
		}
	}
	if len(longest) == 0 {
		return nil
	}
	var example retain.KeptQueue
	var most, firstSubscriptions int64
	for _, name := range slices.Sorted(maps.Keys(longest)) {
		r := longest[name]
		if r.Group == "" {
			firstSubscriptions += metadata.SubscriptionBytes(name)
		}
		size := r.Lag * e.meanSize(r.Queue, r.Next)
		messages += r.Lag
		records += size
		if size > most {
			example, most = r, size
		}
	}
	name := example.Queue.Topic
	if v, ok := e.Retention.FirstStored(example.Queue, example.Next); ok {
		name = fmt.Sprintf("topic %s's %s", v.Topic(), name)
		sharers := min(max(lightQueueCount(v), 1), int64(len(longest)))
		records = max(records/sharers, most)
	}
	bytes := records + messages*entryBytes + int64(len(longest))*retain.NameBytes + firstSubscriptions
	what := fmt.Sprintf("%s messages in %d light queues, such as %s", e.keeps(messages), len(longest), name)
	remedy := "consume them, or delete those light queues (Admin.DeleteTopic)"
	if example.Group == "" {
		what += ", which has no subscription"
		remedy = cmp.Or(e.maxAgeRemedy(example.Queue.Topic), remedy)
	} else {
		what += " for consumer group " + example.Group
		remedy = "consume or skip them (Admin.SkipBacklog), or delete those light queues (Admin.DeleteTopic)"
	}
	return []holder{{what: what, remedy: remedy, bytes: bytes}}
}

// maxAgeRemedy returns what frees a topic that only broadcasting groups read, or "" if none does.
func (e *Explainer) maxAgeRemedy(topic string) string {
	for s := range e.ScopesIn(topic) {
		if s.Broadcasting && slices.Contains(s.Topics, topic) {
			return fmt.Sprintf("broadcasting group %s frees none, so give %s a maximum age (TopicUpdate.MaxAge)", s.Group, topic)
		}
	}
	return ""
}

// keeps returns the start of the text for a backlog.
func (e *Explainer) keeps(messages int64) string {
	if e.Meta.Mark.Any() {
		return fmt.Sprintf("the durable broker keeps %d", messages)
	}
	return fmt.Sprintf("BrokerConfig.KeepUnconsumed keeps %d", messages)
}

// backlogHolder describes a backlog with the remedy that frees it. subscribers are the groups that keep its topic.
func (e *Explainer) backlogHolder(b retain.Backlog, bytes int64, kind backlogKind, subscribers []string) holder {
	isOther := func(group string) bool { return group != b.Group }
	outlastsSubscription := !slices.ContainsFunc(subscribers, isOther) && e.Retention.KeepsUnread(b.Topic)
	what := fmt.Sprintf("messages of topic %s for consumer group %s", b.Topic, b.Group)
	remedy := "consume or skip them (Admin.SkipBacklog)"
	isDeadLetters := false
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
	case e.Meta.Mark.Any() && e.Meta.MaxAge(b.Topic) > 0 && !message.HoldsCopies(b.Topic):
		what = fmt.Sprintf("messages of topic %s for its maximum age", b.Topic)
		remedy = "wait, or lower that age (TopicUpdate.MaxAge)"
		if ahead := time.Until(e.Storage.Store().LastStoreTime()); ahead > time.Minute {
			what += fmt.Sprintf(", and none expires for %v, because the clock was set back", ahead.Round(time.Minute))
			remedy = "add space until then, or delete the topic (Admin.DeleteTopic) and create it again with that age"
		}
	case b.Group == "" && b.Topic == message.DiscardedTransactionTopic:
		what = "discarded transactions in topic " + b.Topic
		remedy = "consume them"
	case b.Group == "":
		what = fmt.Sprintf("messages of topic %s, which has no subscription", b.Topic)
		remedy = cmp.Or(e.maxAgeRemedy(b.Topic), unreadRemedy)
	case b.Topic == message.DLQTopic(b.Group):
		what = "dead letters of consumer group " + b.Group
		remedy = deadLetterRemedy
		isDeadLetters = true
	case !message.HoldsCopies(b.Topic) && e.Scope(b.Group).Broadcasting:
		what += ", which broadcasts"
		remedy = e.broadcastRemedy(b, outlastsSubscription)
	case !e.Scope(b.Group).Runs():
		what += ", which has no consumer"
		if deletionFrees := !outlastsSubscription && !message.HoldsCopies(b.Topic); deletionFrees {
			remedy += ", or end the subscription of a retired group (Admin.DeleteSubscription)"
		}
	}
	return holder{what: e.keeps(b.Messages) + " " + what, remedy: remedy, bytes: bytes, isDeadLetters: isDeadLetters}
}

// broadcastRemedy returns what frees the backlog of a broadcasting group. Its members never commit for a subscription.
func (e *Explainer) broadcastRemedy(b retain.Backlog, outlastsSubscription bool) string {
	if e.Subscriptions(e.Scope(b.Group)).Of(b.Topic).State == "" {
		return "let its members consume, or stop them"
	}
	const endsSubscription = "end its subscription (Admin.DeleteSubscription) and do not declare it"
	if outlastsSubscription {
		return cmp.Or(e.maxAgeRemedy(b.Topic), endsSubscription)
	}
	return endsSubscription
}

// pendingHolders returns the scheduled messages, waiting retries and open transactions, by topic.
func (e *Explainer) pendingHolders() (list []holder) {
	for _, sum := range e.Pending() {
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
func (e *Explainer) queueHolders(readers []retain.KeptQueue) (list []holder) {
	st := e.Storage.Store()
	inUse := make(map[string]bool) // their backlogs include their names
	for _, r := range readers {
		if message.IsLightQueue(r.Queue.Topic) {
			inUse[r.Queue.Topic] = true
		}
	}
	light := int64(st.LightQueueCount() - len(inUse))
	for parent, queues := range e.Retention.LiteTopics() {
		n := int64(len(slices.DeleteFunc(queues, func(queue string) bool { return inUse[queue] })))
		light -= n
		if n > 0 {
			what := fmt.Sprintf("the broker holds the offsets of %d lite topics of topic %s", n, parent)
			list = append(list, holder{what: what, remedy: "let idle ones expire sooner (TopicConfig.LiteExpiration)", bytes: n * retain.NameBytes})
		}
	}
	if light > 0 {
		what := fmt.Sprintf("the broker holds the offsets of %d light queues", light)
		for q := range st.Queues() {
			if retain.IsPlainLightQueue(q.Topic) && !inUse[q.Topic] {
				what += ", such as " + q.Topic
				break
			}
		}
		list = append(list, holder{what: what, remedy: "delete those that are no longer used (Admin.DeleteTopic)", bytes: light * retain.NameBytes})
	}
	if compacted := st.CompactedQueues(); len(compacted) > 0 {
		length := func(q store.QueueID) int64 { return st.MaxOffset(q.Topic, q.ID) - st.MinOffset(q.Topic, q.ID) }
		longest := slices.MaxFunc(compacted, func(a, b store.QueueID) int { return cmp.Compare(length(a), length(b)) })
		recent, _ := st.UncompactedBytes(st.Positions().Dispatched, maxCountedBytes) // after an error the others suffice
		if bytes := st.CompactedBytes() + recent - e.heldBytes(compacted); bytes > 0 {
			what := fmt.Sprintf("compacted topics such as %s keep their latest values, and deleted keys for BrokerConfig.TombstoneRetention", longest.Topic)
			const remedy = "delete keys (Table.Delete) and wait for that time, or delete the topic (Admin.DeleteTopic)"
			list = append(list, holder{what: what, remedy: remedy, bytes: bytes})
		}
	}
	return list
}

// settingsHolders returns the topics, groups and subscriptions, if they take notable space.
func (e *Explainer) settingsHolders() []holder {
	topics, groupNames := e.Meta.Topics.All(), e.Groups()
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
		for _, r := range e.Records(group) {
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
func (e *Explainer) heldBytes(queues []store.QueueID) (bytes int64) {
	rules := e.Retention.Rules()
	for _, q := range queues {
		rule := rules[q]
		if rule.Hold {
			st := e.Storage.Store()
			from := max(rule.From, st.MinOffset(q.Topic, q.ID))
			bytes += max(st.MaxOffset(q.Topic, q.ID)-from, 0) * e.meanSize(q, from)
		}
	}
	return bytes
}
