package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

func TestSubscriptionCommands(t *testing.T) {
	operating(t, pocketmq.ClusterConfig{}, func(o *operator) {
		assert.Equal(o, "created subscription audit:orders\n", o.ok("subscription create audit orders"))
		o.publish("1", "2", "3")
		o.ok("consume orders --group billing --count 1")
		o.ok("consume orders")
		assert.Equal(o, []operate.SubscriptionView{
			{Group: "audit", Topic: "orders", State: "declared", Backlog: 3, UnusedMs: 0},
			{Group: "billing", Topic: "orders", State: "active", Backlog: 2, UnusedMs: 0},
		}, decoded[[]operate.SubscriptionView](o, "subscription list"))
		assert.Regexp(o, `^GROUP +TOPIC +STATE +BACKLOG +UNUSED\naudit +orders +declared +3 +0s\n$`, o.ok("subscription list --group audit"))
		o.ok("subscription delete audit orders")
		o.fails("subscription delete audit orders", 1, "has no subscription to topic orders")
		o.fails("subscription list --group nobody", 1, "no broker has a group nobody")
		o.fails("subscription create audit", 2, "missing topic")
	})
}

func TestConsumingOneTopicAsAGroupKeepsItsOtherBacklog(t *testing.T) {
	broker := pocketmq.BrokerConfig{KeepUnconsumed: true, Retention: 2 * time.Minute, CommitLogFileSize: 4 << 10}
	operating(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "other": 1}, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: broker}}}, func(o *operator) {
		o.ok("consume orders --group billing")
		o.ok("send orders kept")
		o.ok("consume other --group billing")
		time.Sleep(10 * time.Minute)
		assert.Equal(o, "kept\n", o.ok("consume orders --group billing --body"))
	})
}
