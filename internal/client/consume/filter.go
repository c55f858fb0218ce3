package consume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/filter"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/rocketmq/sql92"
	"github.com/pocketmq/pocketmq/protocol"
)

// Filter selects messages by tags or by SQL. The zero value matches all.
type Filter struct {
	Tags filter.Tags
	SQL  string // a valid expression, which only brokers evaluate
}

func (f Filter) equal(other Filter) bool {
	return f.SQL == other.SQL && slices.Equal(f.Tags.List(), other.Tags.List())
}

// expression returns the filter as brokers read it.
func (f Filter) expression() string {
	switch {
	case f.SQL != "":
		return f.SQL
	case f.Tags.All():
		return "*"
	}
	return strings.Join(f.Tags.List(), " || ")
}

func (f Filter) expressionType() string {
	if f.SQL != "" {
		return sql92.Type
	}
	return protocol.ExpressionTag
}

func (f Filter) subscription(topic string, version int64) protocol.Subscription {
	return protocol.Subscription{
		Topic: topic, Expression: f.expression(), ExpressionType: f.expressionType(),
		Tags: f.Tags.List(), Codes: f.Tags.Codes(), Version: version,
	}
}

// checkSubscription checks a subscription with the brokers if the consumer has started. Otherwise Start does.
func (c *Consumer) checkSubscription(ctx context.Context, topic string, f Filter) error {
	if f.SQL == "" && !c.cfg.LiteTopics {
		return nil
	}
	r, err := c.awaitStart(ctx)
	if r == nil {
		return err
	}
	ctx, cancel := r.tasks.within(ctx)
	defer cancel()
	return r.tasks.opError("subscription check", cmp.Or(r.brokers.checkSubscription(ctx, topic, f), ctx.Err()))
}

// checkSubscription fails if a broker would refuse a subscription after its heartbeat.
func (bc *brokerCalls) checkSubscription(ctx context.Context, topic string, f Filter) error {
	if err := bc.checkFilter(ctx, topic, f); err != nil {
		return err
	}
	return bc.checkLite(ctx, topic)
}

// checkFilter fails if a broker of the topic refuses an SQL filter. It runs before the heartbeat,
// which would replace the filter of the whole consumer group. Other failures are left to the
// rebalance. A broker that misses this check refuses the pulls instead. Java:
// MQClientInstance.checkClientInBroker, which checks one broker.
func (bc *brokerCalls) checkFilter(ctx context.Context, topic string, f Filter) error {
	if f.SQL == "" {
		return nil
	}
	route, err := bc.route(ctx, topic, false, nil)
	if err != nil {
		return nil
	}
	check := sendOnly(&protocol.CheckClientConfigRequest{ClientID: bc.cfg.ClientID, Group: bc.cfg.Group, Subscription: f.subscription(topic, 0)})
	for _, b := range route.Brokers {
		err := bc.call(ctx, detours{}, b.BrokerName, heartbeatTimeout, check)
		if !client.IsServerError(err) {
			continue
		}
		refusal := fmt.Sprintf("topic %q: %s refuses the SQL filter: %v", topic, b.BrokerName, err)
		switch code := client.ErrorCode(err); {
		case code == protocol.SubscriptionParseFailed:
			return protocol.Tagged(refusal, protocol.ErrInvalidConfig, err)
		case code == protocol.RequestCodeNotSupported,
			code == protocol.SystemError && strings.Contains(err.Error(), "does not support"): // this code also covers transient errors
			return protocol.Tagged(refusal+"; RocketMQ brokers need enablePropertyFilter=true", protocol.ErrNotSupported, err)
		}
	}
	return nil
}
