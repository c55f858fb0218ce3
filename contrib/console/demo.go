package console

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
)

// The demo's load. One consumer handles fewer orders than arrive, and two handle more.
const (
	orderInterval    = 25 * time.Millisecond
	handlingTime     = 30 * time.Millisecond
	maxDemoConsumers = 12 // per group
)

// The demo's job queue.
const (
	jobsTopic    = "jobs"
	workersGroup = "workers"
	exportTime   = 30 * time.Second
)

// DemoConfig configures StartDemo. The fields are those of pocketmq.ClusterConfig.
type DemoConfig struct {
	Transport       pocketmq.Transport
	NameServerAddrs []string // nil = two name servers
	Logger          *slog.Logger
}

// Demo is an ephemeral cluster with traffic, for learning. Two broker groups with failover
// take 40 orders a second. The group billing keeps up with them and fails some. The group
// shipping falls behind until it gets a second consumer. The group workers reads with POP,
// and has jobs in every state. Its console also offers guided lessons, each on an in-memory
// cluster of its own.
type Demo struct {
	cluster *pocketmq.Cluster
	events  Events
	stop    context.CancelFunc
	traffic sync.WaitGroup
	lessons lessons
	skip    chan struct{} // ends the running export; unbuffered, so that it ends no later one

	mu        sync.Mutex                      // guards the fields below
	consumers map[string][]*pocketmq.Consumer // by group, oldest first
	started   map[string]int                  // by group
}

// StartDemo starts the cluster and its clients. ctx limits only the start.
func StartDemo(ctx context.Context, cfg DemoConfig) (*Demo, error) {
	d := &Demo{consumers: map[string][]*pocketmq.Consumer{"billing": nil, "shipping": nil, workersGroup: nil}, started: make(map[string]int)}
	d.skip = make(chan struct{})
	d.lessons.logger = cfg.Logger
	shared := pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, Retention: time.Hour}
	cluster := pocketmq.ClusterConfig{
		Name: "Demo", Transport: cfg.Transport, NameServerAddrs: cfg.NameServerAddrs, Logger: cfg.Logger, OnEvent: d.events.Record,
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: shared}, {Name: "broker-b", Slaves: 2, Config: shared}},
		Topics: map[string]int{"orders": 3, "reminders": 1},
		// Shorter than RocketMQ's, so that the page shows the effect of a change soon.
		Timings: pocketmq.Timings{OffsetPersist: 500 * time.Millisecond, RouteRefresh: 2 * time.Second, Rebalance: 2 * time.Second},
	}
	if cfg.NameServerAddrs == nil {
		cluster.NameServers = 2
	}
	var err error
	if d.cluster, err = pocketmq.StartCluster(ctx, cluster); err != nil {
		return nil, err
	}
	jobs := pocketmq.TopicConfig{Name: jobsTopic, ReadQueues: 2, MessageType: pocketmq.MessageTypePriority}
	if err := d.cluster.Admin().CreateTopic(ctx, jobs); err != nil {
		return nil, errors.Join(err, d.cluster.Close())
	}
	for _, group := range []string{"billing", "billing", "shipping", workersGroup} {
		if _, err := d.addConsumer(ctx, group); err != nil {
			return nil, errors.Join(err, d.cluster.Close())
		}
	}
	avoidSlow := fault.Config{Enabled: true, LatencyMax: []time.Duration{500 * time.Millisecond}, NotAvailable: []time.Duration{10 * time.Second}}
	p, err := d.cluster.StartProducer(ctx, pocketmq.ProducerConfig{Group: "shop", InstanceName: "shop", Fault: avoidSlow})
	if err != nil {
		return nil, errors.Join(err, d.cluster.Close())
	}
	ctx, d.stop = context.WithCancel(context.WithoutCancel(ctx))
	d.traffic.Go(func() { sendOrders(ctx, p) })
	d.traffic.Go(func() { sendJobs(ctx, p) })
	return d, nil
}

// Cluster returns the demo's cluster.
func (d *Demo) Cluster() *pocketmq.Cluster { return d.cluster }

// Events returns the cluster's events, for Config.Events.
func (d *Demo) Events() *Events { return &d.events }

// Close stops the traffic and closes the cluster, and that of a running lesson.
func (d *Demo) Close() error {
	d.stop()
	d.traffic.Wait()
	return errors.Join(d.lessons.close(), d.cluster.Close())
}

// sendOrders ignores failures: the page shows them as a falling rate.
func sendOrders(ctx context.Context, p *pocketmq.Producer) {
	ticker := time.NewTicker(orderInterval)
	defer ticker.Stop()
	for n := 1; ; n++ {
		body := fmt.Appendf(nil, `{"order":%d,"cents":%d}`, n, 500+n*37%9000)
		m := &pocketmq.Message{Topic: "orders", Tag: "paid", Keys: []string{fmt.Sprint("order-", n)}, Body: body}
		if n%400 == 20 {
			m.Tag = "declined"
		}
		_ = p.SendAsync(ctx, m, func(*pocketmq.SendResult, error) {})
		if n%200 == 1 {
			m.Topic = "reminders"
			m.Tag = "review"
			m.Delay = 10 * time.Minute
			_ = p.SendAsync(ctx, m, func(*pocketmq.SendResult, error) {})
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Demo) addConsumer(ctx context.Context, group string) (clientID string, err error) {
	d.mu.Lock()
	running, known := d.consumers[group]
	if known {
		d.started[group]++
	}
	name := fmt.Sprint(group, "-", d.started[group])
	d.mu.Unlock()
	switch {
	case !known:
		return "", refuse(http.StatusNotFound, "the demo has the groups billing, shipping and workers, not %q", group)
	case len(running) >= maxDemoConsumers:
		return "", refuse(http.StatusConflict, "the demo runs at most %d consumers per group", maxDemoConsumers)
	}
	cfg := pocketmq.ConsumerConfig{
		Group: group, InstanceName: name, Subscriptions: map[string]pocketmq.Filter{"orders": {}}, Concurrency: 1, MaxReconsume: 1,
		Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return handleOrder(ctx, group, msgs[0]) },
	}
	if group == workersGroup {
		cfg.Subscriptions = map[string]pocketmq.Filter{jobsTopic: {}}
		cfg.Pop = true
		cfg.From = pocketmq.FromFirstOffset
		cfg.Handler = func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return d.handleJob(ctx, msgs[0]) }
	}
	co, err := d.cluster.StartConsumer(ctx, cfg)
	if err != nil {
		return "", err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.consumers[group] = append(d.consumers[group], co)
	return co.ClientID(), nil
}

// sendJobs sends jobs that fail, then a slow one, and then some that wait for it. Like sendOrders, it ignores failures.
// A steady backlog would delay each step of a fast-forward.
func sendJobs(ctx context.Context, p *pocketmq.Producer) {
	for n := 1; ; n++ {
		for _, job := range []struct {
			tag          string
			priority     int
			delay, pause time.Duration // the pause follows the send
		}{
			{tag: "reminder", delay: 10 * time.Minute},
			{tag: "webhook", priority: 1},
			{tag: "refund", priority: 1, pause: 3 * time.Second},
			{tag: "export", pause: time.Second},
			{tag: "invoice"},
			{tag: "receipt", pause: exportTime},
		} {
			m := &pocketmq.Message{
				Topic: jobsTopic, Tag: job.tag, Keys: []string{fmt.Sprint("order-", n)}, Body: fmt.Append(nil, n), Priority: job.priority, Delay: job.delay,
			}
			_ = p.SendAsync(ctx, m, func(*pocketmq.SendResult, error) {})
			select {
			case <-time.After(job.pause):
			case <-ctx.Done():
				return
			}
		}
	}
}

// handleJob fails a webhook once, and makes a dead letter of a refund. It accepts a resent one.
func (d *Demo) handleJob(ctx context.Context, m *pocketmq.MessageExt) error {
	switch {
	case m.Tag == "webhook" && m.ReconsumeTimes == 0:
		return pocketmq.RetryIn(errors.New("503 Service Unavailable"), time.Minute)
	case m.Tag == "refund" && m.ReconsumeTimes < 2:
		return pocketmq.RetryIn(errors.New("the account is closed"), time.Second)
	case m.Tag != "export":
		return nil
	}
	select {
	case <-time.After(exportTime):
	case <-d.skip:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

// finishExport ends the running export, if there is one. A fast-forward would wait for it at several steps.
func (d *Demo) finishExport() {
	select {
	case d.skip <- struct{}{}:
	default:
	}
}

// handleOrder makes a dead letter of a declined order in billing. It accepts a resent one.
func handleOrder(ctx context.Context, group string, m *pocketmq.MessageExt) error {
	select {
	case <-time.After(handlingTime):
	case <-ctx.Done():
		return ctx.Err()
	}
	if group == "billing" && m.Tag == "declined" && m.ReconsumeTimes < 2 {
		return pocketmq.RetryIn(errors.New("the card of "+strings.Join(m.Keys, " ")+" was declined"), time.Second)
	}
	return nil
}

// removeConsumer stops a group's newest consumer.
func (d *Demo) removeConsumer(ctx context.Context, group string) (clientID string, err error) {
	d.mu.Lock()
	list := d.consumers[group]
	if len(list) == 0 {
		d.mu.Unlock()
		return "", refuse(http.StatusNotFound, "the demo runs no consumer in group %q", group)
	}
	co := list[len(list)-1]
	d.consumers[group] = list[:len(list)-1]
	d.mu.Unlock()
	return co.ClientID(), co.Shutdown(ctx)
}
