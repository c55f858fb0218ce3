package grpcproxy_test

import (
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

func TestARuntimeAccountDoesNotLearnWhatFillsTheBroker(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Durable: true, MaxBytes: 4 << 20,
		Topics: map[string]int{"T": 1}, Subscriptions: map[string][]string{"accountants": {"T"}},
		ACL: &acl.Config{Accounts: []acl.Account{{AccessKey: "root", SecretKey: acl.NewSecret("s"), Admin: true}}},
	}, grpcproxy.Config{}, func(c *client) {
		writer := c.account(pocketmq.AccountConfig{Name: "writer"}, pocketmq.Permission{Resource: "Topic:T", Actions: []string{"Pub"}})
		m := msg("T", string(make([]byte, 32<<10)))
		for writer.trySend(m).Status.Code == pb.Code_OK {
		}
		time.Sleep(time.Minute)
		for writer.trySend(m).Status.Code == pb.Code_OK {
		}
		refusal := writer.trySend(m).Status.Message
		assert.Contains(c, refusal, "the broker is full")
		assert.NotContains(c, refusal, "accountants")
		assert.Contains(c, c.signed("root", "s").trySend(m).Status.Message, "accountants")
	})
}
