package clusterwait

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Masters returns the master of each broker group, and an error if one has none.
type Masters func() ([]*broker.Broker, error)

// poller paces the checks of one wait: quick at first, and then slower.
type poller struct{ delay time.Duration }

func (p *poller) sleep(ctx context.Context, atMost time.Duration) error {
	p.delay = min(max(2*p.delay, time.Millisecond), atMost)
	return node.Sleep(ctx, p.delay)
}

// progress is a consumer group's position in one queue. It is finished if done reaches end.
type progress struct {
	done, end int64
	inFlight  int64 // popped, and not acknowledged
	postponed int64 // of those, the ones whose invisible time was changed
}

// groupProgress is a group's progress in the queues that count for it. A broadcasting group
// is done with what its members report as finished, which may be less than they have pulled.
func groupProgress(ctx context.Context, masters []*broker.Broker, group string) map[message.Queue]progress {
	queues := make(map[message.Queue]progress)
	for _, b := range masters {
		g, _ := b.Group(group)
		var own map[message.Queue]int64
		if g.Model == protocol.Broadcasting {
			own = b.BroadcastOffsets(ctx, group)
		}
		for _, q := range g.Queues {
			if g.Model == protocol.Broadcasting {
				q.Skipped = max(own[q.Queue], b.Storage().Store().MinOffset(q.Topic, q.QueueID))
			}
			queues[q.Queue] = progress{q.BrokerOffset - q.Lag(), q.BrokerOffset, q.InFlight, q.Postponed}
		}
	}
	return queues
}

// TotalLag queries every master about a group's lag, also those of other processes.
type TotalLag func(context.Context) (int64, error)

// unknownLag returns an error if a part of a group's lag is unknown, or if it has lag at
// brokers other than masters.
func unknownLag(ctx context.Context, masters []*broker.Broker, total TotalLag, group string) error {
	var outside []string
	for _, b := range masters {
		scope := b.Scope(group)
		if why := scope.UnknownToAll(); why != "" {
			return fmt.Errorf("its lag is unknown: %s", why)
		}
		for _, name := range scope.Brokers {
			listed := slices.ContainsFunc(masters, func(m *broker.Broker) bool { return m.Name() == name })
			if !listed && !slices.Contains(scope.Outside, name) {
				return fmt.Errorf("its lag is unknown: the master of %s has only just started", name)
			}
		}
		outside = append(outside, scope.Outside...)
	}
	if len(outside) == 0 {
		return nil
	}
	lag, err := total(ctx)
	if err == nil && lag > 0 {
		return fmt.Errorf("its lag is %d, including brokers outside this Cluster", lag)
	}
	return err
}

// WaitConsumed returns once a group has finished all its messages and has no pending retry.
// If ctx ends first, the error describes the group.
func WaitConsumed(ctx context.Context, current Masters, total TotalLag, group string) error {
	for p, began := new(poller), time.Now(); ; {
		masters, err := current()
		if err == nil || len(masters) > 0 && len(masters[0].Scope(group).Down) == 0 { // the missing ones have none of its topics
			var done bool
			if done, err = consumed(ctx, masters, total, group); done {
				return nil
			}
		}
		for _, b := range masters {
			b.PromptCommits(group)
		}
		if p.sleep(ctx, max(20*time.Millisecond, time.Since(began)/50)) == nil { // hours of virtual time stay cheap
			continue
		}
		state := fmt.Sprintf("\n  %v", err)
		if err == nil {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			defer cancel()
			state = describe(ctx, masters, group)
		}
		return fmt.Errorf("group %s has not consumed everything: %w%w", group, ctx.Err(), State(state))
	}
}

// State is the part of the error of WaitConsumed that describes the group, in indented lines.
type State string

func (s State) Error() string { return string(s) }

func consumed(ctx context.Context, masters []*broker.Broker, total TotalLag, group string) (bool, error) {
	if delayedByChaos(masters, group) { // a reassignment may still repeat messages
		return false, nil
	}
	before := groupProgress(ctx, masters, group)
	for _, p := range before {
		if p.done < p.end {
			return false, nil
		}
	}
	retries, others, err := pending(ctx, masters, group, before)
	if err = cmp.Or(err, unknownLag(ctx, masters, total, group)); err != nil || len(retries) > 0 || len(before) == 0 {
		return false, err
	}
	after := groupProgress(ctx, masters, group)                    // a message may have been delivered in between
	return maps.Equal(before, after) && countDue(others) == 0, nil // last, because the calls above may block
}

func delayedByChaos(masters []*broker.Broker, group string) bool {
	return len(masters) > 0 && masters[0].ChaosDelays(group)
}

// countDue returns how many of the sorted due times have been reached.
func countDue(times []time.Time) int {
	soon := time.Now().Add(time.Millisecond) // due times are rounded up to milliseconds
	n, _ := slices.BinarySearchFunc(times, soon, time.Time.Compare)
	return n
}

// pending returns the sorted due times of a group's retries, and of the other scheduled
// messages that will enter one of its queues.
func pending(ctx context.Context, masters []*broker.Broker, group string, queues map[message.Queue]progress) (retries, others []time.Time, _ error) {
	for s, err := range Scheduled(ctx, masters) {
		if err != nil {
			return nil, nil, err
		}
		if _, read := queues[s.Queue]; s.Queue.Topic == message.RetryTopic(group) {
			retries = append(retries, s.Due)
		} else if read {
			others = append(others, s.Due)
		}
	}
	return retries, others, nil
}

// describe lists a group's members, their queues, its lag and its pending retries.
func describe(ctx context.Context, masters []*broker.Broker, group string) string {
	const maxQueues = 20
	var text strings.Builder
	members := make(map[string][]string)
	for _, b := range masters {
		g, _ := b.Group(group)
		for _, m := range g.Members {
			queues := members[m.ClientID]
			for _, q := range g.Pulled[m.Session] {
				queues = append(queues, message.Queue{Topic: q.Topic, BrokerName: b.Name(), QueueID: q.Queue}.String())
			}
			members[m.ClientID] = queues
		}
	}
	if len(members) == 0 {
		text.WriteString("\n  members: none")
		var others []string
		for _, b := range masters {
			others = append(others, b.OnlineGroups()...)
		}
		slices.Sort(others)
		if len(others) > 0 {
			fmt.Fprintf(&text, "; other groups are online: %s", strings.Join(slices.Compact(others), ", "))
		}
	}
	for _, id := range slices.Sorted(maps.Keys(members)) {
		slices.Sort(members[id])
		fmt.Fprintf(&text, "\n  member %q pulls %v", id, members[id])
	}

	queues, lagging := groupProgress(ctx, masters, group), 0
	for _, q := range slices.SortedFunc(maps.Keys(queues), message.Queue.Compare) {
		if p := queues[q]; p.done < p.end {
			lagging++
			if lagging <= maxQueues {
				fmt.Fprintf(&text, "\n  queue %v: lag %d of %d messages", q, p.end-p.done, p.end)
				if p.inFlight > 0 {
					fmt.Fprintf(&text, ", %d popped and not acknowledged", p.inFlight)
				}
			}
		}
	}
	fmt.Fprintf(&text, "\n  queues with lag: %d of %d", lagging, len(queues))
	retries, others, err := pending(ctx, masters, group, queues)
	if overdue := countDue(others); overdue > 0 {
		fmt.Fprintf(&text, "\n  scheduled messages that are due and not delivered: %d; see the broker's log and status", overdue)
	}
	switch {
	case err != nil:
		fmt.Fprintf(&text, "\n  pending retries: unknown: %v", err)
	case len(retries) > 0:
		fmt.Fprintf(&text, "\n  pending retries: %d, the next in %v; Cluster.FastForward skips the wait",
			len(retries), time.Until(retries[0]).Round(time.Millisecond))
	default:
		text.WriteString("\n  pending retries: 0")
	}
	return text.String()
}
