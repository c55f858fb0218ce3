package pocketmq_test

// The fixtures of format 2 hold unfinished work of every kind. Each kind is written before and
// after a restart, so a killed broker has both a snapshot and later records to replay.

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	pendingInbox   = "%LMQ%inbox"
	pendingFillers = 50 // topics and groups with long names, so that changes go to journals
)

var (
	pendingPhases = []string{"early", "late"}
	pendingTables = []string{"topics.json", "subscriptionGroup.json", "consumerOffset.json"}
)

func pendingFiller(i int) string { return fmt.Sprintf("%0120d", i) }

func writeClosedPending(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	require.NoError(t, writePending(t, dir, group).Close())
}

func writeKilledPending(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f := writePending(t, dir, group)
	for _, name := range pendingTables {
		require.FileExists(t, filepath.Join(f.Master("broker-a").Dir(), "config", name+".journal"))
	}
	killFixture(f, dir)
}

func writePendingBackup(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	backUpFixture(writePending(t, dir, group), dir)
}

func writePending(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f := startFixture(t, dir, group)
	ctx := t.Context()
	for _, topic := range []string{"timers", "payments", "jobs", "chat", "prices"} {
		require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1, Compacted: topic == "prices"}))
	}
	f.send(pocketmq.Message{Topic: "chat", Body: []byte("parent only")})
	for i := range pendingFillers {
		require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: pendingFiller(i), ReadQueues: 1}))
		require.NoError(t, f.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: pendingFiller(i)}))
		require.NoError(t, f.Admin().SetOffset(ctx, pendingFiller(i), fixtureQueue("chat"), 1))
	}
	for i, phase := range pendingPhases {
		if i > 0 {
			require.NoError(t, f.Close())
			f = startFixture(t, dir, group)
		}
		f.writeTimers(phase)
		f.writeTransactions(phase)
		f.writePops(phase)
		f.writeTable(phase)
		f.send(pocketmq.Message{Topic: "chat", LightQueues: []string{pendingInbox, "%LMQ%" + phase}, Body: []byte(phase)})
		f.writeMetadata(phase)
		time.Sleep(20 * time.Second) // slaves copy the metadata
	}
	return f
}

// startFixture is openFixture without mqtest's final check, which would recover a killed store.
func startFixture(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	c, err := pocketmq.StartCluster(t.Context(), fixtureConfig(t, dir, group))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return newFixture(t, c)
}

func (f fixture) writeTimers(phase string) {
	f.send(pocketmq.Message{Topic: "timers", Body: []byte(phase + " delivered"), Delay: time.Second})
	f.send(pocketmq.Message{Topic: "timers", Body: []byte(phase + " timer"), Delay: time.Hour})
	f.send(pocketmq.Message{Topic: "timers", Body: []byte(phase + " level"), DelayLevel: fixtureDelay})
	sent, err := f.producer.Send(f.t.Context(), &pocketmq.Message{Topic: "timers", Body: []byte(phase + " recalled"), Delay: time.Hour})
	require.NoError(f.t, err)
	_, err = f.producer.Recall(f.t.Context(), "timers", sent.RecallHandle)
	require.NoError(f.t, err)
}

// payer starts a producer of the transactions' group, whose checks return state.
func (f fixture) payer(state pocketmq.TransactionState) *pocketmq.Producer {
	p, err := f.StartProducer(f.t.Context(), pocketmq.ProducerConfig{
		Group: "payers",
		CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return state, nil
		},
	})
	require.NoError(f.t, err)
	return p
}

func (f fixture) writeTransactions(phase string) {
	p := f.payer(pocketmq.TransactionUnknown)
	for body, state := range map[string]pocketmq.TransactionState{
		"committed": pocketmq.TransactionCommit, "rolled back": pocketmq.TransactionRollback, "open": pocketmq.TransactionUnknown,
	} {
		m := &pocketmq.Message{Topic: "payments", Body: []byte(phase + " " + body)}
		_, err := p.SendInTransaction(f.t.Context(), m, func(context.Context) (pocketmq.TransactionState, error) { return state, nil })
		require.NoError(f.t, err)
	}
	require.NoError(f.t, p.Close())
}

func (f fixture) worker() *pocketmq.SimpleConsumer {
	co, err := f.StartSimpleConsumer(f.t.Context(), pocketmq.SimpleConsumerConfig{
		Group: "workers", Subscriptions: map[string]pocketmq.Filter{"jobs": {}}, From: pocketmq.FromFirstOffset,
	})
	require.NoError(f.t, err)
	return co
}

// writePops leaves an invisible message before an acknowledged one.
func (f fixture) writePops(phase string) {
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte(phase + " invisible")})
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte(phase + " acknowledged")})
	co := f.worker()
	got, err := co.Receive(f.t.Context(), 2, time.Hour)
	require.NoError(f.t, err)
	require.Len(f.t, got, 2)
	require.NoError(f.t, co.Ack(f.t.Context(), got[1]))
	require.NoError(f.t, co.Close())
}

// pop receives and acknowledges for 30 s, and returns the deliveries as body/ReconsumeTimes.
func (f fixture) pop() (got []string) {
	co := f.worker()
	ctx, cancel := context.WithTimeout(f.t.Context(), 30*time.Second)
	defer cancel()
	for m, err := range co.Messages(ctx) {
		if ctx.Err() != nil {
			break
		}
		require.NoError(f.t, err)
		got = append(got, fmt.Sprintf("%s/%d", m.Body, m.ReconsumeTimes))
		require.NoError(f.t, co.Ack(ctx, m))
	}
	require.NoError(f.t, co.Close())
	return got
}

func (f fixture) table() *pocketmq.Table {
	table, err := f.StartTable(f.t.Context(), pocketmq.TableConfig{Topic: "prices"})
	require.NoError(f.t, err)
	return table
}

func (f fixture) writeTable(phase string) {
	ctx, table := f.t.Context(), f.table()
	require.NoError(f.t, table.Put(ctx, phase, []byte("kept")))
	require.NoError(f.t, table.Put(ctx, "deleted", []byte(phase)))
	for i := range 20 { // more than a log file
		require.NoError(f.t, table.Put(ctx, "replaced", []byte(strings.Repeat(fmt.Sprint(i%10), 1000))))
	}
	require.NoError(f.t, f.Admin().Compact(ctx, "prices"))
	require.NoError(f.t, table.Put(ctx, "replaced", []byte(phase)))
	require.NoError(f.t, table.Delete(ctx, "deleted"))
	require.NoError(f.t, table.Close())
}

// writeMetadata adds and deletes entries of the three journaled tables.
func (f fixture) writeMetadata(phase string) {
	ctx, admin := f.t.Context(), f.Admin()
	for _, name := range []string{phase + "-deleted", phase} {
		require.NoError(f.t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: name, ReadQueues: 3}))
		require.NoError(f.t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: name, MaxReconsume: 5}))
		require.NoError(f.t, admin.SetOffset(ctx, name, fixtureQueue("chat"), 2))
	}
	require.NoError(f.t, admin.DeleteTopic(ctx, phase+"-deleted"))
	require.NoError(f.t, admin.DeleteGroup(ctx, phase+"-deleted"))
}

func verifyPending(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	time.Sleep(56 * time.Minute) // after the last write, before anything is due
	for _, brokerDir := range inspectFixture(t, dir, group) {
		format, err := os.ReadFile(filepath.Join(brokerDir, "FORMAT"))
		require.NoError(t, err)
		assert.NotContains(t, string(format), `"format":1,`)
	}
	f := openFixture(t, dir, group)
	f.verifyMetadata()
	f.verifyViews("first")
	assert.Equal(t, eachPhase(" delivered/0"), f.consume("audit", "timers", nil))
	assert.Equal(t, eachPhase(" committed/0"), f.consume("audit", "payments", nil))
	assert.Empty(t, f.pop(), "popped messages stay invisible")
	open, err := f.Admin().OpenTransactions(t.Context(), "payments", "payers")
	require.NoError(t, err)
	assert.Len(t, open, len(pendingPhases))

	if group.Config.Failover { // a slave has the same pending work
		require.NoError(t, f.Elect(t.Context(), "broker-a", (f.Master("broker-a").ID()+1)%3))
	}
	f.payer(pocketmq.TransactionCommit)
	time.Sleep(3 * time.Minute)
	assert.ElementsMatch(t, append(eachPhase(" timer/0"), eachPhase(" level/0")...), f.consume("audit", "timers", nil))
	assert.ElementsMatch(t, eachPhase(" open/0"), f.consume("audit", "payments", nil))
	assert.ElementsMatch(t, eachPhase(" invisible/1"), f.pop())
	require.NoError(t, f.Close())

	f = openFixture(t, dir, group)
	f.verifyMetadata()
	f.verifyViews("second")
	assert.Empty(t, f.consume("audit", "timers", nil))
	assert.Empty(t, f.consume("audit", "payments", nil))
	assert.Empty(t, f.pop())
}

func eachPhase(suffix string) (bodies []string) {
	for _, phase := range pendingPhases {
		bodies = append(bodies, phase+suffix)
	}
	return bodies
}

// verifyViews reads the table and, as a new consumer group, the light queues.
func (f fixture) verifyViews(group string) {
	table := f.table()
	assert.Equal(f.t, map[string][]byte{"early": []byte("kept"), "late": []byte("kept"), "replaced": []byte("late")}, maps.Collect(table.All()))
	require.NoError(f.t, table.Close())
	assert.Equal(f.t, eachPhase("/0"), f.consume(group, pendingInbox, nil))
	assert.Equal(f.t, []string{"late/0"}, f.consume(group+"-late", "%LMQ%late", nil))
}

// verifyMetadata checks the journaled tables of every broker.
func (f fixture) verifyMetadata() {
	t, ctx := f.t, f.t.Context()
	for b := range f.Brokers() {
		conn := f.dial(b)
		topics, err := conn.GetAllTopicConfig(ctx, &protocol.GetAllTopicConfigRequest{})
		require.NoError(t, err)
		queues := map[string]int{}
		for _, topic := range topics.Topics {
			queues[topic.Name] = topic.ReadQueues
		}
		groups, err := conn.GetAllGroupConfig(ctx, &protocol.GetAllGroupConfigRequest{})
		require.NoError(t, err)
		retries := map[string]int{}
		for _, g := range groups.Groups {
			retries[g.Name] = g.RetryMaxTimes
		}
		row := func(name string) []int {
			resp, err := conn.QueryConsumerOffset(ctx, &protocol.QueryConsumerOffsetRequest{Group: name, Topic: "chat"})
			require.NoError(t, err)
			return []int{queues[name], retries[name], int(resp.Offset)}
		}
		for i := range pendingFillers {
			assert.Equal(t, []int{1, 16, 1}, row(pendingFiller(i)))
		}
		for _, phase := range pendingPhases {
			assert.Equal(t, []int{3, 5, 2}, row(phase))
			assert.NotContains(t, queues, phase+"-deleted")
			assert.NotContains(t, retries, phase+"-deleted")
		}
	}
}
