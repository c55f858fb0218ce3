package produce

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Selector picks one of a topic's writable queues.
type Selector = func(*message.Message, []message.Queue) (message.Queue, error)

// Target selects the queue of a send. The zero value uses the message's sharding key,
// or round robin if it has none.
type Target struct {
	Queue    *message.Queue
	Readable bool   // Queue need not be among the route's writable queues; its broker decides
	Movable  bool   // the sharding key avoids a queue that only the route's order configuration lists
	key      string // sharding key
	priority int    // see priorityQueues
	selector Selector
	message  *message.Message // for selector
	first    message.Queue    // chosen by the pipeline for the first attempt; zero = none
}

// fixed reports whether retries must use the same queue.
func (t Target) fixed() bool { return t.Queue != nil || t.selector != nil || t.key != "" }

// publishRoute returns the queues that a send may enter. An unknown topic uses the brokers
// of the auto-creation template. That result is not cached, so the next send sees the
// real route. Java: tryToFindTopicPublishInfo.
func (p *Producer) publishRoute(ctx context.Context, out *outgoing) ([]message.Queue, error) {
	topic := out.req.Topic
	route, err := p.client.Probe(ctx, topic)
	if err == nil {
		if len(route.Publish) == 0 {
			is := []error{protocol.ErrNoRoute}
			if route.MissesMaster() {
				is = append(is, client.ErrNoMaster)
			}
			return nil, protocol.Tagged(fmt.Sprintf("topic %q has no writable queue with a master: %s: %v",
				topic, unwritable(route), protocol.ErrNoRoute), is...)
		}
		if out.target.fixed() {
			return route.Publish, nil
		}
		return priorityQueues(route, out.target.priority), nil
	}
	if !errors.Is(err, protocol.ErrNoRoute) {
		return nil, err
	}
	if p.client.Cached(message.AutoCreateTopic) != nil {
		p.refreshRoute(ctx, message.AutoCreateTopic) // a sharding key needs the queues that the topic will have
	}
	template, terr := p.client.Route(ctx, message.AutoCreateTopic)
	if terr != nil {
		return nil, client.Explain(ctx, err)
	}
	var queues []message.Queue
	for _, q := range template.Publish {
		if q.QueueID < p.cfg.DefaultTopicQueues {
			queues = append(queues, message.Queue{Topic: topic, BrokerName: q.BrokerName, QueueID: q.QueueID})
		}
	}
	if len(queues) > 0 {
		return queues, nil
	}
	err = client.Explain(ctx, err)
	if template.MissesMaster() {
		return nil, protocol.Tagged(err.Error()+"; the brokers that could create it have no master either", err, client.ErrNoMaster)
	}
	return nil, err
}

// unwritable explains why each broker group of a route accepts no sends.
func unwritable(route *client.Route) string {
	var why []string
	for _, q := range route.Queues {
		switch {
		case q.Perm&protocol.PermWrite == 0:
			why = append(why, q.BrokerName+" has no write permission (Admin.AddWritePerm, or TopicConfig.Perm)")
		case q.WriteQueues == 0:
			why = append(why, q.BrokerName+" has no write queues (TopicConfig.WriteQueues)")
		default:
			why = append(why, q.BrokerName+" has no master now")
		}
	}
	return strings.Join(why, "; ")
}

// refreshRoute reloads a route. On failure the cached one stays.
func (p *Producer) refreshRoute(ctx context.Context, topic string) {
	if _, _, err := p.client.Refresh(ctx, topic); err != nil {
		p.log.Debug("route not refreshed", "topic", topic, "err", err)
	}
}

// choose picks the queue for a send; failed is the broker of the last attempt.
func (p *Producer) choose(out *outgoing, queues []message.Queue, failed string) (message.Queue, error) {
	c := out.target
	switch {
	case c.Queue != nil:
		switch {
		case slices.Contains(queues, *c.Queue):
		case p.masterless(*c.Queue):
			return message.Queue{}, fmt.Errorf("broker %s has %w", c.Queue.BrokerName, client.ErrNoMaster)
		default:
			return message.Queue{}, fmt.Errorf("%w: queue %v is not a writable queue of its topic", protocol.ErrIllegalMessage, *c.Queue)
		}
		return *c.Queue, nil
	case c.selector != nil:
		q, err := callSelector(c.selector, c.message, slices.Clone(queues))
		if err != nil {
			return message.Queue{}, err
		}
		if !slices.Contains(queues, q) {
			return message.Queue{}, fmt.Errorf("%w: the QueueSelector chose %v, which is not a writable queue of the topic", protocol.ErrIllegalMessage, q)
		}
		if c.key != "" { // the selector is a proxy's hash
			q = withLowestPriority(p.client.Cached(q.Topic), queues, q)
		}
		return q, nil
	case c.key != "":
		if c.Movable {
			queues = p.avoidUnwritable(out.req.Topic, c.key, queues)
		}
		return withLowestPriority(p.client.Cached(out.req.Topic), queues, queueOfKey(c.key, queues)), nil
	case out.shareable && failed == "" && !p.cfg.RotateEach:
		return p.stickyQueue(out.req.Topic, queues, len(out.req.Body)+len(out.req.Properties), out.req.BornTime), nil
	}
	return p.nextQueue(out.req.Topic, queues, failed), nil
}

// avoidUnwritable returns the writable queues of topic if key's queue is not among them, otherwise queues.
func (p *Producer) avoidUnwritable(topic, key string, queues []message.Queue) []message.Queue {
	if route := p.client.Cached(topic); route != nil && route.OrderConf != "" {
		if writable := route.Writable(); len(writable) > 0 && !slices.Contains(writable, queueOfKey(key, queues)) {
			return writable
		}
	}
	return queues
}

func queueOfKey(key string, queues []message.Queue) message.Queue {
	h := fnv.New32a()
	h.Write([]byte(key)) // never fails
	return queues[h.Sum32()%uint32(len(queues))]
}

// nextQueue chooses round robin among the healthy brokers. queues is not empty.
func (p *Producer) nextQueue(topic string, queues []message.Queue, failed string) message.Queue {
	if len(queues) == 1 {
		return queues[0]
	}
	table := p.faults.table.Load()
	var now time.Time
	if table.cfg.Enabled { // otherwise Select ignores the time
		now = time.Now()
	}
	q, _ := table.Select(queues, failed, p.rotationOf(topic).next, now)
	return q
}

func callSelector(s Selector, m *message.Message, queues []message.Queue) (q message.Queue, err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: the QueueSelector panicked: %v", protocol.ErrIllegalMessage, r)
		}
	}()
	return s(m, queues)
}

// rotationOf returns a topic's rotation, which all senders share.
func (p *Producer) rotationOf(topic string) *rotation {
	r, ok := p.rotations.Load(topic)
	if !ok {
		r, _ = p.rotations.LoadOrStore(topic, &rotation{next: fault.NewCounter(int32(rand.Uint32()))})
	}
	return r.(*rotation)
}

// renewRoute reloads a route that seems stale. Concurrent callers share one lookup.
func (p *Producer) renewRoute(ctx context.Context, topic string) (changed bool) {
	changed, err := p.client.Renew(ctx, topic)
	if errors.Is(err, protocol.ErrNoRoute) { // the topic may be auto-created
		changed, err = p.client.Renew(ctx, message.AutoCreateTopic)
	}
	if err != nil {
		p.log.Debug("route not refreshed", "topic", topic, "err", err)
	}
	return changed
}

// masterless reports whether q is unwritable only for lack of a master.
func (p *Producer) masterless(q message.Queue) bool {
	route := p.client.Cached(q.Topic)
	return route != nil && route.Masterless(q)
}

// DisableAutoCreate keeps sends from creating topics. Call it before Start.
func (p *Producer) DisableAutoCreate() { p.cfg.DefaultTopicQueues = 0 }

// template returns the topic from which a broker may create a missing one. A missing
// topic cannot be its own template.
func (p *Producer) template(topic string) string {
	if p.cfg.DefaultTopicQueues == 0 {
		return topic
	}
	return message.AutoCreateTopic
}
