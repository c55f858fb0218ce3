package pocketmq_test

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

// The promises of a cluster without faults, in virtual time.
const (
	// finishTime is the time in which every consumer group finishes its messages.
	finishTime = 5 * time.Minute
	// deletionTime is how long after its retention a finished message may stay in a log.
	deletionTime = 2 * time.Minute
)

// progressPhase ends a history without faults, as the liveness mode of TigerBeetle's simulator does.
// Other checks find what is lost or wrong. This one finds what is stuck.
type progressPhase struct {
	c         *pocketmq.Cluster
	readers   []pocketmq.ConsumerConfig // the phase starts them, with a handler that succeeds
	running   []string                  // consumer groups whose consumers still run, and succeed
	topic     string                    // one of those groups reads it
	retention time.Duration             // the longest of any topic with messages
}

// run expects that sends succeed, that every group finishes its messages, and that every member of
// broker-a then deletes its log. It deletes dead letters as they appear.
func (p progressPhase) run(t *testing.T, rec *testenv.Run) {
	t.Helper()
	rec.Op("the phase without faults begins")
	groups := p.running
	for _, cfg := range p.readers {
		cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return nil }
		defer consumer(t, p.c, cfg).Close()
		groups = append(groups, cfg.Group)
	}
	sender := producer(t, p.c, pocketmq.ProducerConfig{CompressOver: -1})
	defer sender.Close()
	sendAndFinish := func(messages, bytes int) {
		t.Helper()
		for range messages {
			_, err := sender.SendTo(t.Context(), queue(p.topic, "broker-a", 0), &pocketmq.Message{Topic: p.topic, Body: make([]byte, bytes)})
			require.NoError(t, err, "send without faults")
		}
		requireWithin(t, finishTime, "messages are unfinished", func() error { return p.finished(t.Context(), groups) })
	}

	// Half of these bytes may stay, because the last file may have a later record of the broker.
	const messages, bytes = 40, 8 << 10
	end := p.c.Master("broker-a").Status().WrittenPosition
	sendAndFinish(messages, bytes)
	requireWithin(t, p.retention+deletionTime, "the log is not deleted", func() error { return p.shrunk(end, messages*bytes/2) })
	sendAndFinish(1, 1)
}

// finished returns nil if the groups have neither messages nor dead letters.
func (p progressPhase) finished(ctx context.Context, groups []string) error {
	var errs []error
	for _, group := range groups {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		errs = append(errs, p.c.WaitConsumed(soon, group))
		cancel()
		_, err := p.c.Admin().DeleteDeadLetters(ctx, group, nil)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// shrunk returns nil if every member has deleted its log up to a position, and has at most that many bytes left.
func (p progressPhase) shrunk(position, bytes int64) error {
	for b := range p.c.Brokers() {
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

// requireWithin repeats a check until it returns nil. Only in a bubble.
func requireWithin(t *testing.T, limit time.Duration, complaint string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("%s after %v without faults: %v", complaint, limit, err)
		}
		time.Sleep(10 * time.Second)
	}
}
