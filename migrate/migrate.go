package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// ErrIncomplete reports that everything was carried except what Report.Missing lists.
var ErrIncomplete = errors.New("not everything was carried")

// Options are the settings of Run, Export and Import. The zero value carries everything.
type Options struct {
	// Topics selects topics; nil = all. Run also carries the consumer groups that read them,
	// with their whole retry and dead-letter topics.
	Topics []string
	// DryRun reads and counts, but writes nothing. Count.Copied is what would be written.
	DryRun bool
	// Progress, if set, is called with the number of messages read and the number expected.
	// Run counts its reads at both sides, and Import counts lines and expects 0. Calls do not overlap.
	Progress func(done, total int64)
}

// Report is the result of Run, Export or Import.
type Report struct {
	Topics   []TopicCounts `json:"topics"`   // sorted
	Groups   []GroupCounts `json:"groups"`   // sorted; only of Run
	Missing  []string      `json:"missing"`  // the data and settings that were not carried, and why
	Warnings []string      `json:"warnings"` // what differs at the target, or may be delivered again
}

// TopicCounts compares a topic at both sides.
type TopicCounts struct {
	Topic     string `json:"topic"`
	Messages  Count  `json:"messages"`
	Scheduled Count  `json:"scheduled"` // pending timers, delays and retries
}

// Count compares a number of messages at both sides.
type Count struct {
	Source int64 `json:"source"`
	Target int64 `json:"target"` // those of Source that are at the target
	Copied int64 `json:"copied"` // by this call
}

// GroupCounts compares the messages that a consumer group has still to receive. A queue in which it
// has no offset counts in full. Filters and scheduled messages are left out.
type GroupCounts struct {
	Group  string `json:"group"`
	Source int64  `json:"source"`
	Target int64  `json:"target"` // includes the target's own messages; 0 in a dry run
}

// Endpoint returns the config that reaches an embedded cluster, with every permission.
func Endpoint(c *pocketmq.Cluster) pocketmq.AdminConfig {
	return pocketmq.AdminConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport(), Credentials: c.Credentials()}
}

// stallTimeout is how long Run retries without copying anything, as during a failover.
const stallTimeout = 45 * time.Second

// Run copies topics, consumer group settings, messages, offsets, scheduled messages, retries
// and dead letters. It changes nothing at the source. With access control it needs an admin
// account at each side. AdminConfig.Timeout limits each request.
//
// Before it writes, it verifies that each broker's address leads to that broker, and that the
// sides differ. Otherwise the error matches pocketmq.ErrInvalidConfig.
//
// A run that shares a topic at the target with a running one fails with pocketmq.ErrIllegalOperation.
// After a run was killed, the next one waits 15 s.
//
// A run continues where an earlier one has stopped, without duplicates, and never lowers an
// offset. It waits up to 45 s for a failover at either side. It blocks until it has read the
// copies back, or ctx ends.
//
// The report is nil after an error, except for ErrIncomplete.
func Run(ctx context.Context, from, to pocketmq.AdminConfig, opts Options) (*Report, error) {
	source, err := open("source", from)
	if err != nil {
		return nil, err
	}
	defer source.close()
	target, err := open("target", to)
	if err != nil {
		return nil, err
	}
	defer target.close()
	rep := newReporter(opts)
	for since := time.Now(); ; {
		copied := rep.copies()
		m := &migration{Options: opts, source: source, target: target, reporter: rep}
		err := m.run(ctx)
		if err == nil {
			return rep.report()
		}
		if rep.copies() > copied {
			since = time.Now()
		}
		reached := errors.Is(err, protocol.ErrNotMaster) || source.loaded && target.loaded
		retriable := temporary(err) || errors.Is(err, errUnscanned)
		if ctx.Err() != nil || !reached || !retriable || time.Since(since) > stallTimeout {
			return nil, withCause(ctx, err)
		}
		target.log.Warn("migration restarts", "err", err)
		target.reconnect() // the broker then abandons the sends that it has not accepted yet
		if err := node.Sleep(ctx, restartDelay); err != nil {
			return nil, err
		}
		rep.restart()
	}
}

// temporary reports whether an error may end with a failover, a restart or less load.
func temporary(err error) bool {
	return client.Classify(err).Has(client.Outage | client.TimedOut | client.TooFewReplicas | client.Overloaded | client.NoRoute)
}

// withCause makes err match ctx's error if ctx has ended.
func withCause(ctx context.Context, err error) error {
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		return fmt.Errorf("%w: %w", ctx.Err(), err)
	}
	return err
}
