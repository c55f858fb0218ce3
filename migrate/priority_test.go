package migrate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
)

func (c cluster) withPriorities(n int) cluster {
	c.t.Helper()
	topic := pocketmq.TopicConfig{Name: "jobs", ReadQueues: n, MessageType: pocketmq.MessageTypePriority}
	require.NoError(c.t, c.Admin().CreateTopic(c.t.Context(), topic))
	return c
}

// queueIDs returns the ID of the queue of each body in "jobs".
func (c cluster) queueIDs() map[string]int {
	ids := make(map[string]int)
	for _, m := range c.stored("jobs") {
		ids[string(m.Body)] = m.Queue.QueueID
	}
	return ids
}

func jobWith(body string, priority int) *pocketmq.Message {
	return &pocketmq.Message{Topic: "jobs", Body: []byte(body), Priority: priority}
}

func reversed() pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{ReversePriorities: true}}}}
}

func TestAnImportedLineWithoutAPriorityGetsTheLowest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		lines := `{"topic":"jobs","body":"high","priority":2}` + "\n" + `{"topic":"jobs","body":"java","properties":{"_SYS_MSG_PRIORITY_":"1"}}` + "\n"
		for i := range 4 {
			lines += fmt.Sprintf(`{"topic":"jobs","body":"plain%d"}
{"topic":"jobs","body":"id%[1]d","id":"id%[1]d"}
{"topic":"jobs","body":"key%[1]d","shardingKey":"k%[1]d","queue":1,"slot":1,"slots":3}
{"topic":"jobs","body":"typed%[1]d","messageType":"NORMAL","queue":1,"slot":1,"slots":3}
`, i)
		}
		for lowest, cfg := range map[int]pocketmq.ClusterConfig{0: {}, 2: reversed()} {
			c := start(t, cfg).withPriorities(3)
			assert.Empty(t, c.load(lines, migrate.ImportOptions{}).Warnings)
			want := map[string]int{"high": 2 - lowest, "java": 1}
			for i := range 4 {
				for _, kind := range []string{"plain", "id", "key", "typed"} {
					want[fmt.Sprint(kind, i)] = lowest
				}
			}
			assert.Equal(t, want, c.queueIDs())
		}
	})
}

func TestExportAndImportKeepPrioritiesAndTheType(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, cfg := range []pocketmq.ClusterConfig{{}, reversed()} {
			from := start(t, cfg).withPriorities(3)
			later := jobWith("later", 2)
			later.Delay = time.Minute
			from.publish(jobWith("low", 0), jobWith("middle", 1), jobWith("high", 2), later)
			lines := from.export("jobs")
			for _, brokers := range [][]string{{"a"}, {"a", "b"}} {
				to := start(t, orders(1, brokers...))
				assert.Empty(t, to.load(lines, migrate.ImportOptions{}).Warnings)
				to.publish(jobWith("new", 2))
				time.Sleep(2 * time.Minute)
				assert.Equal(t, map[string]int{"low": 0, "middle": 1, "high": 2, "later": 2, "new": 2}, to.queueIDs())
			}
		}
	})
}

func TestAnImportCreatesATopicWithItsType(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from, to := start(t, pocketmq.ClusterConfig{}), start(t, pocketmq.ClusterConfig{})
		require.NoError(t, from.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "jobs", MessageType: pocketmq.MessageTypeFIFO}))
		from.publish(jobWith("a", 0))
		to.load(from.export("jobs"), migrate.ImportOptions{})
		assert.Contains(t, to.export("jobs"), `"messageType":"FIFO"`)
	})
}

func TestAnExportOfAReleaseKeepsItsQueuesInAPriorityTopic(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, pocketmq.ClusterConfig{}).withPriorities(3)
		report := c.load(`{"topic":"jobs","broker":"broker-a","queue":2,"slot":2,"slots":3,"body":"high"}`, migrate.ImportOptions{})
		assert.Equal(t, map[string]int{"high": 2}, c.queueIDs())
		assert.Contains(t, strings.Join(report.Warnings, "\n"), "a queue but no priority")
	})
}

func TestACopyThatChangesPrioritiesWarns(t *testing.T) {
	bubble(t, func(t *testing.T) {
		from := start(t, pocketmq.ClusterConfig{}).withPriorities(3)
		from.publish(jobWith("low", 0), jobWith("high", 2))
		warnings := func(r *migrate.Report) string { return strings.Join(r.Warnings, "\n") }
		load := func(to cluster) string { return warnings(to.load(from.export("jobs"), migrate.ImportOptions{})) }

		assert.Contains(t, load(start(t, pocketmq.ClusterConfig{Topics: map[string]int{"jobs": 3}})), "is not a priority topic")
		assert.Contains(t, load(start(t, pocketmq.ClusterConfig{}).withPriorities(2)), "has only 2 priorities")
		assert.Contains(t, warnings(from.moveTo(start(t, orders(1, "a", "b")))), "another priority")
		assert.Contains(t, warnings(from.moveTo(start(t, reversed()))), "another priority")
		assert.Empty(t, warnings(from.moveTo(start(t, pocketmq.ClusterConfig{}))))
	})
}

func TestALineWithAnInvalidPriorityIsRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := start(t, pocketmq.ClusterConfig{})
		for fields, want := range map[string]string{
			`"priority":-1`:                  "priority",
			`"priority":1024`:                "priority",
			`"priorities":2000`:              "priorities",
			`"priority":1,"shardingKey":"k"`: "each selects the queue",
			`"messageType":"urgent"`:         "messageType",
		} {
			_, err := migrate.Import(t.Context(), c.endpoint(), strings.NewReader(`{"topic":"jobs","body":"a",`+fields+"}"), migrate.ImportOptions{})
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, fields)
			assert.ErrorContains(t, err, want, fields)
		}
	})
}
