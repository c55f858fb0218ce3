package interop_test

import (
	"context"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/interop/go/rmqtest"
	"github.com/pocketmq/pocketmq/mqtest"
)

// TestAccessControl: the official client works with the right key and the least
// permissions, in a namespace, and is refused with any other key.
func TestAccessControl(t *testing.T) {
	t.Parallel()
	c := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"dev%orders": 2, "dev%salaries": 2}, ACL: &acl.Config{Accounts: []acl.Account{
		{AccessKey: "operator", SecretKey: acl.NewSecret("other"), Admin: true},
		{AccessKey: "service", SecretKey: acl.NewSecret("secret"), Topics: map[string]acl.Perm{"dev%orders": acl.Pub | acl.Sub}, Groups: map[string]acl.Perm{"dev%G": acl.Sub}},
	}}})
	right := primitive.Credentials{AccessKey: "service", SecretKey: "secret"}
	for _, tc := range []struct {
		key         primitive.Credentials
		topic, want string
	}{
		{primitive.Credentials{}, "orders", "an unsigned request lacks PUB"},
		{primitive.Credentials{AccessKey: "service", SecretKey: "guess"}, "orders", "its secret key is wrong"},
		{right, "salaries", `account "service" lacks PUB on topic "dev%salaries"`},
	} {
		p := rmqtest.Producer(t, c, producer.WithCredentials(tc.key), producer.WithNamespace("dev"))
		_, err := p.SendSync(t.Context(), primitive.NewMessage(tc.topic, []byte("denied")))
		assert.ErrorContains(t, err, tc.want)
	}
	assert.Empty(t, mqtest.Messages(t, c, "dev%orders"))

	const n = 10
	sendSync(t, rmqtest.Producer(t, c, producer.WithCredentials(right), producer.WithNamespace("dev")), "orders", n, nil)
	subscribe := func(key primitive.Credentials) *inbox {
		box := newInbox()
		co := rmqtest.Consumer(t, c, "G", consumer.WithCredentials(key), consumer.WithNamespace("dev"), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
		require.NoError(t, co.Subscribe("orders", everything, func(ctx context.Context, msgs ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			if key == right && msgs[0].ReconsumeTimes == 0 {
				return consumer.ConsumeRetryLater, nil
			}
			return box.official(ctx, msgs...)
		}))
		require.NoError(t, co.Start())
		return box
	}
	denied, allowed := subscribe(primitive.Credentials{AccessKey: "service", SecretKey: "guess"}), subscribe(right)
	allowed.wait(t, n)
	assert.Empty(t, denied.all())

	operator := rmqtest.Admin(t, c, admin.WithCredentials(primitive.Credentials{AccessKey: "operator", SecretKey: "other"}))
	_, err := operator.FetchAllTopicList(t.Context())
	assert.Error(t, err, "the admin signs nothing before GetAllSubscriptionGroup")
	_, err = operator.GetAllSubscriptionGroup(t.Context(), c.Broker("broker-a", 0).Addr(), patience)
	require.NoError(t, err)
	list, err := operator.FetchAllTopicList(t.Context())
	require.NoError(t, err)
	assert.Contains(t, list.TopicList, "dev%orders")
	report(t, "access control", n, allowed.distinct(), "each after a retry; a wrong key is refused")
}
