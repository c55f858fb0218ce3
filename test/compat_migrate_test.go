package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

// These fixtures hold an export file, and a migration and an import that were interrupted. Package
// migrate keeps its state in the target, so a fixture is the target with the source or the file.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	copyPerPhase = 40 // messages of orders and of invoices
	copyConsumed = 7  // of each queue of orders
)

var (
	copySource = pocketmq.BrokerGroup{Name: "broker-a", Config: pocketmq.BrokerConfig{CommitLogFileSize: 16 << 10, Flush: pocketmq.SyncFlush}}
	copyTopics = []string{"orders", "invoices", "jobs", "prices", "timers-copied", "timers-left", "%DLQ%workers"}
	copyGroups = []string{"billing", "workers"}
)

// copyFunc copies some topics to a target, or all for nil.
type copyFunc func(ctx context.Context, target fixture, topics []string) (*migrate.Report, error)

func migrationOf(source fixture) copyFunc {
	return func(ctx context.Context, target fixture, topics []string) (*migrate.Report, error) {
		return migrate.Run(ctx, migrate.Endpoint(source.Cluster), migrate.Endpoint(target.Cluster), migrate.Options{Topics: topics})
	}
}

func importOf(t *testing.T, dir string) copyFunc {
	lines, err := os.ReadFile(filepath.Join(dir, "export.jsonl"))
	require.NoError(t, err)
	return func(ctx context.Context, target fixture, topics []string) (*migrate.Report, error) {
		return migrate.Import(ctx, migrate.Endpoint(target.Cluster), bytes.NewReader(lines), migrate.ImportOptions{Options: migrate.Options{Topics: topics}})
	}
}

func startCopySource(t *testing.T, dir string) fixture {
	f := startFixture(t, dir, copySource)
	for _, topic := range []pocketmq.TopicConfig{
		{Name: "orders", ReadQueues: 2, Retention: 240 * time.Hour}, {Name: "invoices", ReadQueues: 2, Order: true}, {Name: "jobs", ReadQueues: 1},
		{Name: "prices", ReadQueues: 1, Compacted: true}, {Name: "timers-copied", ReadQueues: 1}, {Name: "timers-left", ReadQueues: 1},
	} {
		require.NoError(t, f.Admin().CreateTopic(t.Context(), topic))
	}
	require.NoError(t, f.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "billing", BroadcastDisabled: true, MaxReconsume: 5}))
	return f
}

// writeCopyPhase adds messages of every kind that a copy carries.
func (f fixture) writeCopyPhase(phase int) {
	t, name := f.t, pendingPhases[phase]
	for i := phase * copyPerPhase; i < (phase+1)*copyPerPhase; i++ {
		for _, topic := range []string{"orders", "invoices"} {
			m := fixtureOrder(i)
			m.Topic, m.ShardingKey = topic, fmt.Sprint("customer", i%4)
			switch i % 5 {
			case 1:
				m.Body = []byte{0xff, 0, byte(i)}
			case 2: // a compressed body ends a batch, so each queue takes many sends
				m.Body = []byte(strings.Repeat(fmt.Sprint("order ", i), 600))
			}
			_, err := f.producer.Send(t.Context(), &m)
			require.NoError(t, err)
		}
		time.Sleep(time.Millisecond)
	}
	f.send(pocketmq.Message{Topic: "prices", Keys: []string{name}, Body: []byte(name)})
	f.send(pocketmq.Message{Topic: "prices", Keys: []string{name + "-deleted"}, Tombstone: true})
	for _, topic := range []string{"timers-copied", "timers-left"} {
		for body, delay := range map[string]time.Duration{"delivered": time.Second, "due in the pause": 10 * time.Minute, "pending": time.Hour} {
			f.send(pocketmq.Message{Topic: topic, Tag: name, Keys: []string{name}, Body: []byte(topic + " " + name + " " + body), Delay: delay})
		}
		f.send(pocketmq.Message{Topic: topic, Body: []byte(topic + " " + name + " level"), DelayLevel: fixtureDelay})
	}
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte(name + " dead")})
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte(name + " retried")})
	failed := errors.New("failed")
	f.consume("workers", "jobs", map[string]error{name + " dead": pocketmq.DeadLetter(failed), name + " retried": pocketmq.RetryAfter(failed, fixtureDelay)})
	for id := range 2 {
		q := pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-a", QueueID: id}
		require.NoError(t, f.Admin().SetOffset(t.Context(), "billing", q, int64(copyConsumed-1+phase)))
	}
	time.Sleep(20 * time.Second) // the offsets are saved
}

func writeExport(t *testing.T, dir string, _ pocketmq.BrokerGroup) {
	exportFixture(t, dir).save(t, dir)
}

// exportFixture writes export.jsonl, and returns the contents of its source.
func exportFixture(t *testing.T, dir string) fixtureContents {
	f := startCopySource(t, t.TempDir())
	for phase := range pendingPhases {
		f.writeCopyPhase(phase)
	}
	var lines bytes.Buffer
	_, err := migrate.Export(t.Context(), migrate.Endpoint(f.Cluster), &lines, migrate.Options{})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "export.jsonl"), lines.Bytes(), 0o644))
	contents := f.contents(copyTopics, nil)
	contents.Scheduled = slices.DeleteFunc(contents.Scheduled, func(m fixtureMessage) bool { return m.Topic == "%RETRY%workers" })
	require.NoError(t, f.Close())
	return contents
}

func writeImport(killed bool) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		contents := exportFixture(t, dir)
		target := startFixture(t, filepath.Join(dir, "target"), group)
		run := importOf(t, dir)
		_, err := run(t.Context(), target, []string{"timers-copied"})
		require.NoError(t, err)
		target.interrupt(run, killed)
		contents.save(t, dir)
	}
}

// writeMigration completes a run for two topics, adds messages, and interrupts a run for all.
func writeMigration(killed bool) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		source, target := startCopySource(t, filepath.Join(dir, "source")), startFixture(t, filepath.Join(dir, "target"), group)
		run := migrationOf(source)
		source.writeCopyPhase(0)
		_, err := run(t.Context(), target, []string{"orders", "timers-copied"})
		require.NoError(t, err)
		source.writeCopyPhase(1)
		contents := source.contents(copyTopics, copyGroups)
		target.interrupt(run, killed)
		if killed {
			source.kill()
		}
		require.NoError(t, source.Close())
		contents.save(t, dir)
	}
}

// interrupt ends a copy to f when a part of the orders has arrived, and ends f. If f is killed, it
// has stored sends whose responses were lost.
func (f fixture) interrupt(run copyFunc, killed bool) {
	t := f.t
	slow := f.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Second})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1) // 1: the copy ends although the test has failed
	go func() {
		_, err := run(ctx, f, nil)
		done <- err
	}()
	orders := func() int { return len(f.contents([]string{"orders"}, nil).Messages["orders"]) }
	time.Sleep(time.Second / 2) // between two sends
	for ; orders() <= copyPerPhase; time.Sleep(time.Second) {
		require.Empty(t, done, "the copy has ended too early")
	}
	if killed {
		f.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: time.Second, DropReply: true})
		slow.Remove()
		time.Sleep(time.Second) // the sends in flight end
		acknowledged := orders()
		time.Sleep(time.Second)
		require.Greater(t, orders(), acknowledged)
		f.kill()
	}
	cancel()
	require.Error(t, <-done)
	require.NoError(t, f.Close())
}

func verifyExport(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	openFixture(t, filepath.Join(dir, "target"), group).finishCopy(dir, group, importOf(t, dir), want, nil)
}

func verifyImport(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	openHalfCopied(t, dir, group, want).finishCopy(dir, group, importOf(t, dir), want, nil)
}

func verifyMigration(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	inspectFixture(t, filepath.Join(dir, "source"), copySource)
	source := openFixture(t, filepath.Join(dir, "source"), copySource)
	assert.Equal(t, want, source.contents(copyTopics, copyGroups))
	target := openHalfCopied(t, dir, group, want).finishCopy(dir, group, migrationOf(source), want, copyGroups)

	var backlog []fixtureMessage
	for _, m := range want.Messages["orders"] {
		if m.Offset >= copyConsumed {
			backlog = append(backlog, m)
		}
	}
	assert.ElementsMatch(t, fixtureDeliveries(backlog), target.consume("billing", "orders", nil))
	assert.ElementsMatch(t, eachPhase(" retried/1"), target.consume("workers", "jobs", nil))
}

// openHalfCopied opens a target, checks that it has only a part, and pauses until some timers are due.
func openHalfCopied(t *testing.T, dir string, group pocketmq.BrokerGroup, want fixtureContents) fixture {
	dir = filepath.Join(dir, "target")
	inspectFixture(t, dir, group)
	f := openFixture(t, dir, group)
	got := f.contents(copyTopics, nil)
	require.Greater(t, len(got.Messages["orders"]), copyPerPhase)
	require.Less(t, len(got.Messages["orders"]), len(want.Messages["orders"]))
	require.NotEmpty(t, got.Scheduled)
	require.Less(t, len(got.Scheduled), len(want.Scheduled))
	f = f.reopenAfter(15*time.Minute, dir, group)
	if group.Config.Failover { // a slave has the same state
		require.NoError(t, f.Elect(t.Context(), "broker-a", (f.Master("broker-a").ID()+1)%3))
	}
	return f
}

// finishCopy runs a copy to f, which must then have each message once: at once, after all timers
// are due, and after another run. Only a migration has groups, and carries settings.
func (f fixture) finishCopy(dir string, group pocketmq.BrokerGroup, run copyFunc, want fixtureContents, groups []string) fixture {
	t := f.t
	require.Len(t, want.Messages["invoices"], len(pendingPhases)*copyPerPhase)
	require.Len(t, want.Messages, len(copyTopics))
	check := func(when string) {
		got, want := f.contents(copyTopics, groups).copied(), want.copied()
		assert.Equal(t, want.Messages, got.Messages, when)
		assert.Equal(t, want.Scheduled, got.Scheduled, when)
		if groups != nil {
			assert.Equal(t, want.Settings, got.Settings, when)
			assert.Equal(t, want.Offsets, got.Offsets, when)
		} else {
			assert.Equal(t, want.Settings["topic prices"], got.Settings["topic prices"], when)
		}
	}
	report, err := run(t.Context(), f, nil)
	require.NoError(t, err)
	assert.Empty(t, report.Missing)
	time.Sleep(5 * time.Second)
	check("after the copy")

	f = f.reopenAfter(time.Hour, filepath.Join(dir, "target"), group)
	check("after all timers")
	report, err = run(t.Context(), f, nil)
	require.NoError(t, err)
	for _, topic := range report.Topics {
		assert.Zero(t, topic.Messages.Copied+topic.Scheduled.Copied, topic.Topic)
	}
	check("after another run")
	return f
}

// copied returns what a copy of c holds now. Due timers are delivered, in any order. Store times and
// offsets are new at a target.
func (c fixtureContents) copied() fixtureContents {
	out := fixtureContents{Messages: maps.Clone(c.Messages), Settings: c.Settings, Offsets: c.Offsets}
	for _, m := range c.Scheduled {
		if m.Due > time.Now().UnixMilli() {
			out.Scheduled = append(out.Scheduled, m)
		} else if slices.Contains(copyTopics, m.Topic) {
			out.Messages[m.Topic] = append(slices.Clip(out.Messages[m.Topic]), m)
		}
	}
	for topic, msgs := range out.Messages {
		msgs = slices.Clone(msgs)
		for i := range msgs {
			msgs[i].Offset, msgs[i].Stored, msgs[i].Due = 0, 0, 0
		}
		if strings.HasPrefix(topic, "timers") {
			slices.SortFunc(msgs, byFixtureBody)
		}
		out.Messages[topic] = msgs
	}
	return out
}
