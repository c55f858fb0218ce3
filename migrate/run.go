package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// migration is one attempt of Run. After a temporary error the next one starts over, exactly as a
// later Run would.
type migration struct {
	Options
	*reporter
	source, target *cluster

	topics         []string // sorted
	groups         map[string]*group
	readers        map[string]map[string]bool         // by topic: its consumer groups, selected or not
	targetKeeps    map[[2]string]bool                 // its subscriptions before this run, by group and topic; nil if it records none
	sourceProgress map[message.Queue][]*groupProgress // by source queue
	copiers        map[string][]*queueCopier          // by topic, in the order of cluster.queues
	tables         map[string]table                   // by topic: what the compacted queues of the source hold
	timers         *timers

	selected      map[string]bool // Options.Topics and the light queues with their messages
	lightBacklogs []*lightBacklog
	lightIndex    lightIndex // of the source
}

func (m *migration) run(ctx context.Context) error {
	again := m.target.loaded
	if err := m.connect(ctx); err != nil {
		return err
	}
	if again { // a target that responds again may only now read a send that had timed out
		if err := node.Sleep(ctx, restartDelay); err != nil {
			return err
		}
	}
	if err := inOrder(ctx, m.readGroups, m.selectTopics); err != nil {
		return err
	}
	if m.DryRun {
		return m.copyAll(ctx)
	}
	return m.withLease(ctx, func(ctx context.Context) error {
		return inOrder(ctx, m.target.load, m.target.awaitReadable, m.copyAll) // the last holder may have created topics
	})
}

// copyAll copies the chosen topics.
func (m *migration) copyAll(ctx context.Context) error {
	// Offsets are read before messages, so that none is beyond the copies. The target's timers are
	// listed before its queues are read, and the source's before the last copy: a timer that fires
	// in between is then found in its queue.
	return inOrder(ctx,
		m.readProgress, m.findTransactions, m.listTargetTimers, m.plan, m.checkConsumers, m.create, m.beginSubscriptions,
		m.copyMessages, m.copyTimers, m.findLightBacklogs, m.copyMessages, m.dropExpiredProgress, m.replayDeletions, m.replayRecalls, m.finish)
}

// inOrder runs the steps until one fails.
func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) connect(ctx context.Context) error {
	for _, s := range []*cluster{m.source, m.target} {
		if err := s.load(ctx); err != nil {
			return err
		}
	}
	if b := m.source.sharedWith(m.target); b != nil && m.source.ns == m.target.ns {
		return fmt.Errorf("%w: source broker %s at %s and target broker %[2]s at %[4]s are the same broker; choose another target or namespace, or %s",
			protocol.ErrInvalidConfig, b.name, b.addr, m.target.broker(b.name).addr, client.AdvertiseFix)
	}
	return each(ctx, slices.Concat(m.source.brokers, m.target.brokers), (*broker).verify)
}

// selectTopics selects the topics, and drops the consumer groups that read none of them.
func (m *migration) selectTopics(ctx context.Context) error {
	all := m.source.topicNames()
	if err := m.source.checkSelection(ctx, m.Topics); err != nil {
		return err
	}
	selected := setOf(m.Topics)
	m.selected = selected
	for topic := range m.readers {
		if len(m.Topics) > 0 && message.IsLightQueue(topic) && !lite.IsQueue(topic) {
			found, err := m.source.lightQueueHas(ctx, topic, selected)
			if err != nil {
				return err
			}
			selected[topic] = found
		}
	}
	for name, g := range m.groups {
		chosen := selected[message.RetryTopic(name)] || selected[message.DLQTopic(name)]
		for topic := range g.reads {
			chosen = chosen || selected[lite.Topic(topic).Owner()]
		}
		if m.inTargetNamespace(name) || len(m.Topics) > 0 && !chosen {
			delete(m.groups, name)
		}
	}
	for _, topic := range all {
		owner, internal := groupOf(topic)
		wanted := len(m.Topics) == 0 || selected[topic] || internal && m.groups[owner] != nil
		if _, _, pop := m.popRetriesIn(topic); pop || m.inTargetNamespace(topic) || !wanted {
			continue
		}
		if err := m.target.checkNewName(topic); err != nil {
			m.reportMissing("topic %s: %v", topic, err)
		} else if m.source.checkReadable(ctx, m.reporter, topic) {
			m.topics = append(m.topics, topic)
			m.count(topic, Count{}, Count{})
		}
	}
	return each(ctx, m.topics, func(topic string, ctx context.Context) error {
		if err := m.source.checkPresent(ctx, topic); err != nil {
			return err
		}
		return m.target.checkPresent(ctx, topic)
	})
}

// inTargetNamespace reports whether a name at the source belongs to a target namespace in the same cluster.
func (m *migration) inTargetNamespace(name string) bool {
	return m.target.ns.Contains(m.source.ns.Wrap(name)) && m.source.sharedWith(m.target) != nil
}

// migrates reports whether selectTopics has selected a topic.
func (m *migration) migrates(topic string) bool {
	_, found := slices.BinarySearch(m.topics, topic)
	return found
}

// checkNewName fails for a name that no user's topic can have at the cluster, such as a broker group's.
func (cl *cluster) checkNewName(topic string) error {
	err := message.ValidateTopic(cl.ns.Wrap(topic))
	for _, b := range cl.brokers {
		if err == nil && message.IsSystemTopic(cl.ns.Wrap(topic), b.clusterName, b.name) {
			err = fmt.Errorf("it is a system topic at the %s; copy it with export, and import it into another topic", cl.role)
		}
	}
	return err
}

// checkSelection fails for a topic that the cluster does not have. An empty list selects all, so it
// fails if any broker group is down: the others may lack some of its topics.
func (cl *cluster) checkSelection(ctx context.Context, topics []string) error {
	if len(topics) == 0 {
		return each(ctx, cl.brokers, func(b *broker, ctx context.Context) error {
			return cl.checkBrokersOf(ctx, b.clusterName) // each broker has a topic of that name
		})
	}
	all := cl.topicNames()
	for _, topic := range topics {
		if _, found := slices.BinarySearch(all, topic); !found {
			hint := ""
			if similar := client.SimilarNames(topic, all); len(similar) > 0 {
				hint = "; did you mean " + strings.Join(similar, " or ") + "?"
			}
			return fmt.Errorf("%w: the %s has no topic %.130q, or it is a system topic%s", protocol.ErrNotFound, cl.role, topic, hint)
		}
	}
	return nil
}

// checkReadable reports whether a topic can be read, and records what cannot.
func (cl *cluster) checkReadable(ctx context.Context, rep *reporter, topic string) bool {
	for _, b := range cl.brokers {
		c, ok := b.topics[topic]
		if ok && c.Perm&protocol.PermRead == 0 {
			rep.reportMissing("topic %s: it is not readable at %s; give it the read permission", topic, b.name)
			return false
		}
		for id := c.ReadQueues; id < c.WriteQueues; id++ {
			if end, err := (queue{b, topic, id}).end(ctx); err != nil || end > 0 { // in doubt it has messages
				rep.reportMissing("topic %s: only %d of its %d queues at %s are readable; raise its read queues", topic, c.ReadQueues, c.WriteQueues, b.name)
				break
			}
		}
	}
	return true
}

// findTransactions reports the open transactions. Only their producers can decide them.
func (m *migration) findTransactions(ctx context.Context) error {
	return each(ctx, m.source.brokers, func(b *broker, ctx context.Context) error {
		name := func(wireTopic, id, producers string) {
			if topic, ok := b.userTopic(wireTopic); ok && m.migrates(topic) {
				m.reportMissingMessage("open transaction %s of topic %s: let producer group %s decide it, and run again", id, topic, producers)
			}
		}
		if b.apache {
			return b.halfMessages(ctx, name)
		}
		for q := (protocol.ListTransactionsRequest{}); ; {
			page, err := call(ctx, b, new(q))
			if rejected(err) { // a release without transactions
				return nil
			} else if err != nil {
				return err
			}
			for _, t := range page.Transactions {
				name(t.Topic, t.TransactionID, t.ProducerGroup)
			}
			if q.After = page.Next; q.After == 0 {
				return nil
			}
		}
	})
}

// create creates the target's topics and groups, and gives each copier without a queue a free one.
func (m *migration) create(ctx context.Context) error {
	for _, topic := range m.topics {
		scanned := m.target.queues(topic)
		if err := m.createTopic(ctx, topic); err != nil {
			return err
		}
		copiers, queues := m.copiers[topic], m.target.queues(topic)
		if err := m.checkAdded(ctx, scanned, queues); err != nil {
			return err
		}
		taken := make(map[queue]bool)
		for _, qc := range copiers {
			taken[qc.to] = true
		}
		for _, exact := range []bool{true, false} {
			for i, qc := range copiers {
				if qc.to.broker != nil || exact && taken[queues[i]] {
					continue
				}
				if !exact {
					i = slices.IndexFunc(queues, func(q queue) bool { return !taken[q] })
				}
				qc.to, taken[queues[i]] = queues[i], true
			}
		}
		for i, qc := range copiers {
			if _, internal := groupOf(topic); !internal && qc.to != queues[i] && qc.reader.end > qc.reader.first {
				m.warn("topic %s: queue numbers have changed since an earlier run, so a sharding key may select another queue than its backlog is in", topic)
			}
		}
		if err := m.warnOfPriorities(ctx, topic); err != nil {
			return err
		}
	}
	m.reportLostOffsets()
	return m.writeGroups(ctx)
}

// errUnscanned makes a run start over.
var errUnscanned = errors.New("a queue that was not readable has messages")

// checkAdded fails if a topic has grown by a queue that it had before, which may hold copies.
func (m *migration) checkAdded(ctx context.Context, scanned, now []queue) error {
	if len(scanned) == 0 || len(scanned) == len(now) || m.DryRun {
		return nil
	}
	for _, q := range now {
		if slices.Contains(scanned, q) {
			continue
		}
		if end, err := q.end(ctx); err != nil {
			return err
		} else if end > 0 {
			return fmt.Errorf("%v: %w", q, errUnscanned)
		}
	}
	return nil
}

// allCopiers returns the copiers of all topics.
func (m *migration) allCopiers() (all []*queueCopier) {
	for _, topic := range m.topics {
		all = append(all, m.copiers[topic]...)
	}
	return all
}

// finish reads the copies back, sets the offsets and compares the counts.
func (m *migration) finish(ctx context.Context) error {
	defer func() {
		for q, consumers := range m.sourceProgress {
			for _, gp := range consumers {
				if !gp.onlyLite(q.Topic, m.source) {
					m.countGroup(gp.name, gp.remaining, 0)
				}
			}
		}
	}()
	m.warnOfHashes()
	if m.DryRun {
		for _, qc := range m.allCopiers() {
			m.count(qc.from.topic, Count{Source: qc.read, Target: qc.present}, Count{})
		}
		return nil
	}
	checks, err := m.translateOffsets(ctx)
	if err != nil {
		return err
	}
	if err := inOrder(ctx, m.restoreSubscriptions, m.endSubscriptions, m.compareLightBacklogs); err != nil {
		return err
	}
	if err := each(ctx, m.topics, m.compareTable); err != nil {
		return err
	}
	for _, topic := range m.topics {
		var c Count
		shrinks, others := false, int64(0)
		for _, qc := range m.copiers[topic] {
			c.add(Count{Source: qc.read, Target: qc.found + qc.elsewhere})
		}
		for _, check := range checks[topic] {
			shrinks, others = shrinks || check.compacted() || check.expired, others+check.others
		}
		if others > 0 && len(m.tables[topic]) == 0 {
			m.warn("topic %s also has %d messages at the target that are not known as the source's", topic, others)
		}
		c.Target = min(c.Target, c.Source) // the source may have compacted some
		m.count(topic, c, Count{})
		switch {
		case c.Target >= c.Source:
		case shrinks:
			m.warn("topic %s: retention or compaction at the target has deleted %d of the %d messages", topic, c.Source-c.Target, c.Source)
		default:
			m.reportMissing("topic %s: %d of its %d messages are not at the target", topic, c.Source-c.Target, c.Source)
		}
	}
	m.warnOfPending()
	return m.saveCheckpoints(ctx)
}
