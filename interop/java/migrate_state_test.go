package java

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// TestMigrationKnowsRocketMQsState checks what only RocketMQ's own broker shows. The broker has 20 delay levels.
func TestMigrationKnowsRocketMQsState(t *testing.T) {
	settings := []string{"messageDelayLevel=" + strings.Repeat("1s ", 18) + "1h 2h", "enableLmq=true", "enableMultiDispatch=true"}
	eachVersion(t, settings, func(m *move) {
		for _, s := range []struct {
			name string
			run  func(*move)
		}{
			{"address", (*move).refusesAnotherBroker}, {"type", (*move).namesTopicsWithoutAType}, {"light-group", (*move).carriesLightGroups},
			{"import", (*move).importsOnce}, {"timer", (*move).carriesTimersOnce}, {"level", (*move).carriesHighLevels},
		} {
			m.Run(s.name, func(t *testing.T) {
				summary(t, "migrate/"+m.version+"/"+s.name)
				s.run(&move{T: t, apache: m.apache, version: m.version, v5: m.v5})
			})
		}
	})
}

func (r *rocketmq) endpoint() pocketmq.AdminConfig {
	return pocketmq.AdminConfig{NameServers: r.servers, Transport: r.transport, Timeout: 20 * time.Second}
}

func (m *move) run(from, to *rocketmq, opts migrate.Options) *migrate.Report {
	m.Helper()
	report, err := migrate.Run(m.Context(), from.endpoint(), to.endpoint(), opts)
	require.NoError(m, err)
	return report
}

func only(topic string) migrate.Options { return migrate.Options{Topics: []string{topic}} }

func (m *move) refusesAnotherBroker() {
	require.NoError(m, m.apache.admin.CreateTopic(m.Context(), pocketmq.TopicConfig{Name: "own", ReadQueues: 1}))
	m.apache.send(m.T, "own", 0, 20)
	route, err := m.apache.admin.Route(m.Context(), "own")
	require.NoError(m, err)
	for _, name := range []string{"broker-a", "broker-b"} {
		// Another cluster's broker advertises the address of RocketMQ's.
		other := &rocketmq{transport: pocketmq.TCP("127.0.0.1")}
		names, err := pocketmq.NewNameServer(pocketmq.NameServerConfig{Transport: other.transport})
		require.NoError(m, err)
		require.NoError(m, names.Start(m.Context()))
		other.servers = []string{names.Addr()}
		broker, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
			Name: name, Dir: m.TempDir(), NameServers: other.servers, Transport: other.transport, AdvertiseAddr: route.Brokers[0].Addrs[protocol.MasterID],
		})
		require.NoError(m, err)
		require.NoError(m, broker.Start(m.Context()))

		to := other.endpoint()
		_, err = migrate.Run(m.Context(), m.apache.endpoint(), to, only("own"))
		assert.ErrorIs(m, err, pocketmq.ErrInvalidConfig, name)
		_, err = migrate.Import(m.Context(), to, strings.NewReader(`{"topic":"own","body":"x"}`), migrate.ImportOptions{})
		assert.ErrorIs(m, err, pocketmq.ErrInvalidConfig, name)
		assert.NoError(m, errors.Join(broker.Close(), names.Close()))
	}
	assert.Len(m, m.exported("own"), 20)
}

// exported returns the lines of a topic at RocketMQ.
func (m *move) exported(topic string) []string {
	m.Helper()
	var text strings.Builder
	_, err := migrate.Export(m.Context(), m.apache.endpoint(), &text, only(topic))
	require.NoError(m, err)
	return slices.Collect(strings.Lines(text.String()))
}

func (m *move) namesTopicsWithoutAType() {
	_, home := m.ours(pocketmq.ClusterConfig{Topics: map[string]int{"untyped": 1}})
	for _, dryRun := range []bool{true, false} {
		if warnings := m.run(home, m.apache, migrate.Options{DryRun: dryRun}).Warnings; !m.v5 {
			assert.Empty(m, warnings)
		} else if assert.Len(m, warnings, 1) {
			assert.Regexp(m, "^topic untyped: .*enableMixedMessageType", warnings[0])
		}
	}
}

func (m *move) carriesLightGroups() {
	require.NoError(m, m.apache.admin.CreateTopic(m.Context(), pocketmq.TopicConfig{Name: "chat", ReadQueues: 1}))
	p := m.apache.producer(m.T, pocketmq.ProducerConfig{})
	send := func(bodies []string) {
		for _, body := range bodies {
			_, err := p.Send(m.Context(), &pocketmq.Message{Topic: "chat", LightQueues: []string{"%LMQ%inbox"}, Body: []byte(body)})
			require.NoError(m, err)
		}
	}
	all := numbers(8)
	send(all[:5])
	m.readInbox(m.apache, "%LMQ%reader", 5)
	send(all[5:])
	m.apache.awaitStored(m.T, "chat", len(all))
	_, to := m.ours(pocketmq.ClusterConfig{})
	assert.Equal(m, []migrate.GroupCounts{{Group: "%LMQ%reader", Source: 3, Target: 3}}, m.run(m.apache, to, migrate.Options{}).Groups)
	assert.ElementsMatch(m, all[5:], m.readInbox(to, "%LMQ%reader", 3))

	// RocketMQ has one offset for all queues of such a group's topic.
	_, home := m.ours(pocketmq.ClusterConfig{Topics: map[string]int{"wide": 2}})
	home.send(m.T, "wide", 0, 5)
	var in inbox
	c := home.consumer(m.T, pocketmq.ConsumerConfig{Group: "%LMQ%wide", Subscriptions: everything("wide"), From: pocketmq.FromFirstOffset, Handler: in.add})
	in.await(m.T, 5)
	require.NoError(m, c.Close())
	_, err := migrate.Run(m.Context(), home.endpoint(), m.apache.endpoint(), migrate.Options{})
	assert.ErrorIs(m, err, migrate.ErrIncomplete)
	assert.ErrorContains(m, err, "offsets of group %LMQ%wide in topic wide")
}

func (m *move) importsOnce() {
	var lines []string
	for i, id := range numbers(30) {
		due := ""
		if i%10 == 0 {
			due = fmt.Sprintf(`"deliverAt":%q,`, time.Now().Add(30*time.Minute).Format(time.RFC3339))
		}
		lines = append(lines, fmt.Sprintf(`{"topic":"imported","id":"ID%s",%s"keys":["a","b"],"body":"x"}`, id, due))
	}
	for _, part := range [][]string{slices.Concat(lines[:5], lines[12:]), lines, lines} {
		report, err := migrate.Import(m.Context(), m.apache.endpoint(), strings.NewReader(strings.Join(part, "\n")), migrate.ImportOptions{})
		require.NoError(m, err)
		assert.NotContains(m, strings.Join(report.Warnings, "\n"), "skipped")
	}
	assert.Len(m, m.exported("imported"), 30)
}

func (m *move) carriesTimersOnce() { m.carriesScheduled("timers", 30*time.Minute) }

// carriesHighLevels uses level 20. Its queue is beyond those of the topic's config.
func (m *move) carriesHighLevels() {
	m.carriesScheduled("levels", 90*time.Minute, &pocketmq.Message{Topic: "levels", Body: []byte("level"), DelayLevel: 20})
}

// carriesScheduled moves a timer to RocketMQ twice, sends more scheduled messages there, and moves all back.
func (m *move) carriesScheduled(topic string, delay time.Duration, more ...*pocketmq.Message) {
	first, home := m.ours(pocketmq.ClusterConfig{Topics: map[string]int{topic: 1}})
	mqtest.Publish(m.T, first, &pocketmq.Message{Topic: topic, Body: []byte("timer"), Delay: delay})
	for _, copied := range []int64{1, 0} {
		assert.Equal(m, migrate.Count{Source: 1, Target: 1, Copied: copied}, m.run(home, m.apache, only(topic)).Topics[0].Scheduled)
	}
	for _, msg := range more {
		_, err := m.apache.producer(m.T, pocketmq.ProducerConfig{}).Send(m.Context(), msg)
		require.NoError(m, err)
	}
	for deadline := time.Now().Add(time.Minute); len(m.exported(topic)) < 1+len(more); time.Sleep(100 * time.Millisecond) {
		require.True(m, time.Now().Before(deadline), "RocketMQ has not indexed the messages")
	}
	assert.Len(m, m.exported(topic), 1+len(more))
	second, back := m.ours(pocketmq.ClusterConfig{})
	for range 2 {
		m.run(m.apache, back, only(topic))
		assert.Len(m, mqtest.Scheduled(m.T, second), 1+len(more))
	}
}
