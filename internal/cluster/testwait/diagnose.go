package testwait

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// The code under test may still start a consumer, create a topic or recover. A wait
// therefore gives up only after these times.
const (
	typoPatience = 5 * time.Second  // if a similar name exists
	patience     = 10 * time.Second // otherwise
)

// typosOf returns the known names that name is probably a mistake for. Names of one family
// are not: worker-1 and worker-2, orders-eu and orders-us, or pay and dev%pay.
func typosOf(name string, known []string) []string {
	variant := regexp.MustCompile(`\d+|[-_][a-z]{1,2}$|[A-Z]$`)
	family := variant.ReplaceAllString(name, "#")
	return slices.DeleteFunc(client.SimilarNames(name, known), func(other string) bool {
		return variant.ReplaceAllString(other, "#") == family || !isTypo(name, other)
	})
}

// isTypo reports whether two names differ only in case, separators and one typo: a missing or extra
// character, two swapped ones, or a wrong one in a word of at least 5. Other names are different
// words, such as order-paid and order-unpaid, or tx-log and rx-log.
func isTypo(a, b string) bool {
	plain := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }
	a, b = plain(a), plain(b)
	if len(a) < len(b) {
		a, b = b, a
	}
	i := 0
	for i < len(b) && a[i] == b[i] {
		i++
	}
	switch {
	case len(a) > len(b):
		return a[i+1:] == b[i:]
	case i == len(a):
		return true
	case a[i+1:] == b[i+1:]:
		word, _, _ := strings.Cut(a[strings.LastIndex(a[:i], "-")+1:], "-")
		return len(word) >= 5
	}
	return a[i] == b[i+1] && a[i+1] == b[i] && a[i+2:] == b[i+2:]
}

// suggest returns a hint with the known names that are similar to name, or "".
func suggest(name string, known []string) string {
	if names := typosOf(name, known); len(names) > 0 {
		return `; did you mean "` + strings.Join(names, `" or "`) + `"?`
	}
	return ""
}

// patienceFor returns the patience for a mistake with a hint from suggest.
func patienceFor(hint string) time.Duration {
	if hint != "" {
		return typoPatience
	}
	return patience
}

// groupOf returns the consumer group of a retry or dead-letter topic.
func groupOf(topic string) (string, bool) {
	if group, ok := strings.CutPrefix(topic, message.DLQTopic("")); ok {
		return group, true
	}
	return strings.CutPrefix(topic, message.RetryTopic(""))
}

// knownGroups lists the consumer groups that have members, traffic or a retry topic.
func knownGroups(c *pocketmq.Cluster, topics []string) (names []string) {
	for b := range c.Brokers() {
		m := b.Metrics()
		for _, g := range m.Groups {
			names = append(names, g.Group)
		}
		for _, g := range m.Clients {
			names = append(names, g.Group)
		}
	}
	for _, topic := range topics {
		if group, ok := groupOf(topic); ok {
			names = append(names, group)
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" || name == message.ToolsGroup })
}

// groupState is what the helpers can find out about a consumer group.
type groupState struct {
	clusterwait.Trouble
	name      string
	known     bool // to a broker, or perhaps to one that is down
	queues    int
	retries   int       // pending
	lastRetry time.Time // the latest due time
	topics    []string  // of the cluster
	groups    []string  // of the cluster, if this one is unknown
	state     string    // the lines of Cluster.WaitConsumed's error, each after a newline
}

func inspectGroup(ctx context.Context, c *pocketmq.Cluster, name string) groupState {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	g := groupState{name: name, known: CheckRoutes(c) != nil}
	expired, expire := context.WithCancel(ctx)
	expire()
	if err := c.WaitConsumed(expired, name); err != nil {
		if state, ok := errors.AsType[clusterwait.State](err); ok {
			g.state = string(state)
		}
		if e, ok := errors.AsType[*clusterwait.TroubleError](err); ok {
			g.Trouble = e.Trouble
		}
	}
	subscribed := slices.Clone(g.Unrouted)
	for b := range c.Brokers() {
		st, ok := b.Group(name)
		g.known, g.queues = g.known || ok, g.queues+len(st.Queues)
		for _, m := range st.Members {
			subscribed = slices.AppendSeq(subscribed, maps.Keys(m.Subscriptions))
		}
	}
	for m, err := range c.Scheduled(ctx) { // also covers consumers that do not use the cluster's logger
		if err == nil && m.RetryGroup == name {
			g.retries++
			g.lastRetry = m.Due
			g.Attempt = max(g.Attempt, m.ReconsumeTimes)
			g.LastError = cmp.Or(g.LastError, m.LastError())
		}
	}
	topics, err := c.Admin().Topics(ctx)
	slices.Sort(subscribed)
	g.topics = topics
	g.Unrouted = slices.DeleteFunc(slices.Compact(subscribed), func(topic string) bool { return err != nil || slices.Contains(topics, topic) })
	if !g.known {
		g.groups = knownGroups(c, topics)
	}
	return g
}

// missing returns why the group cannot have consumed anything, or nil, and how long a wait
// allows for that to change.
func (g groupState) missing() (time.Duration, error) {
	switch {
	case len(g.Unrouted) > 0 && g.queues == 0:
		hint := suggest(g.Unrouted[0], g.topics)
		return patienceFor(hint), fmt.Errorf("consumer group %q subscribes to topic %q, which has no route%s", g.name, g.Unrouted[0], hint)
	case !g.known:
		hint := suggest(g.name, g.groups)
		if hint == "" && len(g.groups) > 0 {
			return patience, fmt.Errorf("no broker knows consumer group %q; there are: %s", g.name, strings.Join(g.groups, ", "))
		}
		return patienceFor(hint), fmt.Errorf("no broker knows consumer group %q%s", g.name, hint)
	}
	return 0, nil
}

// explain returns the lines that Cluster.WaitConsumed's error lacks, each after a newline.
// It omits what cause already reports.
func (g groupState) explain(cause error) (text string) {
	if _, err := g.missing(); err != nil && err.Error() != cause.Error() {
		text += fmt.Sprintf("\n  %v", err)
	}
	if g.LastError != "" {
		text += "\n  the handler's last error: " + g.LastError
	}
	return text
}

// DiagnoseGroup is the diagnosis of a wait for a consumer group. A handler that has always
// failed may still succeed, so only a retry beyond the timeout ends the wait.
func DiagnoseGroup(c *pocketmq.Cluster, name string) Diagnosis {
	return func(ctx context.Context, waited time.Duration) error {
		end, _ := ctx.Deadline()
		g := inspectGroup(ctx, c, name)
		// A client on TCP may be a process that starts slowly.
		if limit, err := g.missing(); err != nil && waited >= limit && (limit == typoPatience || c.Network() != nil) {
			return err
		}
		if g.retries > 0 && g.lastRetry.After(end) {
			return fmt.Errorf("a message has failed %d times, and its next retry is due after the timeout", g.Attempt)
		}
		return nil
	}
}

// DiagnoseTopic is the diagnosis of a wait for the messages of a topic.
func DiagnoseTopic(c *pocketmq.Cluster, topic string, n int) Diagnosis {
	if group, ok := groupOf(topic); ok {
		return DiagnoseGroup(c, group)
	}
	return func(ctx context.Context, waited time.Duration) error {
		topics, err := c.Admin().Topics(ctx)
		if errors.Is(err, pocketmq.ErrClosed) {
			return err
		} else if err != nil || CheckRoutes(c) != nil {
			return nil
		}
		end, _ := ctx.Deadline()
		have, late := countMessages(ctx, c, topic), int64(0)
		for m, err := range c.Scheduled(ctx) {
			if err != nil || m.Due.Before(end) { // it may be the awaited message, or lead to it
				return nil
			}
			if m.Queue.Topic == topic {
				late++
			}
		}
		if open, _ := c.Admin().OpenTransactions(ctx, topic, ""); len(open) > 0 {
			return nil
		}
		if late > 0 && have+late == int64(n) {
			return errors.New("the other messages are due after the timeout")
		}
		for _, other := range typosOf(topic, topics) {
			switch read := hasConsumers(c, other, topics); {
			case have+late > 0 || read && waited < patience: // its consumers may send to topic
			case !slices.Contains(topics, topic):
				return fmt.Errorf("it does not exist; did you mean %q?", other)
			case !read && countMessages(ctx, c, other) > 0:
				return fmt.Errorf("the similar topic %q has messages that no consumer reads", other)
			}
		}
		return nil
	}
}

// countMessages returns how many messages a topic holds; 0 if it cannot be read.
func countMessages(ctx context.Context, c *pocketmq.Cluster, topic string) (n int64) {
	stats, _ := c.Admin().TopicStats(ctx, topic)
	for _, s := range stats {
		n += s.MaxOffset - s.MinOffset
	}
	return n
}

// hasConsumers reports whether a consumer group has queues of a topic.
func hasConsumers(c *pocketmq.Cluster, topic string, topics []string) bool {
	for _, name := range knownGroups(c, topics) {
		for b := range c.Brokers() {
			if g, _ := b.Group(name); slices.ContainsFunc(g.Queues, func(q pocketmq.QueueLag) bool { return q.Queue.Topic == topic }) {
				return true
			}
		}
	}
	return false
}

// checkName fails if the empty result for a topic is likely due to a wrong name. For an
// unknown consumer group without a similar name, it passes the check to later instead.
func checkName(ctx context.Context, c *pocketmq.Cluster, topic string, later func(check func() error)) error {
	topics, err := c.Admin().Topics(ctx)
	if err != nil || slices.Contains(topics, topic) {
		return err
	}
	group, ok := groupOf(topic)
	if !ok {
		if hint := suggest(topic, topics); hint != "" {
			return protocol.Tagged(fmt.Sprintf("the topic does not exist%s If the name is right, add it to ClusterConfig.Topics", hint), pocketmq.ErrNotFound)
		}
		return nil
	}
	// A consumer that has just started, or whose broker has, may not have registered yet.
	for began := time.Now(); ; {
		switch limit, err := checkGroup(ctx, c, group); {
		case err == nil:
			return nil
		case limit != typoPatience: // the test may count dead letters before it starts the group
			later(func() error {
				_, err := checkGroup(ctx, c, group)
				return err
			})
			return nil
		case time.Since(began) >= 1500*time.Millisecond || node.Sleep(ctx, 100*time.Millisecond) != nil:
			return protocol.Tagged(err.Error(), pocketmq.ErrNotFound)
		}
	}
}

// checkGroup is groupState.missing, but accepts a group that only waits for its topic.
func checkGroup(ctx context.Context, c *pocketmq.Cluster, name string) (time.Duration, error) {
	g := inspectGroup(ctx, c, name)
	if g.known || len(g.Unrouted) > 0 && suggest(g.Unrouted[0], g.topics) == "" {
		return 0, nil
	}
	return g.missing()
}
