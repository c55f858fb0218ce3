package interop_test

import (
	"testing"

	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/interop/go/rmqtest"
	"github.com/pocketmq/pocketmq/interop/internal/chaostest"
)

func TestChaosLosesNothingAndRepeatsTheFirstMessage(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"default", "strict"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			chaostest.Run(t, "go/"+mode, func(t *testing.T, app chaostest.Case) chaostest.App {
				c, box := start(t, pocketmq.ClusterConfig{Strict: mode == "strict", Topics: map[string]int{"orders": 4}}), newInbox()
				for range app.Members {
					co := rmqtest.Consumer(t, c, "orders", consumer.WithConsumerOrder(app.Ordered))
					require.NoError(t, co.Subscribe("orders", everything, box.official))
					require.NoError(t, co.Start())
				}
				return chaostest.App{Cluster: c, Name: "orders", Send: chaosSender(t, c, app), Received: func() (bodies []string) {
					for _, m := range box.all() {
						bodies = append(bodies, m.body)
					}
					return bodies
				}}
			})
		})
	}
}

// The client notices a broken connection only by its send timeout.
func TestChaosCausesNoOutageUnlessItIsNamed(t *testing.T) {
	t.Parallel()
	c := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 4}})
	require.NoError(t, c.SetChaos(t.Context(), "1:-busy,-lost-response,-duplicate"))
	sendSync(t, rmqtest.Producer(t, c), "orders", 100, nil)
	assert.Empty(t, c.Chaos().Faults)
}

func chaosSender(t *testing.T, c *pocketmq.Cluster, app chaostest.Case) func(string) error {
	last := new(primitive.Message)
	message := func(body string) *primitive.Message { // a repeated send keeps its ID
		if string(last.Body) != body {
			last = primitive.NewMessage("orders", []byte(body)).WithShardingKey("k")
		}
		return last
	}
	if app.Transaction {
		p := rmqtest.TransactionProducer(t, c, outcomes{"": {primitive.CommitMessageState, primitive.CommitMessageState}})
		return func(body string) error {
			_, err := p.SendMessageInTransaction(t.Context(), message(body))
			return err
		}
	}
	selector := producer.NewRoundRobinQueueSelector()
	if app.Ordered {
		selector = producer.NewHashQueueSelector()
	}
	p := rmqtest.Producer(t, c, producer.WithQueueSelector(selector))
	return func(body string) error {
		_, err := p.SendSync(t.Context(), message(body))
		return err
	}
}
