package testwait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// restartTime is how long a read is repeated while chaos may be restarting a broker.
const restartTime = 2 * time.Second

// Limit is the most that is read of a topic. The zero value is no limit.
type Limit struct{ Messages, Bytes int }

// ErrTooLarge reports a topic beyond the Limit.
var ErrTooLarge = errors.New("the topic is too large")

// Messages returns the messages now in a topic, oldest first. An empty result for a name that
// is likely a mistake is ErrNotFound. If the topic is of an unknown consumer group, which may
// still start, later gets a check of that.
func Messages(ctx context.Context, c *pocketmq.Cluster, topic string, limit Limit, later func(check func() error)) ([]*pocketmq.MessageExt, error) {
	r, err := newReader(ctx, c, topic, limit)
	if err != nil {
		return nil, err
	}
	defer r.consumer.Close()
	AwaitRoutes(ctx, c)
	err = r.readNew(ctx)
	for end := time.Now().Add(restartTime); err != nil && c.Chaos().Setting != "off" && time.Now().Before(end) && node.Sleep(ctx, 10*time.Millisecond) == nil; {
		err = r.readNew(ctx)
	}
	if err == nil && len(r.msgs) == 0 {
		err = checkName(ctx, c, topic, later)
	}
	if err != nil {
		return nil, fmt.Errorf("messages of topic %s: %w", topic, err)
	}
	return r.sorted(), nil
}

// WaitMessages returns all messages of a topic once it has n. If ctx ends first, the error
// describes where else they may be.
func WaitMessages(ctx context.Context, c *pocketmq.Cluster, topic string, n int, limit Limit) ([]*pocketmq.MessageExt, error) {
	r, err := newReader(ctx, c, topic, limit)
	if err != nil {
		return nil, err
	}
	defer r.consumer.Close()
	for began := time.Now(); ; {
		if readErr := r.readNew(ctx); ctx.Err() == nil {
			err = readErr
		}
		if len(r.msgs) >= n && err == nil {
			if msgs := r.sorted(); len(msgs) >= n {
				return msgs, nil
			}
		} else if errors.Is(err, ErrTooLarge) {
			return nil, fmt.Errorf("messages of topic %s: %w", topic, err)
		}
		if node.Sleep(ctx, max(time.Millisecond, time.Since(began)/50)) != nil {
			cause := ""
			if errors.Is(ctx.Err(), context.Canceled) {
				cause = fmt.Sprintf(": %v", context.Cause(ctx))
			}
			return nil, fmt.Errorf("topic %s has %d of %d messages after %v%s%s",
				topic, len(r.sorted()), n, time.Since(began).Round(time.Second), cause, r.explain(ctx, c, err))
		}
	}
}

// reader collects the messages of a topic.
type reader struct {
	topic    string
	cluster  *pocketmq.Cluster
	consumer *pocketmq.PullConsumer
	next     map[pocketmq.MessageQueue]int64
	msgs     []*pocketmq.MessageExt
	bytes    int // of their bodies
	limit    Limit
}

func newReader(ctx context.Context, c *pocketmq.Cluster, topic string, limit Limit) (*reader, error) {
	if err := message.ValidateTopic(topic); err != nil {
		return nil, err
	}
	co, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: message.ToolsGroup, Credentials: c.Credentials()})
	if err != nil {
		return nil, fmt.Errorf("read topic %s: %w", topic, err)
	}
	return &reader{topic: topic, cluster: c, consumer: co, limit: limit, next: make(map[pocketmq.MessageQueue]int64)}, nil
}

// readNew reads what was stored since the last call.
func (r *reader) readNew(ctx context.Context) error {
	if err := CheckRoutes(r.cluster); err != nil {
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
			for _, m := range res.Messages {
				r.bytes += len(m.Body)
			}
			if l := r.limit; l != (Limit{}) && (len(r.msgs) > l.Messages || r.bytes > l.Bytes) {
				return fmt.Errorf("%w: more than %d messages or %d MiB; read it with a consumer", ErrTooLarge, l.Messages, l.Bytes>>20)
			}
		}
	}
	return nil
}

// CheckRoutes fails if a broker group is in no route, which would hide its messages.
func CheckRoutes(c *pocketmq.Cluster) error {
	routed := make(map[string]bool)
	for i := range c.NameServerAddrs() {
		if s := c.NameServer(i); s != nil { // a reset may have just removed it
			for _, b := range s.Status().Brokers {
				routed[b.Name] = true
			}
		}
	}
	for b := range c.Brokers() {
		if !routed[b.Name()] {
			return protocol.Tagged(fmt.Sprintf("broker group %s is down or partitioned, and may hold messages: restart it or heal its links first",
				b.Name()), pocketmq.ErrUnreachable)
		}
	}
	return nil
}

// AwaitRoutes gives brokers that are back a few seconds to register again.
func AwaitRoutes(ctx context.Context, c *pocketmq.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for CheckRoutes(c) != nil && node.Sleep(ctx, 10*time.Millisecond) == nil {
	}
}

// sorted merges the brokers' messages by store time, and leaves out the copies due to chaos.
func (r *reader) sorted() []*pocketmq.MessageExt {
	slices.SortFunc(r.msgs, func(a, b *pocketmq.MessageExt) int {
		return cmp.Or(a.StoreTime.Compare(b.StoreTime), cmp.Compare(a.Queue.BrokerName, b.Queue.BrokerName), cmp.Compare(a.CommitLogOffset, b.CommitLogOffset))
	})
	return r.cluster.WithoutChaosCopies(r.msgs)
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
		fmt.Fprintf(&text, "\n  scheduled messages: %d, the next in %v; Cluster.FastForward skips the wait",
			len(due), time.Until(due[0]).Round(time.Millisecond))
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
