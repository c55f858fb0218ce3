package table

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config describes a table. All fields are required.
type Config struct {
	Topic       string
	Timeout     time.Duration // how long a failing broker is retried
	PullSuspend time.Duration
	RouteRetry  time.Duration // between retries, and between checks for new queues
	Logger      *slog.Logger
	NewProducer func() (*produce.Producer, error) // called by each Start
}

// Table is a view of a compacted topic, and a producer that changes it.
type Table struct {
	Life node.Lifecycle
	view

	cfg      Config
	producer *produce.Producer
	codec    *message.Codec
	tasks    *node.Tasks
	ordered  atomic.Bool               // the topic has TopicConfig.Order
	calls    node.InFlight             // of Put, Delete and Sync, which use the codec
	readers  map[message.Queue]*reader // guarded by view.mu
}

// Init configures a zero Table.
func (t *Table) Init(cfg Config) { t.Life.Name, t.cfg = "table "+cfg.Topic, cfg }

// Client returns the routes and sessions of a started table.
func (t *Table) Client() *client.Client { return t.producer.Client() }

// ID returns the client ID, or "" unless the table is running.
func (t *Table) ID() string {
	if t.Life.Check() != nil {
		return ""
	}
	return t.producer.ID()
}

// Start loads the topic and then follows it. A failed Start may be repeated.
func (t *Table) Start(ctx context.Context) error {
	return t.Life.Start(ctx, func(ctx context.Context) (err error) {
		if t.producer, err = t.cfg.NewProducer(); err != nil {
			return err
		}
		t.producer.DisableAutoCreate() // the new topic would not be compacted
		if err := t.producer.Start(ctx); err != nil {
			return err
		}
		t.mu.Lock()
		t.records = newIndex()
		t.keys = 0
		t.watchers = make(map[*watcher]bool)
		t.readers = make(map[message.Queue]*reader)
		t.mu.Unlock()
		t.codec, t.tasks = new(message.Codec), node.NewTasks(context.WithoutCancel(ctx))
		if err = t.checkTopic(ctx); err == nil {
			err = t.sync(ctx)
		}
		if err == nil { // a group may have left before its queues were read
			err = t.checkComplete(ctx)
		}
		if err != nil {
			return errors.Join(err, t.stop())
		}
		t.tasks.Every(t.cfg.RouteRetry, func(context.Context, time.Time) {
			if route := t.Client().Cached(t.cfg.Topic); route != nil {
				t.followRoute(route)
			}
		})
		return nil
	})
}

// Close stops following the topic. The view keeps its content.
func (t *Table) Close() error { return t.Life.Close(t.stop, nil) } // no user code is waited for

func (t *Table) stop() error {
	t.tasks.Cancel(protocol.ErrClosed)
	<-t.calls.Idle()
	t.tasks.Stop(nil)
	t.codec.Close()
	return t.producer.Close()
}

// checkTopic refuses a topic whose old keys retention would delete.
func (t *Table) checkTopic(ctx context.Context) error {
	const fix = "create it with TopicConfig.Compacted"
	if err := t.retry(ctx, func() error { return t.checkComplete(ctx) }); err != nil {
		return err
	}
	route, _, err := t.Client().Refresh(ctx, t.cfg.Topic)
	if errors.Is(err, protocol.ErrNoRoute) {
		return protocol.Tagged(fmt.Sprintf("topic %q has no route: %s, or start its brokers", t.cfg.Topic, fix), err)
	}
	if err != nil {
		return err
	}
	return node.Each(route.Brokers, func(b protocol.BrokerData) error {
		return t.retry(ctx, func() error {
			resp, err := callMaster(ctx, t, b.BrokerName, requestTimeout, &protocol.GetTopicConfigRequest{Topic: t.cfg.Topic})
			if err == nil && resp.Config.Attributes.Map()["cleanup.policy"] != "COMPACTION" {
				return protocol.Tagged(fmt.Sprintf("topic %q is not compacted at %s, so retention would delete keys: %s",
					t.cfg.Topic, b.BrokerName, fix), protocol.ErrInvalidConfig)
			}
			if err == nil && resp.Config.Order {
				t.ordered.Store(true)
			}
			return err
		})
	})
}

// reader returns the reader of a queue, which it starts on first use. A queue that leaves
// the route keeps its reader and its records, until its master reports the deletion.
func (t *Table) reader(id message.Queue) *reader {
	t.mu.Lock()
	defer t.mu.Unlock()
	q := t.readers[id]
	if q == nil {
		q = &reader{id: id}
		q.reloadLocked()
		t.readers[id] = q
		ctx, stop := context.WithCancel(t.tasks.Context())
		q.stop = stop
		t.tasks.Go(func(context.Context) { t.follow(ctx, q) })
	}
	return q
}

// followRoute starts the readers of new queues, and empties those of queues that their
// broker no longer has.
func (t *Table) followRoute(route *client.Route) {
	for _, id := range route.Subscribe {
		t.reader(id)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, q := range t.readers {
		if slices.ContainsFunc(route.Queues, func(d protocol.QueueData) bool { return d.BrokerName == id.BrokerName && d.ReadQueues <= id.QueueID }) {
			t.dropLocked(q)
		}
	}
}

// dropLocked removes the reader and the records of a queue that no longer exists.
func (t *Table) dropLocked(q *reader) {
	if q.dropped {
		return
	}
	q.stop()
	q.dropped = true
	t.replaceLocked(q, nil)
	delete(t.readers, q.id)
}

// checkComplete fails while a broker group has left the topic's route. Without its keys, a
// deletion could go to another queue than the value.
func (t *Table) checkComplete(ctx context.Context) error {
	absent, err := t.Client().AbsentBrokers(ctx, t.cfg.Topic)
	if errors.Is(err, protocol.ErrNotSupported) || errors.Is(err, protocol.ErrAccessDenied) { // the name servers are RocketMQ's, or lack the account
		return nil
	}
	if len(absent) > 0 {
		return fmt.Errorf("%w: broker groups %v hold a part of topic %q and are down; start them, or use Admin.RemoveBroker if they are gone for good",
			protocol.ErrUnreachable, absent, t.cfg.Topic)
	}
	return err
}

// Sync returns once the view holds everything that was readable at the call.
func (t *Table) Sync(ctx context.Context) error { return t.call(ctx, "sync", t.sync) }

func (t *Table) sync(ctx context.Context) error {
	route, _, err := t.Client().Refresh(ctx, t.cfg.Topic)
	if err != nil {
		return err
	}
	t.followRoute(route)
	t.mu.RLock()
	readers := slices.Collect(maps.Values(t.readers))
	t.mu.RUnlock()
	return node.Each(readers, func(q *reader) error {
		err := t.retry(ctx, func() error { return t.catchUp(ctx, q) })
		if errors.Is(err, protocol.ErrNoRoute) {
			return nil // the view reflects the queue's deletion
		}
		return err
	})
}

// call runs f with a context that Close ends, and makes Close wait for it.
func (t *Table) call(ctx context.Context, what string, f func(context.Context) error) error {
	t.calls.Enter()
	defer t.calls.Leave()
	if err := t.Life.Check(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.tasks.Context(), cancel)()
	switch err := f(ctx); {
	case err == nil:
		return nil
	case t.tasks.Context().Err() != nil:
		return t.Life.ErrClosed()
	default:
		return fmt.Errorf("%s: %s: %w", t.Life.Name, what, err)
	}
}

// retry repeats f while a broker group is without a reachable master, for Config.Timeout.
func (t *Table) retry(ctx context.Context, f func() error) error {
	var first time.Time // of the failures
	for {
		err := f()
		if first.IsZero() {
			first = time.Now()
		}
		transient := client.Classify(err).Has(client.Outage | client.TimedOut)
		if !transient || time.Since(first) >= t.cfg.Timeout {
			return err
		}
		if cause := node.Sleep(ctx, t.cfg.RouteRetry); cause != nil {
			return fmt.Errorf("%w: %w", cause, err)
		}
	}
}
