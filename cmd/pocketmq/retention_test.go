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

func TestServeKeepsUnconsumedMessagesOnRequest(t *testing.T) {
	assert.Contains(t, call(t, "", "serve", "-keep-unconsumed", "-print-config").out, "pocketmq.keepUnconsumed=true\n")
	assert.NotContains(t, call(t, "", "serve", "-keep-unconsumed=false", "-print-config").out, "keepUnconsumed")
}
