package mqtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// Publish sends msgs in order through a temporary producer, and returns the results. An
// error fails the test immediately.
func Publish(t testing.TB, c *pocketmq.Cluster, msgs ...*pocketmq.Message) []*pocketmq.SendResult {
	t.Helper()
	ctx, cancel := waitContext(t)
	defer cancel()
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, Credentials: c.Credentials()})
	if err != nil {
		t.Fatalf("mqtest: publish: %v", err)
	}
	defer p.Close()
	results := make([]*pocketmq.SendResult, len(msgs))
	for i, m := range msgs {
		if m != nil && checkRoutes(c) != nil {
			if _, err := c.Admin().Route(ctx, m.Topic); err != nil { // else other brokers take it
				awaitRoutes(ctx, c)
			}
		}
		if results[i], err = p.Send(ctx, m); err != nil {
			err = errors.Join(err, checkRoutes(c))
			t.Fatalf("mqtest: publish message %d of %d: %v", i+1, len(msgs), err)
		}
	}
	return results
}

// Messages returns the messages now in a topic, in the order in which each broker stored
// them. It affects no consumer group. Scheduled messages and open transactions are not yet
// in their topic.
//
// A topic that does not exist has no messages, but fails the test if a topic with a similar
// name exists. A broker that cannot be read fails it too.
func Messages(t testing.TB, c *pocketmq.Cluster, topic string) []*pocketmq.MessageExt {
	t.Helper()
	ctx, cancel := waitContext(t)
	defer cancel()
	r := newReader(ctx, t, c, topic)
	defer r.consumer.Close()
	awaitRoutes(ctx, c)
	err := r.readNew(ctx)
	if err == nil && len(r.msgs) == 0 {
		err = checkName(ctx, t, c, topic)
	}
	if err != nil {
		t.Fatalf("mqtest: messages of topic %s: %v", topic, err)
	}
	return r.sorted()
}

// WaitMessages waits until a topic has at least n messages, and returns all of them like
// [Messages]. If the wait fails (see the package documentation), it prints the state of the topic and the other
// topics that have messages.
func WaitMessages(t testing.TB, c *pocketmq.Cluster, topic string, n int) []*pocketmq.MessageExt {
	t.Helper()
	ctx, stop := watch(t, diagnoseTopic(c, topic, n))
	defer stop()
	r := newReader(ctx, t, c, topic)
	defer r.consumer.Close()
	var err error
	for began := time.Now(); ; {
		if readErr := r.readNew(ctx); ctx.Err() == nil {
			err = readErr
		}
		if len(r.msgs) >= n && err == nil {
			return r.sorted()
		}
		if !pause(ctx, max(time.Millisecond, time.Since(began)/50)) {
			cause := ""
			if errors.Is(ctx.Err(), context.Canceled) {
				cause = fmt.Sprintf(": %v", context.Cause(ctx))
			}
			t.Fatalf("mqtest: topic %s has %d of %d messages after %v%s%s", topic, len(r.msgs), n, time.Since(began).Round(time.Second), cause, r.explain(ctx, c, err))
		}
	}
}

// WaitConsumed waits until a consumer group has finished every message, including retries;
// see [pocketmq.Cluster.WaitConsumed]. If the wait fails (see the package documentation), it prints the group's
// members, their queues, its lag, its pending retries and its handler's last error.
func WaitConsumed(t testing.TB, c *pocketmq.Cluster, group string) {
	t.Helper()
	ctx, stop := watch(t, diagnoseGroup(c, group))
	defer stop()
	if err := c.WaitConsumed(ctx, group); err != nil {
		text := withCause(ctx, errors.Join(err, checkRoutes(c)))
		if ctx.Err() != nil {
			text += inspectGroup(ctx, c, group).explain(context.Cause(ctx))
		}
		t.Fatalf("mqtest: %s", text)
	}
}

// withCause returns the text of err, with the cause of ctx in place of its error.
func withCause(ctx context.Context, err error) string {
	if ctx.Err() == nil {
		return err.Error()
	}
	return strings.Replace(err.Error(), ctx.Err().Error(), context.Cause(ctx).Error(), 1)
}

// DeadLetters returns the dead letters of a consumer group, or nil if it has none. It does
// not wait, so call [WaitConsumed] first. Dead letters from PocketMQ's push consumer have
// the handler's last error in [pocketmq.MessageExt.LastError].
//
// A group that no broker knows fails the test: immediately if a similar name exists, and
// otherwise at the end of the test, unless the group has started by then.
func DeadLetters(t testing.TB, c *pocketmq.Cluster, group string) []*pocketmq.MessageExt {
	t.Helper()
	if err := message.ValidateGroup(group); err != nil {
		t.Fatalf("mqtest: dead letters: %v", err)
	}
	return Messages(t, c, message.DLQTopic(group))
}

// Scheduled returns the messages that are waiting for a delay, a timer or a retry, sorted
// by due time.
func Scheduled(t testing.TB, c *pocketmq.Cluster) (list []pocketmq.ScheduledMessage) {
	t.Helper()
	ctx, cancel := waitContext(t)
	defer cancel()
	for m, err := range c.Scheduled(ctx) {
		if err != nil {
			t.Fatalf("mqtest: scheduled messages: %v", err)
		}
		list = append(list, m)
	}
	return list
}

// FastForward calls [pocketmq.Cluster.FastForwardAndReport], and logs the consumer groups
// that it gave up on. Those do not fail the test, but an error does.
func FastForward(t testing.TB, c *pocketmq.Cluster, d time.Duration) {
	t.Helper()
	ctx, stop := watch(t, nil)
	defer stop()
	stalled, err := c.FastForwardAndReport(ctx, d)
	for _, s := range stalled {
		t.Logf("mqtest: the fast-forward by %v stopped waiting for consumer group %s: %s", d, s.Group, s.Reason)
	}
	if err != nil {
		t.Fatalf("mqtest: %s", withCause(ctx, err))
	}
}

// reader collects the messages of a topic.
type reader struct {
	topic    string
	cluster  *pocketmq.Cluster
	consumer *pocketmq.PullConsumer
	next     map[pocketmq.MessageQueue]int64
	msgs     []*pocketmq.MessageExt
}

func newReader(ctx context.Context, t testing.TB, c *pocketmq.Cluster, topic string) *reader {
	t.Helper()
	if err := message.ValidateTopic(topic); err != nil {
		t.Fatalf("mqtest: %v", err)
	}
	co, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: message.ToolsGroup, Credentials: c.Credentials()})
	if err != nil {
		t.Fatalf("mqtest: read topic %s: %v", topic, err)
	}
	return &reader{topic: topic, cluster: c, consumer: co, next: make(map[pocketmq.MessageQueue]int64)}
}

// readNew reads what was stored since the last call.
func (r *reader) readNew(ctx context.Context) error {
	if err := checkRoutes(r.cluster); err != nil {
		return err
	}
	stats, err := r.cluster.Admin().TopicStats(ctx, r.topic)
	if errors.Is(err, pocketmq.ErrNoRoute) {
		return nil
	}
	if err != nil {
		return err
	}
	for q, s := range stats {
		for r.next[q] = max(r.next[q], s.MinOffset); r.next[q] < s.MaxOffset; {
			res, err := r.consumer.Pull(ctx, q, r.next[q], 32)
			if err != nil {
				return err
			}
			if res.NextOffset <= r.next[q] { // the queue was truncated meanwhile
				break
			}
			r.msgs, r.next[q] = append(r.msgs, res.Messages...), res.NextOffset
		}
	}
	return nil
}

// checkRoutes fails if a broker group is in no route, which would hide its messages.
func checkRoutes(c *pocketmq.Cluster) error {
	routed := make(map[string]bool)
	for i := range c.NameServerAddrs() {
		for _, b := range c.NameServer(i).Status().Brokers {
			routed[b.Name] = true
		}
	}
	for b := range c.Brokers() {
		if !routed[b.Name()] {
			return fmt.Errorf("broker group %s is down or partitioned, and may hold messages: restart it or heal its links first", b.Name())
		}
	}
	return nil
}

// awaitRoutes gives brokers that are back a few seconds to register again.
func awaitRoutes(ctx context.Context, c *pocketmq.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for checkRoutes(c) != nil && pause(ctx, 10*time.Millisecond) {
	}
}

// sorted merges the brokers' messages by store time.
func (r *reader) sorted() []*pocketmq.MessageExt {
	slices.SortFunc(r.msgs, func(a, b *pocketmq.MessageExt) int {
		return cmp.Or(a.StoreTime.Compare(b.StoreTime), cmp.Compare(a.Queue.BrokerName, b.Queue.BrokerName), cmp.Compare(a.CommitLogOffset, b.CommitLogOffset))
	})
	return r.msgs
}

// explain describes where else the topic's messages may be.
func (r *reader) explain(ctx context.Context, c *pocketmq.Cluster, readErr error) string {
	cause := context.Cause(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	var text strings.Builder
	if readErr != nil {
		fmt.Fprintf(&text, "\n  the last read failed: %v", readErr)
	}
	topics, err := r.cluster.Admin().Topics(ctx)
	if err == nil && !slices.Contains(topics, r.topic) {
		fmt.Fprintf(&text, "\n  the topic does not exist; there are: %s", strings.Join(topics, ", "))
	}
	for _, other := range topics {
		if other != r.topic && other != message.ScheduleTopic {
			if n := countMessages(ctx, c, other); n > 0 {
				fmt.Fprintf(&text, "\n  messages in topic %s: %d", other, n)
			}
		}
	}
	var due []time.Time
	for m, err := range c.Scheduled(ctx) {
		if err == nil && m.Queue.Topic == r.topic {
			due = append(due, m.Due)
		}
	}
	if len(due) > 0 {
		fmt.Fprintf(&text, "\n  scheduled messages: %d, the next in %v; Cluster.FastForward skips the wait", len(due), time.Until(due[0]).Round(time.Millisecond))
	}
	if open, _ := r.cluster.Admin().OpenTransactions(ctx, r.topic, ""); len(open) > 0 { // an error only shortens the report
		fmt.Fprintf(&text, "\n  open transactions: %d, the oldest of producer group %s", len(open), open[0].ProducerGroup)
	}
	if group, ok := groupOf(r.topic); ok {
		g := inspectGroup(ctx, c, group)
		text.WriteString(g.state + g.explain(cause))
	} else { // a failing handler may be the one that should have sent them
		for _, group := range knownGroups(c, topics) {
			if g := inspectGroup(ctx, c, group); g.LastError != "" {
				fmt.Fprintf(&text, "\n  the last error of group %s: %s", group, g.LastError)
			}
		}
	}
	return text.String()
}
