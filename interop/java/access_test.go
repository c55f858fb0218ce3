package java

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/mqtest"
)

// accounts is read by PocketMQ and by RocketMQ's broker.
const accounts = `accounts:
- accessKey: operator
  secretKey: operator-secret
  admin: true
- accessKey: service
  secretKey: service-secret
  defaultTopicPerm: DENY
  defaultGroupPerm: DENY
  topicPerms:
  - dev%orders=PUB|SUB
  groupPerms:
  - dev%G=SUB
`

func TestJavaClientWithAccessControl(t *testing.T) {
	needKit(t)
	cfg, err := acl.Parse([]byte(accounts))
	require.NoError(t, err)
	for name, options := range map[string][]string{"json": nil, "binary": {"-Drocketmq.serialize.type=ROCKETMQ"}} {
		t.Run(name, func(t *testing.T) {
			summary(t, "access/"+name)
			c := mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), ACL: cfg, Topics: map[string]int{"dev%orders": 2, "dev%salaries": 2}})
			j := startJVM(t, c.NameServerAddrs(), options...)
			for want, args := range map[string][]string{
				"an unsigned request lacks PUB":                       {"", "", "dev", "orders"},
				"its secret key is wrong":                             {"service", "guess", "dev", "orders"},
				`account "service" lacks PUB on topic "dev%salaries"`: {"service", "service-secret", "dev", "salaries"},
			} {
				_, err := j.try(t.Context(), "signed-send", args...)
				assert.ErrorContains(t, err, want)
			}
			assert.Empty(t, mqtest.Messages(t, c, "dev%orders"))

			j.run(t, "signed-send", "service", "service-secret", "dev", "orders")
			assert.ElementsMatch(t, numbers(3), strings.Fields(j.run(t, "signed-retry", "service", "service-secret", "dev", "orders")))
			var in inbox
			_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
				Credentials: c.Credentials(), Namespace: "dev", Group: "ours", Subscriptions: everything("orders"), Handler: in.add,
			})
			require.NoError(t, err)
			assert.ElementsMatch(t, numbers(3), bodies(in.await(t, 3)))
		})
	}
}

func TestOurClientsAtRocketMQWithAccessControl(t *testing.T) {
	const auth = "org.apache.rocketmq.auth."
	settings := []string{
		"authenticationEnabled=true", "authorizationEnabled=true", "migrateAuthFromV1Enabled=true",
		"authenticationMetadataProvider=" + auth + "authentication.provider.LocalAuthenticationMetadataProvider",
		"authorizationMetadataProvider=" + auth + "authorization.provider.LocalAuthorizationMetadataProvider",
		`innerClientAuthenticationCredentials={"accessKey":"operator","secretKey":"operator-secret"}`,
	}
	if rocketMQ4() {
		settings = []string{"aclEnable=true"}
	}
	r := startRocketMQWith(t, accounts, acl.NewCredentials("operator", "operator-secret"), settings...)
	as := func(account, secret string) *rocketmq {
		other := *r
		other.credentials = acl.NewCredentials(account, secret)
		return &other
	}
	scenarios := map[string]func(*testing.T, *rocketmq, string){
		"send": realSend, "batch": realBatch, "transactions": realTransactions, "timers": realTimers,
		"retry": realRetry, "orderly": realOrderly, "query": realQuery, "offsets": realOffsets, "groups": realGroups,
		"denied": func(t *testing.T, r *rocketmq, topic string) {
			for _, other := range []*rocketmq{as("", ""), as("operator", "guess"), as("stranger", "guess"), as("service", "service-secret")} {
				_, err := other.producer(t, pocketmq.ProducerConfig{}).Send(t.Context(), &pocketmq.Message{Topic: topic, Body: []byte("x")})
				assert.ErrorIs(t, err, pocketmq.ErrAccessDenied, other.credentials.AccessKey)
				c, err := pocketmq.NewConsumer(pocketmq.ConsumerConfig{
					NameServers: r.servers, Transport: r.transport, Credentials: other.credentials, Group: "denied", Subscriptions: everything(topic), Handler: new(inbox).add,
				})
				require.NoError(t, err)
				assert.ErrorIs(t, c.Start(t.Context()), pocketmq.ErrAccessDenied, other.credentials.AccessKey)
				assert.NoError(t, c.Close())
			}
			assert.Zero(t, stored(t, r.admin, topic))
		},
		"namespace": func(t *testing.T, r *rocketmq, _ string) {
			require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "dev%orders", ReadQueues: 2}))
			r.send(t, "dev%orders", 0, 4)
			service := as("service", "service-secret")
			var in inbox
			service.consumer(t, pocketmq.ConsumerConfig{Namespace: "dev", Group: "G", Subscriptions: everything("orders"), From: pocketmq.FromEnd, Handler: in.add})
			m := &pocketmq.Message{Topic: "orders", Body: []byte("x")}
			if !rocketMQ4() {
				m.Delay = time.Second // the account may not query the broker's settings
			}
			_, err := service.producer(t, pocketmq.ProducerConfig{Namespace: "dev"}).Send(t.Context(), m)
			require.NoError(t, err)
			got := in.await(t, 1)[0]
			assert.Equal(t, []string{"orders", "x"}, []string{got.Topic, string(got.Body)})
		},
	}
	for name, run := range scenarios {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			summary(t, "rocketmq/access/"+name)
			require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "Go_" + name, ReadQueues: 4}))
			run(t, r, "Go_"+name)
		})
	}
}
