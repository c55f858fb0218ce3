package registrar

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// spreadWait is how long the send that created a topic waits for the other masters.
	spreadWait = 250 * time.Millisecond
	// spreadTimeout limits one request to another master.
	spreadTimeout = 3 * time.Second
)

// autoTopics are the topics that sends have created at this broker since its start.
type autoTopics struct {
	mu      sync.Mutex            // guards the maps and their values; leaf
	pending map[string]*autoTopic // being created and registered
	created map[string]*autoTopic
}

// autoTopic is a topic to be created on every master that has its template.
type autoTopic struct {
	name, template string
	queues         int                  // as the sender requested
	config         protocol.TopicConfig // as created here
	masters        map[string]master    // by broker group: those not yet known to have it
	done           map[string]bool      // broker groups that have it
}

// master is another broker group that allows auto-creation.
type master struct {
	cluster, addr string
	template      protocol.QueueData
}

// SpreadTopic runs create, which creates a topic from a template and registers it, and
// then creates the topic on the other masters that have the template. Name servers get
// the route of all these masters at once, so sharding keys do not move meanwhile.
//
// Differs: in RocketMQ a topic exists only where producers sent before they learned its route.
func (r *Registrar) SpreadTopic(name, template string, queues int, create func() error) error {
	t := &autoTopic{name: name, template: template, queues: queues, masters: map[string]master{}, done: map[string]bool{r.env.Name: true}}
	if _, exists := r.cfg.Topics.Get(name); exists || message.IsRetryTopic(name) || !r.auto.begin(t) {
		return create()
	}
	err := create()
	config, created := r.cfg.Topics.Get(name)
	if !r.auto.end(t, config, created) {
		return err
	}
	done := make(chan struct{})
	r.env.Tasks.Go(func(ctx context.Context) {
		defer close(done)
		r.createElsewhere(ctx, []*autoTopic{t})
	})
	select {
	case <-done:
	case <-time.After(spreadWait):
	}
	return err
}

// SpreadAgain offers the auto-created topics to the masters that have missed them: those
// that failed, were down or have joined since. A topic that was changed is left alone.
func (r *Registrar) SpreadAgain(ctx context.Context) {
	if !r.cfg.Self().Master {
		return
	}
	byTemplate := make(map[string][]*autoTopic)
	r.auto.mu.Lock()
	for name, t := range r.auto.created {
		if r.hasChanged(t) {
			delete(r.auto.created, name)
			continue
		}
		t.masters = make(map[string]master)
		byTemplate[t.template] = append(byTemplate[t.template], t)
	}
	r.auto.mu.Unlock()
	for template, topics := range byTemplate {
		_ = r.Each(ctx, func(ctx context.Context, server protocol.Handler) error { // the registration reports failures
			masters, err := mastersOf(ctx, server, template)
			r.auto.addMasters(masters, topics...)
			return err
		})
		r.createElsewhere(ctx, topics)
	}
}

// hasChanged reports whether a topic was changed or deleted since its creation.
func (r *Registrar) hasChanged(t *autoTopic) bool {
	config, _ := r.cfg.Topics.Get(t.name)
	return config.Incarnation != t.config.Incarnation || topics.ForOthers(config)[0] != topics.ForOthers(t.config)[0]
}

// announceTopics gives a name server the whole routes of the pending topics among
// configs, before a registration shows it this broker's part. It returns no refusals,
// because the topics spread without that too.
func (r *Registrar) announceTopics(ctx context.Context, l *link, configs []protocol.TopicConfig) error {
	if l.returning { // it serves no routes until its brokers have registered
		return nil
	}
	byTemplate := make(map[string]map[string]master)
	for _, t := range r.auto.pendingAmong(configs) {
		var err error
		masters, known := byTemplate[t.template]
		if !known {
			masters, err = mastersOf(ctx, l.conn, t.template)
			byTemplate[t.template] = masters
		}
		r.auto.addMasters(masters, t)
		if len(masters) > 1 {
			q := &protocol.RegisterTopicRequest{Topic: t.name}
			for _, m := range masters {
				q.Queues = append(q.Queues, m.queuesOf(t))
			}
			_, err = protocol.Call(ctx, l.conn, q)
		}
		if _, refused := errors.AsType[*protocol.Error](err); err != nil && !refused {
			return err
		}
	}
	return nil
}

// mastersOf returns the masters to which a producer may send an unknown topic.
func mastersOf(ctx context.Context, server protocol.Handler, template string) (map[string]master, error) {
	resp, err := protocol.Call(ctx, server, &protocol.GetRouteRequest{Topic: template})
	if err != nil {
		return nil, err
	}
	masters := make(map[string]master)
	for _, q := range resp.Route.Queues {
		const needed = protocol.PermWrite | protocol.PermInherit
		i := slices.IndexFunc(resp.Route.Brokers, func(b protocol.BrokerData) bool { return b.BrokerName == q.BrokerName })
		if i < 0 || q.Perm&needed != needed || q.WriteQueues <= 0 {
			continue
		}
		if b := resp.Route.Brokers[i]; b.Addrs[protocol.MasterID] != "" {
			masters[q.BrokerName] = master{b.Cluster, b.Addrs[protocol.MasterID], q}
		}
	}
	return masters, nil
}

// queuesOf returns the queues that the master gives t. See topics.Table.AutoCreate.
func (m master) queuesOf(t *autoTopic) protocol.QueueData {
	q := m.template
	q.WriteQueues = min(q.WriteQueues, t.queues)
	q.ReadQueues, q.Perm = q.WriteQueues, q.Perm&^protocol.PermInherit
	return q
}

// createElsewhere creates topics on their known masters.
func (r *Registrar) createElsewhere(ctx context.Context, topics []*autoTopic) {
	masters, missing := make(map[string]master), make(map[string][]*autoTopic)
	r.auto.mu.Lock()
	for _, t := range topics {
		for group, m := range t.masters {
			masters[group], missing[group] = m, append(missing[group], t)
		}
	}
	r.auto.mu.Unlock()
	err := node.Each(slices.Collect(maps.Keys(masters)), func(group string) error {
		if err := r.createAt(ctx, masters[group], missing[group]); err != nil {
			return fmt.Errorf("%s: %w", group, err)
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		r.env.Log.Warn("auto-created topics are not on every master yet", "err", err)
	}
}

// createAt stops at the first failure.
func (r *Registrar) createAt(ctx context.Context, m master, topics []*autoTopic) error {
	group := m.template.BrokerName
	dialCtx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	conn, err := r.cfg.Transport.DialBroker(dialCtx, protocol.Dial{Node: r.env.Node(), Addr: m.addr, Cluster: m.cluster, Broker: group})
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, t := range topics {
		if r.hasChanged(t) {
			continue
		}
		q := m.queuesOf(t)
		ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
		_, err := conn.CreateTopic(ctx, &protocol.CreateTopicRequest{
			Template: t.template,
			Config:   protocol.TopicConfig{Name: t.name, ReadQueues: q.ReadQueues, WriteQueues: q.WriteQueues, Perm: q.Perm, SysFlag: q.SysFlag},
		})
		cancel()
		if err != nil {
			return err
		}
		r.auto.mu.Lock()
		t.done[group] = true
		r.auto.mu.Unlock()
	}
	return nil
}

// begin reports false if another send is creating the topic.
func (a *autoTopics) begin(t *autoTopic) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending[t.name] != nil {
		return false
	}
	a.pending[t.name] = t
	return true
}

// end reports whether the topic was created and other masters are known to need it.
func (a *autoTopics) end(t *autoTopic, config protocol.TopicConfig, created bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.pending, t.name)
	if created {
		t.config, a.created[t.name] = config, t
	}
	return created && len(t.masters) > 0
}

func (a *autoTopics) pendingAmong(configs []protocol.TopicConfig) (topics []*autoTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range configs {
		if t := a.pending[c.Name]; t != nil {
			topics = append(topics, t)
		}
	}
	return topics
}

func (a *autoTopics) addMasters(masters map[string]master, topics ...*autoTopic) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, t := range topics {
		for group, m := range masters {
			if !t.done[group] {
				t.masters[group] = m
			}
		}
	}
}
