package main

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

func TestATopicsRetentionIsSetAndShown(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("topic create audit --retention 30d --broker broker-a")
		o.ok("topic update audit --broker broker-b")
		view := decoded[operate.TopicView](o, "topic describe audit")
		assert.Equal(o, "2592000000", view.Brokers[1].Attributes["retention.ms"], "an added broker group gets it too")
		assert.Regexp(o, `retention +30d\n`, o.ok("topic describe audit"))
		o.ok("topic update audit --retention never")
		assert.Regexp(o, `retention +never\n`, o.ok("topic describe audit"))
		o.ok("topic update audit --retention broker")
		assert.NotContains(o, o.ok("topic describe audit"), "retention")
		o.fails("topic update audit --retention 7", command.ExitUsage, "duration")
	})
}

func TestATopicsMaxAgeIsSetAndShown(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		o.ok("topic create events --max-age 1m")
		assert.Contains(o, o.ok("topic describe events"), "max.age.ms=60000")
		o.ok("topic update events --max-age never")
		assert.NotContains(o, o.ok("topic describe events"), "max.age.ms")
		o.fails("topic update events --max-age broker", command.ExitUsage, "never")
	})
}

func TestServeKeepsUnconsumedMessagesOnRequest(t *testing.T) {
	assert.Contains(t, call(t, "", "serve", "-keep-unconsumed", "-print-config").out, "pocketmq.keepUnconsumed=true\n")
	assert.NotContains(t, call(t, "", "serve", "-keep-unconsumed=false", "-print-config").out, "keepUnconsumed")
}

func TestServeDurable(t *testing.T) {
	dir := t.TempDir()
	printed := call(t, "", "serve", "-dir", dir, "-durable", "-max-size", "32M", "-print-config").out
	for _, line := range []string{"pocketmq.durable=true", "flushDiskType=SYNC_FLUSH", "pocketmq.keepUnconsumed=true", "pocketmq.maxBytes=33554432"} {
		assert.Contains(t, printed, line+"\n")
	}
	for want, args := range map[string][]string{
		"-durable needs -dir":             {},
		"remove -flush async":             {"-dir", dir, "-flush", "async"},
		"remove -keep-unconsumed=false":   {"-dir", dir, "-keep-unconsumed=false"},
		"needs SYNC_MASTER":               {"-dir", dir, "-namesrv", "127.0.0.1:0", "-group", "a:1", "-failover"},
		"pocketmq.maxBytes is 1024 bytes": {"-dir", dir, "-namesrv", "127.0.0.1:0", "-group", "a", "-max-size", "1K"},
	} {
		assert.Contains(t, call(t, "", append([]string{"serve", "-durable"}, args...)...).err, want)
	}
}
