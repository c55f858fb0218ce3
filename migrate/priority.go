package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// A message's priority is the place of its queue among those of one broker.

const typePriority = "PRIORITY"

// queueOrder has the brokers at which queue 0 of a topic has the highest priority.
type queueOrder map[string]bool

// queueOrder reads the route of a priority topic, as a producer does.
func (cl *cluster) queueOrder(ctx context.Context, topic string) (queueOrder, error) {
	hasPriorities := false
	for _, q := range cl.queues(topic) {
		hasPriorities = hasPriorities || q.priorities() > 0
	}
	if !hasPriorities {
		return nil, nil
	}
	lookup, cancel := context.WithTimeout(ctx, cl.cfg.Timeout)
	defer cancel()
	route, _, err := cl.client.Refresh(lookup, cl.ns.Wrap(topic))
	if errors.Is(err, protocol.ErrNoRoute) { // a dry run has not created it
		return nil, nil
	}
	if err != nil {
		return nil, cl.errorf("%s: route of topic %s: %w", cl.role, topic, err)
	}
	order := make(queueOrder)
	for _, data := range route.Queues {
		order[data.BrokerName] = data.SysFlag&protocol.SysFlagReversePriorities != 0
	}
	return order, nil
}

// priorityOf returns the priority of a queue's messages, which is 0 in a topic of another type.
func (o queueOrder) priorityOf(q queue) int { return o.place(q, q.id) }

// queueFor returns the queue of a priority at the broker of q.
func (o queueOrder) queueFor(q queue, priority int) queue {
	q.id = o.place(q, priority)
	return q
}

// place converts between a priority and the ID of its queue, in either direction.
func (o queueOrder) place(q queue, n int) int {
	last := max(q.priorities()-1, 0)
	if o[q.name] {
		return last - min(n, last)
	}
	return min(n, last)
}

// messageType returns the type of the queue's topic, or "".
func (q queue) messageType() string {
	kind := q.topics[q.topic].Attributes.Map()[attrType]
	if kind == typeUnspecified {
		return ""
	}
	return kind
}

// priorities returns how many the queue's topic has at its broker. In a compacted topic the key selects the queue.
func (q queue) priorities() int {
	c := q.topics[q.topic]
	if !strings.Contains(string(c.Attributes), `"`+attrType+`":"`+typePriority+`"`) || isCompacted(c) {
		return 0
	}
	return min(c.ReadQueues, cmp.Or(c.WriteQueues, c.ReadQueues))
}

// isKeyed reports whether the line has an order to keep. Producers give such a message the lowest priority.
func (l *line) isKeyed() bool {
	return l.ShardingKey != "" || l.Properties[lite.Property] != "" || l.Reserved[lite.Property] != ""
}

func (l *line) checkPriority() error {
	switch {
	case l.Priorities < 0 || l.Priorities > maxQueues:
		return fmt.Errorf("priorities is %d, must be 0 to %d", l.Priorities, maxQueues)
	case l.Priority == nil:
	case *l.Priority < 0 || *l.Priority >= maxQueues:
		return fmt.Errorf("the priority is %d, must be 0 to %d", *l.Priority, maxQueues-1)
	case *l.Priority > 0 && l.isKeyed():
		return errors.New("it has a priority and a sharding key or lite topic, and each selects the queue; remove one")
	}
	return nil
}

// byPriority returns the queue of a line's priority at the broker of to.
func (im *importer) byPriority(l *line, to queue) queue {
	order, priorities := im.orders[l.Topic], to.priorities()
	if priorities == 0 {
		if l.Priority != nil {
			im.warn("topic %s is not a priority topic at the target, so the priorities of its lines have no effect", l.Topic)
		}
		return to
	}
	id, err := strconv.Atoi(l.Properties[propPriority])
	switch {
	case l.Priority != nil:
		if *l.Priority >= priorities {
			im.warn("topic %s has only %d priorities at the target, so lines with a higher one get the highest", l.Topic, priorities)
		}
		return order.queueFor(to, *l.Priority)
	case l.isKeyed():
	case err == nil && id >= 0:
		to.id = min(id, priorities-1)
		return to
	case l.Queue != nil && l.MessageType == "": // an export of an earlier release has the priority only there
		im.warn("topic %s: lines with a queue but no priority keep their queue, and get its priority; "+
			"if they are not from a priority topic, add \"priority\":0 to them", l.Topic)
		to.id = min(*l.Queue, priorities-1)
		return to
	}
	return order.queueFor(to, 0)
}

// warnOfPriorities reports a priority topic whose copies enter queues with other priorities.
func (m *migration) warnOfPriorities(ctx context.Context, topic string) error {
	source, err := m.source.queueOrder(ctx, topic)
	if err != nil || source == nil {
		return err
	}
	target, err := m.target.queueOrder(ctx, topic)
	if err != nil {
		return err
	}
	for _, qc := range m.copiers[topic] {
		if source.priorityOf(qc.from) != target.priorityOf(qc.to) {
			m.warn("topic %s: some messages get another priority, because the target has other broker groups, queues or settings; "+
				"export and import keep the priorities", topic)
		}
	}
	return nil
}
