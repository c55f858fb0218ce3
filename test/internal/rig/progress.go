package rig

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

// ProgressPhase ends a history without faults, as the liveness mode of TigerBeetle's simulator does.
// Other checks find what is lost or wrong. This one finds what is stuck.
type ProgressPhase struct {
	Cluster   *pocketmq.Cluster
	Readers   []pocketmq.ConsumerConfig // the phase starts them, with a handler that succeeds
	Running   []string                  // consumer groups whose consumers still run, and succeed
	Topic     string                    // one of those groups reads it
	Retention time.Duration             // the longest of any topic with messages
}

// Run expects that sends succeed, that every group finishes its messages, and that every member of
// broker-a then deletes its log. It deletes dead letters as they appear.
func (p ProgressPhase) Run(t *testing.T, rec *testenv.Run) {
	t.Helper()
	rec.Op("the phase without faults begins")
	groups := p.Running
	for _, cfg := range p.Readers {
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }
		defer Consumer(t, p.Cluster, cfg).Close()
		groups = append(groups, cfg.Group)
	}
	sender := Producer(t, p.Cluster, pocketmq.ProducerConfig{CompressOver: -1})
	defer sender.Close()
	sendAndFinish := func(messages, bytes int) {
		t.Helper()
		for range messages {
			_, err := sender.SendTo(t.Context(), Queue(p.Topic, "broker-a", 0), &pocketmq.Message{Topic: p.Topic, Body: make([]byte, bytes)})
			require.NoError(t, err, "send without faults")
		}
		RequireWithin(t, finishTime, "messages are unfinished", func() error { return p.finished(t.Context(), groups) })
	}

	// Half of these bytes may stay, because the last file may have a later record of the broker.
	const messages, bytes = 40, 8 << 10
	end := p.Cluster.Master("broker-a").Status().WrittenPosition
	sendAndFinish(messages, bytes)
	RequireWithin(t, p.Retention+deletionTime, "the log is not deleted", func() error { return p.shrunk(end, messages*bytes/2) })
	sendAndFinish(1, 1)
}

// finished returns nil if the groups have neither messages nor dead letters.
func (p ProgressPhase) finished(ctx context.Context, groups []string) error {
	var errs []error
	for _, group := range groups {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		errs = append(errs, p.Cluster.WaitConsumed(soon, group))
		cancel()
		_, err := p.Cluster.Admin().DeleteDeadLetters(ctx, group, nil)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// shrunk returns nil if every member has deleted its log up to a position, and has at most that many bytes left.
func (p ProgressPhase) shrunk(position, bytes int64) error {
	for b := range p.Cluster.Brokers() {
		if b.Name() != "broker-a" {
			continue
		}
		s := b.Status()
		if s.MinPosition <= position {
			return fmt.Errorf("member %d has the positions %d to %d, pinned at %d by %q, and keeps %+v",
				b.ID(), s.MinPosition, s.WrittenPosition, s.PinnedPosition, s.PinnedBy, s.Kept)
		}
		if size := b.Metrics().Store.LogBytes; size > bytes {
			return fmt.Errorf("member %d has %d bytes of log, and keeps %+v", b.ID(), size, s.Kept)
		}
	}
	return nil
}

// The promises of a cluster without faults, in virtual time.
const (
	// finishTime is the time in which every consumer group finishes its messages.
	finishTime = 5 * time.Minute
	// deletionTime is how long after its retention a finished message may stay in a log.
	deletionTime = 2 * time.Minute
)
