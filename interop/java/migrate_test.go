package java

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// TestAServiceMovesToRocketMQAndBack moves a backlog, timers, retries and a dead letter with the
// command, which is killed once. Each group then gets exactly its remaining messages.
func TestAServiceMovesToRocketMQAndBack(t *testing.T) {
	needKit(t)
	program := filepath.Join(t.TempDir(), "pocketmq")
	built, err := exec.Command("go", "build", "-C", "../..", "-o", program, "./cmd/pocketmq").CombinedOutput()
	require.NoError(t, err, "%s", built)
	settings := []string{"messageDelayLevel=1s 1s 1s 1s 5s 30m 1h 2h", "enableLmq=true", "enableMultiDispatch=true", "enableMixedMessageType=true"}
	eachVersion(t, settings, func(m *move) {
		summary(m.T, "migrate/"+m.version)
		m.program = program
		m.thereAndBack()
	})
}

// eachVersion runs f with each version of RocketMQ that migrate supports, one at a time.
func eachVersion(t *testing.T, brokerSettings []string, f func(*move)) {
	k := needKit(t)
	for _, version := range []string{"5.5.0", "5.1.4", "4.9.7"} {
		t.Run(version, func(t *testing.T) {
			mvn, err := exec.LookPath("mvn")
			require.NoError(t, err)
			jars, err := maven(t.Context(), mvn, t.TempDir(), "-Drocketmq.version="+version)
			require.NoError(t, err)
			classes, _, _ := strings.Cut(k.servers, string(filepath.ListSeparator))
			k := k
			k.servers = classes + string(filepath.ListSeparator) + jars
			f(&move{T: t, apache: k.startRocketMQ(t, "", acl.Credentials{}, brokerSettings...), version: version, v5: version[0] == '5'})
		})
	}
}

type move struct {
	*testing.T
	program string
	apache  *rocketmq
	version string
	v5      bool
}

// ours starts a PocketMQ cluster, and returns it also in the form that has the client helpers.
func (m *move) ours(cfg pocketmq.ClusterConfig) (*pocketmq.Cluster, *rocketmq) {
	cfg.Transport, cfg.Timings = pocketmq.TCP("127.0.0.1"), mqtest.FastRetries()
	c := mqtest.Run(m.T, cfg)
	return c, &rocketmq{servers: c.NameServerAddrs(), transport: c.Transport(), timings: mqtest.Fast(), admin: c.Admin()}
}

func (m *move) command(from, to *rocketmq) *exec.Cmd {
	return exec.CommandContext(m.Context(), m.program, "migrate", "--from", from.servers[0], "--to", to.servers[0], "--timeout", "30s", "--json", "--quiet")
}

// migrate runs the command, and returns its report and the number of messages that it has copied.
func (m *move) migrate(from, to *rocketmq) (report migrate.Report, copied int64) {
	m.Helper()
	var stderr strings.Builder
	cmd := m.command(from, to)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(m, json.Unmarshal(out, &report), stderr.String())
	m.Logf("%+v", report)
	assert.Equal(m, len(report.Missing) > 0, err != nil, "%v", err)
	for _, c := range report.Topics {
		copied += c.Messages.Copied + c.Scheduled.Copied
	}
	return report, copied
}

// withAttempts returns the bodies, each followed by "+" for every earlier attempt.
func withAttempts(msgs []*pocketmq.MessageExt) (all []string) {
	for _, msg := range msgs {
		all = append(all, string(msg.Body)+strings.Repeat("+", msg.ReconsumeTimes))
	}
	return all
}

// expect runs a member of a group until it has as many messages as wanted, and a second longer.
func (m *move) expect(at *rocketmq, group string, want []string) {
	m.Helper()
	var in inbox
	c := at.consumer(m.T, pocketmq.ConsumerConfig{Group: group, Subscriptions: everything("orders"), From: pocketmq.FromFirstOffset, BatchSize: 32, Handler: in.add})
	in.await(m.T, len(want))
	time.Sleep(time.Second)
	require.NoError(m, c.Close())
	assert.Equal(m, slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(withAttempts(in.await(m.T, 0)))), group)
}

// pop receives n jobs, acknowledges them except those in keep, and returns them with their attempts.
func (m *move) pop(at *rocketmq, n int, invisible time.Duration, keep ...string) (got []string) {
	m.Helper()
	c, err := pocketmq.NewSimpleConsumer(pocketmq.SimpleConsumerConfig{
		Group: "workers", NameServers: at.servers, Transport: at.transport, Timings: at.timings, From: pocketmq.FromFirstOffset, Subscriptions: everything("jobs"),
	})
	require.NoError(m, err)
	require.NoError(m, c.Start(m.Context()))
	defer func() { assert.NoError(m, c.Close()) }()
	for deadline := time.Now().Add(time.Minute); len(got) < n; {
		require.True(m, time.Now().Before(deadline), "only %v came", got)
		ctx, cancel := context.WithTimeout(m.Context(), 3*time.Second)
		msgs, _ := c.Receive(ctx, n-len(got), invisible) // an empty poll ends with an error
		cancel()
		for _, msg := range msgs {
			got = append(got, withAttempts([]*pocketmq.MessageExt{msg.MessageExt})...)
			if !slices.Contains(keep, string(msg.Body)) {
				require.NoError(m, c.Ack(m.Context(), msg))
			}
		}
	}
	return got
}

// readInbox returns what a group gets of a light queue: n messages, and those of one more second.
func (m *move) readInbox(at *rocketmq, group string, n int) []string {
	var in inbox
	c := at.consumer(m.T, pocketmq.ConsumerConfig{Group: group, LightParent: "chat", Subscriptions: everything("%LMQ%inbox"), From: pocketmq.FromFirstOffset, Handler: in.add})
	in.await(m.T, n)
	time.Sleep(time.Second)
	require.NoError(m, c.Close())
	return bodies(in.await(m.T, 0))
}

// kept lists what a move must keep of each message of "orders" that was not scheduled, by sharding key.
func (m *move) kept(c *pocketmq.Cluster) map[string][]string {
	byKey := make(map[string][]string)
	for _, msg := range mqtest.Messages(m.T, c, "orders") {
		if msg.ShardingKey != "" {
			text, err := json.Marshal([]any{msg.MsgID, msg.Message, msg.BornTime.UnixMilli()})
			require.NoError(m, err)
			byKey[msg.ShardingKey] = append(byKey[msg.ShardingKey], string(text))
		}
	}
	return byKey
}

func (m *move) thereAndBack() {
	const finished, backlog = 1000, 12_000
	ctx, all := m.Context(), numbers(backlog)
	first, home := m.ours(pocketmq.ClusterConfig{
		Groups: []pocketmq.BrokerGroup{{Name: "east"}, {Name: "west"}}, Topics: map[string]int{"orders": 2, "chat": 2}, CompactedTopics: map[string]int{"prices": 1},
	})
	require.NoError(m, home.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "jobs", ReadQueues: 1, Brokers: []string{"east"}, MessageType: "NORMAL", Retention: 240 * time.Hour}))
	require.NoError(m, home.admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing", MaxReconsume: 1}))
	p := home.producer(m.T, pocketmq.ProducerConfig{})
	send := func(p *pocketmq.Producer, msg *pocketmq.Message) *pocketmq.SendResult {
		sent, err := p.Send(ctx, msg)
		require.NoError(m, err)
		return sent
	}
	order := func(i int) *pocketmq.Message {
		return &pocketmq.Message{
			Topic: "orders", Tag: "paid", Keys: []string{"order-" + all[i]}, ShardingKey: "user-" + strconv.Itoa(i%11),
			Properties: map[string]string{"city": "Köln"}, Flag: 3, Body: []byte(all[i]),
		}
	}
	for i := range finished {
		send(p, order(i))
	}
	billing := home.consumer(m.T, pocketmq.ConsumerConfig{
		Group: "billing", Subscriptions: everything("orders"), From: pocketmq.FromFirstOffset, MaxReconsume: 1,
		Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			if string(msgs[0].Body) == "13" {
				return errors.New("card declined")
			}
			return nil
		},
	})
	mqtest.WaitMessages(m.T, first, "%DLQ%billing", 1)
	mqtest.WaitConsumed(m.T, first, "billing")
	require.NoError(m, billing.Close())
	m.expect(home, "audit", all[:finished])
	for i := finished; i < backlog; i++ {
		send(p, order(i))
	}
	send(p, &pocketmq.Message{Topic: "orders", Body: []byte("in an hour"), Delay: 55 * time.Minute})
	send(p, &pocketmq.Message{Topic: "orders", Body: []byte("level"), DelayLevel: 16})
	for i := range 6 {
		send(p, &pocketmq.Message{Topic: "jobs", Body: []byte("job" + all[i])})
	}
	m.pop(home, 4, 10*time.Second, "job1")
	for i := range 12 {
		send(p, &pocketmq.Message{Topic: "chat", ShardingKey: "room", LightQueues: []string{"%LMQ%inbox"}, Body: []byte(all[i])})
		if i == 5 {
			m.readInbox(home, "reader", 6)
		}
	}
	table, err := first.StartTable(ctx, pocketmq.TableConfig{Topic: "prices"})
	require.NoError(m, err)
	require.NoError(m, errors.Join(table.Put(ctx, "tea", []byte("3")), table.Put(ctx, "milk", []byte("2")), table.Delete(ctx, "milk")))

	slow := first.Inject(pocketmq.Fault{Code: protocol.CodePullMessage, Topic: "orders", Delay: time.Second})
	killed := m.command(home, m.apache)
	require.NoError(m, killed.Start())
	require.Eventually(m, func() bool {
		stats, _ := m.apache.admin.TopicStats(ctx, "orders") // the topic may not exist yet
		return stats[pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-a"}].MaxOffset > 0
	}, time.Minute, 10*time.Millisecond)
	require.NoError(m, killed.Process.Kill())
	require.Error(m, killed.Wait())
	slow.Remove()
	send(p, &pocketmq.Message{Topic: "orders", Body: []byte("soon"), Delay: 4 * time.Second})
	report, _ := m.migrate(home, m.apache)
	assert.Empty(m, report.Missing)
	if m.v5 {
		assert.Equal(m, []string{"topic jobs: the target does not accept the attribute retention.ms=864000000"}, report.Warnings)
	}
	orders := report.Topics[slices.IndexFunc(report.Topics, func(c migrate.TopicCounts) bool { return c.Topic == "orders" })].Messages
	assert.True(m, 0 < orders.Copied && orders.Copied < orders.Source, "the killed run has copied a part: %+v", orders)
	time.Sleep(5 * time.Second) // "soon" fires at both sides
	_, copied := m.migrate(home, m.apache)
	assert.Zero(m, copied)

	// The service runs at RocketMQ.
	m.expect(m.apache, "audit", append(slices.Clone(all[finished:]), "soon"))
	p = m.apache.producer(m.T, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return pocketmq.TransactionUnknown, nil
	}})
	send(p, &pocketmq.Message{Topic: "orders", Body: []byte("new")})
	send(p, &pocketmq.Message{Topic: "orders", Body: []byte("new level"), DelayLevel: 6})
	later := []string{"new", "new level", "in an hour", "level"}
	for body, state := range map[string]pocketmq.TransactionState{"committed": pocketmq.TransactionCommit, "open": pocketmq.TransactionUnknown} {
		_, err = p.SendInTransaction(ctx, &pocketmq.Message{Topic: "orders", Body: []byte(body)}, func(context.Context) (pocketmq.TransactionState, error) { return state, nil })
		require.NoError(m, err)
	}
	later = append(later, "committed")
	jobs := []string{"job1", "job2", "job3", "job4", "job5"} // RocketMQ 4 has no POP, and knows only the offset
	if m.v5 {
		send(p, &pocketmq.Message{Topic: "orders", Body: []byte("new timer"), Delay: time.Hour})
		if m.version != "5.1.4" { // it cannot recall
			_, err = p.Recall(ctx, "orders", send(p, &pocketmq.Message{Topic: "orders", Body: []byte("recalled"), Delay: time.Hour}).RecallHandle)
			require.NoError(m, err)
		}
		later = append(later, "new timer")
		assert.ElementsMatch(m, []string{"job1+", "job4", "job5"}, m.pop(m.apache, 3, 10*time.Minute, "job1", "job5"))
		jobs = []string{"job1++", "job5+"}
	}
	time.Sleep(time.Second) // RocketMQ stores acknowledgements and decisions in the background

	second, back := m.ours(pocketmq.ClusterConfig{})
	report, _ = m.migrate(m.apache, back)
	require.Len(m, report.Missing, 1)
	assert.Regexp(m, "^open transaction .* of topic orders: let producer group shop", report.Missing[0])
	_, copied = m.migrate(m.apache, back)
	assert.Zero(m, copied)
	assert.Equal(m, m.kept(first), m.kept(second))
	assert.Len(m, mqtest.Scheduled(m.T, second), len(later)-2)
	dead := mqtest.DeadLetters(m.T, second, "billing")
	require.Len(m, dead, 1)
	assert.Contains(m, dead[0].LastError(), "card declined")
	require.NoError(m, back.admin.ResendDeadLetter(ctx, dead[0]))
	require.NoError(m, second.FastForward(ctx, 2*time.Hour))
	m.expect(back, "audit", later)
	m.expect(back, "billing", slices.Concat(all[finished:], later, []string{"soon", "13+++"}))
	assert.ElementsMatch(m, jobs, m.pop(back, len(jobs), time.Minute))
	mqtest.WaitConsumed(m.T, second, "workers")
	assert.ElementsMatch(m, all[6:12], m.readInbox(back, "reader", 6))
	if m.v5 { // RocketMQ 4 has no compaction, so the topic returns as an ordinary one
		table, err = second.StartTable(ctx, pocketmq.TableConfig{Topic: "prices"})
		require.NoError(m, err)
		assert.Equal(m, map[string][]byte{"tea": []byte("3")}, maps.Collect(table.All()))
	}
	assert.ElementsMatch(m, []string{"3", "2", "-"}, bodies(mqtest.Messages(m.T, second, "prices")))
}
