package mqtest

import (
	"errors"
	"testing"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/testwait"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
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
		if m != nil && testwait.CheckRoutes(c) != nil {
			if _, err := c.Admin().Route(ctx, m.Topic); err != nil { // else other brokers take it
				testwait.AwaitRoutes(ctx, c)
			}
		}
		if results[i], err = p.Send(ctx, m); err != nil {
			err = errors.Join(err, testwait.CheckRoutes(c))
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
	msgs, err := testwait.Messages(ctx, c, topic, testwait.Limit{}, func(check func() error) {
		t.Cleanup(func() {
			t.Helper()
			if err := check(); err != nil {
				t.Errorf("mqtest: the test has read topic %s, but %v", topic, err)
			}
		})
	})
	if err != nil {
		t.Fatalf("mqtest: %v", err)
	}
	return msgs
}

// WaitMessages waits until a topic has at least n messages, and returns all of them like
// [Messages]. If the wait fails (see the package documentation), it prints the state of the topic and the other
// topics that have messages.
func WaitMessages(t testing.TB, c *pocketmq.Cluster, topic string, n int) []*pocketmq.MessageExt {
	t.Helper()
	ctx, stop := watch(t, testwait.DiagnoseTopic(c, topic, n))
	defer stop()
	msgs, err := testwait.WaitMessages(ctx, c, topic, n, testwait.Limit{})
	if err != nil {
		t.Fatalf("mqtest: %v", err)
	}
	return msgs
}

// WaitConsumed waits until a consumer group has finished every message, including retries;
// see [pocketmq.Cluster.WaitConsumed]. If the wait fails (see the package documentation), it prints the group's
// members, their queues, its lag, its pending retries and its handler's last error.
func WaitConsumed(t testing.TB, c *pocketmq.Cluster, group string) {
	t.Helper()
	ctx, stop := watch(t, testwait.DiagnoseGroup(c, group))
	defer stop()
	if err := testwait.WaitConsumed(ctx, c, group); err != nil {
		t.Fatalf("mqtest: %v", err)
	}
}

// DeadLetters returns the dead letters of a consumer group, or nil if it has none. It does
// not wait, so call [WaitConsumed] first. Dead letters from PocketMQ's push consumer have
// the handler's last error in [pocketmq.MessageExt.LastError].
//
// A group that no broker knows fails the test: immediately if a similar name exists, and
// otherwise at the end of the test, unless the group has started by then.
func DeadLetters(t testing.TB, c *pocketmq.Cluster, group string) []*pocketmq.MessageExt {
	t.Helper()
	if err := apache.ValidateLongGroup(group); err != nil {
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
		t.Fatalf("mqtest: %s", testwait.WithCause(ctx, err))
	}
}
