package rmqtest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// handlersWithin is how long Shutdown waits for handlers that run.
const handlersWithin = 10 * time.Second

// Consumer returns an official push consumer. Call Subscribe, then Start. opts override the name
// servers, the instance name and the group.
//
// Start first checks the routes of the subscribed topics and creates the group's retry topic. It
// can be repeated after a failure. Shutdown starts no more handlers, and waits up to 10 s for
// running ones.
//
// A group without a committed offset starts at consumer.ConsumeFromFirstOffset, unless opts set
// another position. With the official default, ConsumeFromLastOffset, a broadcasting consumer
// misses the messages of its first half second.
//
// A handler's panic is logged with t.Log. The official client ignores it, so the message is neither
// consumed nor redelivered. A failed test also logs the last error that a handler returned.
func Consumer(t testing.TB, c *pocketmq.Cluster, group string, opts ...consumer.Option) rocketmq.PushConsumer {
	t.Helper()
	p := &pushConsumer{member: newMember(t, c, group, opts)}
	p.wrap = alwaysWrapped
	p.create = func(all []consumer.Option) (official, error) {
		made, err := rocketmq.NewPushConsumer(all...)
		if err == nil {
			p.PushConsumer = made
		}
		return made, err
	}
	if err := p.renew(); err != nil {
		t.Fatalf("rmqtest: create a consumer of group %s: %v", group, err)
	}
	p.endsWith(t)
	return p
}

// PullConsumer is [Consumer] for an official pull consumer. Call Subscribe or Assign, then Start.
func PullConsumer(t testing.TB, c *pocketmq.Cluster, group string, opts ...consumer.Option) rocketmq.PullConsumer {
	t.Helper()
	p := &pullConsumer{member: newMember(t, c, group, opts)}
	p.wrap = wrappedOnce
	p.create = func(all []consumer.Option) (official, error) {
		made, err := rocketmq.NewPullConsumer(all...)
		if err == nil {
			p.PullConsumer = made
		}
		return made, err
	}
	if err := p.renew(); err != nil {
		t.Fatalf("rmqtest: create a pull consumer of group %s: %v", group, err)
	}
	p.endsWith(t)
	return p
}

// Commit makes a started [Consumer] send its offsets now. By itself it sends them 10 s after its
// start and then every 5 s. Commit does not wait for them to arrive; Cluster.WaitGroup does. A test
// that needs the offsets calls both before Shutdown, whose own commits can be lost. A pull
// consumer has PersistOffset instead. Any failure ends the test.
func Commit(t testing.TB, co rocketmq.PushConsumer) {
	t.Helper()
	p, ok := co.(*pushConsumer)
	if !ok {
		t.Fatalf("rmqtest: Commit takes a consumer of rmqtest.Consumer, not a %T", co)
	}
	defer p.take()()
	committer, ok := p.current.(interface{ PersistConsumerOffset() error })
	if !ok {
		t.Fatalf("rmqtest: this version of the official client cannot commit on request")
	}
	if err := committer.PersistConsumerOffset(); err != nil {
		t.Fatalf("rmqtest: commit the offsets of group %s, whose consumer must be running: %v", p.set.group, err)
	}
}

// official is what both kinds of official consumers can do.
type official interface {
	Start() error
	Shutdown() error
	Unsubscribe(topic string) error
}

// member is what both kinds of consumers have in common.
//
// An official consumer that failed to start is unusable: its next Start and its Shutdown panic,
// because their state was never created. So it is abandoned and replaced by one with the same
// options, client id and subscriptions. It leaves only its trace goroutine, which is stopped here.
// It has registered nothing, or has shut itself down.
type member struct {
	t       testing.TB
	cluster *pocketmq.Cluster
	opts    []consumer.Option
	set     settings
	wrap    func(namespace, name string) string // the official one's wrapping of names
	create  func([]consumer.Option) (official, error)
	wait    time.Duration         // for handlers
	lastErr atomic.Pointer[error] // of a handler; the official client does not send it to the broker

	turn    chan struct{} // serializes Start, Shutdown and Subscribe; guards the fields below
	current official
	stale   bool // current failed, or knows a topic that is unsubscribed
	calls   []call
	started bool

	mu       sync.Mutex    // guards the fields below; leaf
	closed   bool          // set with the turn
	running  int           // handlers
	finished chan struct{} // closed by the last handler that ends after closed; nil before that, or without any
}

// call is a call on an official consumer before its start, kept to be repeated on its replacement.
type call struct {
	subscription bool
	topic        string // of a subscription, without the namespace
	do           func() error
}

func newMember(t testing.TB, c *pocketmq.Cluster, group string, opts []consumer.Option) *member {
	t.Helper()
	ready(t, c)
	m := &member{t: t, cluster: c, wait: handlersWithin, turn: make(chan struct{}, 1)}
	m.opts = slices.Concat([]consumer.Option{
		ownConnections[consumer.Option](),
		consumer.WithNsResolver(resolver{c}),
		consumer.WithInstance(instanceName(t)),
		consumer.WithGroupName(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
	}, opts, []consumer.Option{readSettings[consumer.Option](&m.set)})
	return m
}

// take waits for the turn, and returns the function that releases it.
func (m *member) take() (release func()) {
	m.turn <- struct{}{}
	return func() { <-m.turn }
}

// renew creates an official consumer, replacing the current one, if any. The caller has the turn,
// or is the only user.
func (m *member) renew() error {
	if m.current != nil {
		m.set.endTraces()
	}
	var made official
	var err error
	tracing.during(m.cluster, func() { made, err = m.create(m.opts) })
	if err != nil {
		return err
	}
	m.current = made
	for _, c := range m.calls {
		if err := c.do(); err != nil {
			return err
		}
	}
	m.stale = false
	return nil
}

// apply runs a call on the official consumer, and again on each replacement.
func (m *member) apply(c call) error {
	defer m.take()()
	if err := m.usable(); err != nil {
		return err
	}
	if err := c.do(); err != nil {
		return err
	}
	if c.subscription {
		m.forget(c.topic) // the new one has replaced it
	} else if m.started {
		return nil
	}
	m.calls = append(m.calls, c)
	return nil
}

// usable renews the official consumer if it is unusable.
func (m *member) usable() error {
	if !m.stale || m.isClosed() {
		return nil
	}
	if err := m.renew(); err != nil {
		return fmt.Errorf("rmqtest: create a consumer of group %s to replace one that did not start: %w", m.set.group, err)
	}
	return nil
}

// forget drops the subscription of a topic.
func (m *member) forget(topic string) {
	m.calls = slices.DeleteFunc(m.calls, func(c call) bool { return c.subscription && c.topic == topic })
}

// unsubscribe forgets a topic. An official consumer that has not started yet would look for it
// anyway, and would not start.
func (m *member) unsubscribe(topic string) error {
	defer m.take()()
	if err := m.current.Unsubscribe(topic); err != nil {
		return err
	}
	m.forget(topic)
	m.stale = m.stale || !m.started && !m.isClosed()
	return nil
}

func (m *member) isClosed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.closed
}

// Start starts the official consumer, when it can start.
func (m *member) Start() error {
	defer m.take()()
	if m.isClosed() {
		return fmt.Errorf("rmqtest: the consumer of group %s has been shut down, and official consumers don't start again: create another one", m.set.group)
	}
	if err := m.usable(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(m.t.Context(), prepareWithin)
	defer cancel()
	if err := m.findTopics(ctx); err != nil {
		return err
	}
	if !m.set.broadcasting {
		if err := m.createRetryTopic(ctx); err != nil {
			return fmt.Errorf("rmqtest: group %s, create its retry topic: %w", m.set.group, err)
		}
	}
	err := m.current.Start()
	m.started, m.stale = err == nil, err != nil
	return err
}

// findTopics looks for the routes of the subscribed topics.
func (m *member) findTopics(ctx context.Context) error {
	for _, c := range m.calls {
		if !c.subscription {
			continue
		}
		full := m.wrap(m.set.namespace, c.topic)
		_, err := m.cluster.Admin().Route(ctx, full)
		bare, wrapped := strings.CutPrefix(c.topic, m.set.namespace+"%")
		switch {
		case err == nil:
		case errors.Is(err, pocketmq.ErrNoRoute) && wrapped && full != c.topic:
			return fmt.Errorf("rmqtest: group %s subscribes to topic %q, which does not exist: "+
				"the official push consumer puts its namespace %s before every name, "+
				"so unsubscribe from %q and subscribe to %q: %w",
				m.set.group, full, m.set.namespace, c.topic, bare, err)
		case errors.Is(err, pocketmq.ErrNoRoute):
			return fmt.Errorf("rmqtest: group %s subscribes to topic %q, which does not exist: create it before the consumer starts, "+
				"with rmqtest.Topic, Admin.CreateTopic or ClusterConfig.Topics: %w", m.set.group, full, err)
		default:
			return fmt.Errorf("rmqtest: group %s, look for topic %q: %w", m.set.group, full, err)
		}
	}
	return nil
}

// createRetryTopic creates the topic that the broker would create with the group's first heartbeat,
// which is too late for the route look-up of the start.
func (m *member) createRetryTopic(ctx context.Context) error {
	topic := message.RetryTopic(m.fullGroup())
	_, err := m.cluster.Admin().Route(ctx, topic)
	if errors.Is(err, pocketmq.ErrNoRoute) {
		err = m.cluster.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1})
	}
	return err
}

// fullGroup is the group with its namespace.
func (m *member) fullGroup() string { return m.wrap(m.set.namespace, m.set.group) }

// alwaysWrapped is what the official push consumer does with the names of topics and
// its group, and wrappedOnce what the pull consumer does.
func alwaysWrapped(namespace, name string) string {
	if namespace == "" {
		return name
	}
	return namespace + "%" + name
}

func wrappedOnce(namespace, name string) string {
	if namespace == "" || name == "" || strings.Contains(name, namespace+"%") {
		return name
	}
	return namespace + "%" + name
}

// enter begins a handler, unless the consumer has been shut down; leave ends it.
func (m *member) enter() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return false
	}
	m.running++
	return true
}

func (m *member) leave() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running--
	if m.running == 0 && m.finished != nil {
		close(m.finished)
		m.finished = nil
	}
}

// Shutdown shuts the consumer down, if it has started, and waits for its handlers.
func (m *member) Shutdown() error {
	err := m.close()
	m.mu.Lock()
	if m.running > 0 && m.finished == nil {
		m.finished = make(chan struct{})
	}
	finished := m.finished
	m.mu.Unlock()
	if finished == nil {
		return err
	}
	late := time.NewTimer(m.wait)
	defer late.Stop()
	select {
	case <-finished:
		return err
	case <-late.C:
		return errors.Join(err, fmt.Errorf("handlers of group %s still run %v after Shutdown: let them end with the test", m.set.group, m.wait))
	}
}

// close ends the official consumer, and lets no handler begin afterwards.
func (m *member) close() error {
	defer m.take()()
	var err error
	if m.started { // else it panics
		err = m.current.Shutdown()
	} else {
		m.set.endTraces()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	return err
}

// endsWith lets the consumer end with t.
func (m *member) endsWith(t testing.TB) {
	forget := func() error { return nil }
	if m.set.broadcasting {
		forget = offsets.use(filepath.Join(offsets.root, m.fullGroup(), m.set.clientID()))
	}
	t.Cleanup(func() {
		if err := m.Shutdown(); err != nil {
			t.Errorf("rmqtest: shut a consumer down: %v", err)
		}
		if err := m.lastErr.Load(); err != nil && t.Failed() {
			t.Logf("rmqtest: the last error of the handler of group %s: %v", m.set.group, *err)
		}
		if err := forget(); err != nil {
			t.Errorf("rmqtest: remove the offsets of a broadcasting consumer: %v", err)
		}
	})
}

// pushConsumer is an official push consumer that starts and ends safely. Its embedded
// one changes with member.current.
type pushConsumer struct {
	rocketmq.PushConsumer
	*member
}

func (p *pushConsumer) Subscribe(
	topic string, selector consumer.MessageSelector, handler func(context.Context, ...*primitive.MessageExt) (consumer.ConsumeResult, error),
) error {
	return p.apply(call{subscription: true, topic: topic, do: func() error {
		return p.PushConsumer.Subscribe(topic, selector, func(ctx context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			if !p.enter() {
				return consumer.ConsumeRetryLater, nil // the result is ignored: the queue is dropped
			}
			defer p.leave()
			defer func() {
				if v := recover(); v != nil {
					p.t.Logf("rmqtest: the handler of group %s panicked: %v\n%s", p.set.group, v, debug.Stack())
					panic(v)
				}
			}()
			result, err := handler(ctx, msgs...)
			if err != nil {
				p.lastErr.Store(&err)
			}
			return result, err
		})
	}})
}

func (p *pushConsumer) Unsubscribe(topic string) error { return p.unsubscribe(topic) }
func (p *pushConsumer) Start() error                   { return p.member.Start() }
func (p *pushConsumer) Shutdown() error                { return p.member.Shutdown() }

// pullConsumer is an official pull consumer that starts and ends safely. Its embedded
// one changes with member.current.
type pullConsumer struct {
	rocketmq.PullConsumer
	*member
}

func (p *pullConsumer) Subscribe(topic string, selector consumer.MessageSelector) error {
	return p.apply(call{subscription: true, topic: topic, do: func() error { return p.PullConsumer.Subscribe(topic, selector) }})
}

func (p *pullConsumer) Assign(topic string, queues []*primitive.MessageQueue) error {
	return p.apply(call{subscription: true, topic: topic, do: func() error { return p.PullConsumer.Assign(topic, queues) }})
}

func (p *pullConsumer) SeekOffset(queue *primitive.MessageQueue, offset int64) {
	if err := p.apply(call{do: func() error {
		p.PullConsumer.SeekOffset(queue, offset)
		return nil
	}}); err != nil {
		p.t.Errorf("%v", err) // the official one has no error to give
	}
}

func (p *pullConsumer) Unsubscribe(topic string) error { return p.unsubscribe(topic) }
func (p *pullConsumer) Start() error                   { return p.member.Start() }
func (p *pullConsumer) Shutdown() error                { return p.member.Shutdown() }
