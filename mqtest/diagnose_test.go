package mqtest_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

var shop = pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}}

func order(topic string) *pocketmq.Message { return &pocketmq.Message{Topic: topic, Body: []byte("m")} }

// bill starts the group "billing" on a topic.
func bill(t testing.TB, c *pocketmq.Cluster, topic string, cfg pocketmq.ConsumerConfig, handle func(attempt int) error) {
	cfg.Group, cfg.Subscriptions = "billing", map[string]pocketmq.Filter{topic: {}}
	cfg.Handler = func(_ context.Context, msgs []*pocketmq.MessageExt) error { return handle(msgs[0].ReconsumeTimes + 1) }
	_, err := c.StartConsumer(t.Context(), cfg)
	require.NoError(t, err)
}

func succeed(int) error { return nil }
func fail(int) error    { return errors.New("no such customer") }

func TestOnlyATypoCountsAsAWrongName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"order-created": 1, "order-paid": 1, "valid-orders": 1, "eu-orders": 1, "tx-commit": 1}})
		for _, sibling := range []string{"order-updated", "order-unpaid", "invalid-orders", "us-orders", "rx-commit"} {
			assert.Empty(t, mqtest.Messages(t, c, sibling))
		}
		for _, typo := range []string{"order-craeted", "order-creted", "order-createdd", "order-creeted", "order_created", "Order-Created"} {
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Messages(t, c, typo) }), `did you mean "order-created"?`)
		}
	})
}

func TestAnEmptyResultForAWrongNameFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, shop)
		bill(t, c, "orders", pocketmq.ConsumerConfig{}, succeed)
		for group, want := range map[string]string{
			"biling":  `no broker knows consumer group "biling"; did you mean "billing"?`,
			"BILLING": `did you mean "billing"?`,
		} {
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.DeadLetters(t, c, group) }), want)
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Messages(t, c, "%RETRY%"+group) }), want)
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WaitConsumed(mqtest.WithTimeout(t, time.Second), c, group) }), want)
		}
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Messages(t, c, "ordrs") }), `the topic does not exist; did you mean "orders"?`)
		assert.Empty(t, mqtest.Messages(t, c, "orders"))
		assert.Empty(t, mqtest.Messages(t, c, "invoices"), "the first send would create it")
		assert.Empty(t, mqtest.DeadLetters(t, c, "billing"))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Empty(t, mqtest.DeadLetters(t, c, "billing"))
	})
}

func TestAnUnknownGroupFailsUnlessTheTestStartsItLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := record(t, func(t testing.TB) {
			c := mqtest.Run(t, shop)
			assert.Empty(t, mqtest.DeadLetters(t, c, "billing"))
			assert.Empty(t, mqtest.DeadLetters(t, c, "shipping"))
			bill(t, c, "orders", pocketmq.ConsumerConfig{}, succeed)
		})
		assert.Equal(t, []string{`mqtest: the test has read topic %DLQ%shipping, but no broker knows consumer group "shipping"; there are: billing`}, r.errors)
	})
}

func TestANameOfTheSameFamilyIsNoMistake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, shop)
		for used, empty := range map[string]string{"orders-eu": "orders-us", "events-v1": "events-v2", "stage1": "stage2", "topicA": "topicB", "dev%pay": "pay"} {
			mqtest.Publish(t, c, order(used))
			assert.Empty(t, mqtest.Messages(t, c, empty))
		}
	})
}

func TestAGroupThatWaitsForItsTopicHasNoDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, shop)
		bill(t, c, "invoices", pocketmq.ConsumerConfig{}, succeed)
		assert.Empty(t, mqtest.DeadLetters(t, c, "billing"))
	})
}

// The cases run concurrently in real time, since each waits for 5 s.
func TestAWaitThatCannotSucceedEndsEarlyWithItsCause(t *testing.T) {
	t.Parallel()
	consumed := func(topic, group string, cfg pocketmq.ConsumerConfig, handle func(int) error) func(testing.TB, *pocketmq.Cluster) {
		return func(t testing.TB, c *pocketmq.Cluster) {
			bill(t, c, topic, cfg, handle)
			mqtest.Publish(t, c, order("orders"))
			mqtest.WaitConsumed(t, c, group)
		}
	}
	published := func(m *pocketmq.Message, topic string) func(testing.TB, *pocketmq.Cluster) {
		return func(t testing.TB, c *pocketmq.Cluster) {
			mqtest.Publish(t, c, m)
			mqtest.WaitMessages(t, c, topic, 1)
		}
	}
	retryLate := func(n int) error { return pocketmq.RetryAfter(fail(n), 18) }
	const lastError = "(?s)a message has failed .*the handler's last error: no such customer"
	var plain pocketmq.ConsumerConfig
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, tc := range map[string]struct {
		run  func(testing.TB, *pocketmq.Cluster)
		want string
	}{
		"late retry":        {consumed("orders", "billing", plain, retryLate), lastError},
		"wrong group":       {consumed("orders", "biling", plain, succeed), `group "biling"; did you mean "billing"`},
		"wrong subscribed":  {consumed("order", "billing", plain, succeed), `topic "order", which has no route; did you mean "orders"`},
		"wrong published":   {published(order("order"), "orders"), `(?s)similar topic "order" has messages.*messages in topic order: 1`},
		"wrong awaited":     {published(order("orders"), "order"), `does not exist; did you mean "orders"`},
		"due after timeout": {published(&pocketmq.Message{Topic: "orders", Body: []byte("m"), Delay: time.Hour}, "orders"), "(?s)due after the timeout.*FastForward"},
	} {
		wg.Go(func() {
			t.Run(name, func(t *testing.T) {
				c, began := mqtest.Run(t, shop), time.Now()
				assert.Regexp(t, tc.want, fatalOf(t, func(t testing.TB) { tc.run(t, c) }))
				assert.Less(t, time.Since(began), 40*time.Second)
			})
		})
	}
}

func TestATestSetsTheTimeoutAndLearnsTheLastError(t *testing.T) {
	for _, cfg := range []pocketmq.ConsumerConfig{{}, {Pop: true}, {Orderly: true}} {
		synctest.Test(t, func(t *testing.T) {
			c := mqtest.Run(t, shop)
			bill(t, c, "orders", cfg, fail)
			mqtest.Publish(t, c, order("orders"))
			began := time.Now()
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WaitConsumed(mqtest.WithTimeout(t, 3*time.Second), c, "billing") }), "the handler's last error: no such customer")
			assert.Equal(t, 3*time.Second, time.Since(began))
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WaitMessages(mqtest.WithTimeout(t, time.Second), c, "invoices", 1) }), "the last error of group billing: no such customer")
			assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WithTimeout(t, 0) }), "must be positive")
		})
	}
}

// failing is a test whose failure the case controls.
type failing struct {
	testing.TB
	failed *atomic.Bool
}

func (f failing) Failed() bool { return f.failed.Load() }

func TestWaitsEndOnceTheTestHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, shop)
		var failed atomic.Bool
		bill(t, c, "orders", pocketmq.ConsumerConfig{}, func(int) error {
			failed.Store(true)
			time.Sleep(time.Second)
			return fail(0)
		})
		mqtest.Publish(t, c, order("orders"))
		began := time.Now()
		for _, wait := range []func(testing.TB){
			func(t testing.TB) { mqtest.WaitConsumed(t, c, "billing") },
			func(t testing.TB) { mqtest.WaitMessages(t, c, "orders", 2) },
			func(t testing.TB) { mqtest.FastForward(t, c, time.Hour) },
		} {
			assert.Contains(t, fatalOf(t, func(t testing.TB) { wait(failing{t, &failed}) }), "the test has already failed")
		}
		assert.Less(t, time.Since(began), time.Second)
		assert.Len(t, mqtest.WaitMessages(failing{t, &failed}, c, "orders", 1), 1, "a condition that holds is no further failure")
	})
}

func TestAPanicIsPrintedOnceAndDoesNotFailTheTest(t *testing.T) {
	for _, cfg := range []pocketmq.ConsumerConfig{{}, {Pop: true}, {Orderly: true}} {
		synctest.Test(t, func(t *testing.T) {
			r := record(t, func(t testing.TB) {
				c := mqtest.Run(t, shop)
				var calls atomic.Int64
				bill(t, c, "orders", cfg, func(int) error {
					if calls.Add(1) < 3 {
						panic("nil map")
					}
					return nil
				})
				mqtest.Publish(t, c, order("orders"))
				mqtest.WaitConsumed(t, c, "billing")
			})
			assert.Empty(t, r.errors)
			require.Len(t, r.logs, 1)
			assert.Regexp(t, `(?s)panicked in group billing: nil map\n.*diagnose_test.go`, r.logs[0])
		})
	}
}

func TestFastForwardLogsTheGroupsThatItGaveUpOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := record(t, func(t testing.TB) {
			c := mqtest.Run(t, shop)
			_, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: map[string]pocketmq.Filter{"orders": {}}})
			require.NoError(t, err)
			mqtest.Publish(t, c, order("orders"))
			mqtest.FastForward(t, c, time.Hour)
		})
		assert.Empty(t, r.errors)
		assert.Contains(t, strings.Join(r.logs, "\n"), "stopped waiting for consumer group G: it has no handler")
	})
}

func TestTCPInABubbleIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")}) }), "TCP does not work in a synctest bubble")
	})
}
