package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/pocketmq/pocketmq"
)

// exitOn ends an example at an error.
func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// exampleOrder sends a message to "orders".
func exampleOrder(ctx context.Context, c *pocketmq.Cluster, body string) {
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	exitOn(err)
	defer p.Close()
	_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte(body)})
	exitOn(err)
}

// A durable cluster keeps a message across a restart, until a consumer has finished it.
// MaxBytes limits its directory.
func Example_durable() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "data")
	exitOn(err)
	defer os.RemoveAll(dir)
	config := pocketmq.ClusterConfig{Dir: dir, Durable: true, MaxBytes: 64 << 20, Topics: map[string]int{"orders": 4}}

	c, err := pocketmq.StartCluster(ctx, config)
	exitOn(err)
	exampleOrder(ctx, c, "1 x tea")
	exitOn(c.Shutdown(ctx))

	c, err = pocketmq.StartCluster(ctx, config)
	exitOn(err)
	defer c.Close()
	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "billing",
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			fmt.Println(string(m.Body))
			return nil
		}),
	})
	exitOn(err)
	exitOn(c.WaitConsumed(ctx, "billing"))
	// Output: 1 x tea
}

// With Pop, a consumer is a pool of workers. A failed job waits for its retry, and Admin.Jobs shows it.
func Example_jobs() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	exampleOrder(ctx, c, "1 x tea")

	failed := make(chan struct{})
	pool, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "billing",
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Pop:           true,
		Concurrency:   4,
		Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error {
			defer close(failed)
			return pocketmq.RetryIn(errors.New("the bank is down"), time.Hour)
		}),
	})
	exitOn(err)
	<-failed
	exitOn(pool.Shutdown(ctx))

	jobs, err := c.Admin().Jobs(ctx, "billing", pocketmq.JobRetrying, 20)
	exitOn(err)
	for _, job := range jobs {
		fmt.Printf("%s is %s: %s\n", job.Body, job.State, job.LastError())
	}
	// Output: 1 x tea is retrying: the bank is down
}

// With LiteTopics, a customer's messages are handled in order, also when one of them fails.
func Example_orderPerKey() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	exitOn(err)
	for _, step := range []string{"pay", "ship"} {
		_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", LiteTopic: "alice", Body: []byte(step)})
		exitOn(err)
	}

	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "billing",
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		LiteTopics:    true,
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if string(m.Body) == "pay" && m.ReconsumeTimes == 0 {
				return pocketmq.RetryIn(errors.New("the bank is down"), 10*time.Millisecond)
			}
			fmt.Println(m.LiteTopic, string(m.Body))
			return nil
		}),
	})
	exitOn(err)
	exitOn(c.WaitConsumed(ctx, "billing"))
	// Output:
	// alice pay
	// alice ship
}

func ExampleRetryIn() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	exampleOrder(ctx, c, "1 x tea")

	_, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "billing",
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			fmt.Println("attempt", m.ReconsumeTimes+1)
			if m.ReconsumeTimes < 2 {
				return pocketmq.RetryIn(errors.New("the bank is down"), 10*time.Millisecond)
			}
			return nil
		}),
	})
	exitOn(err)
	exitOn(c.WaitConsumed(ctx, "billing"))
	// Output:
	// attempt 1
	// attempt 2
	// attempt 3
}

// A handler gives up a message. An operator lists it, and resends it.
func ExampleDeadLetter() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	exampleOrder(ctx, c, "1 x tea")

	_, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "billing",
		Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return pocketmq.DeadLetter(errors.New("unknown product"))
			}
			fmt.Println("billed", string(m.Body))
			return nil
		}),
	})
	exitOn(err)
	exitOn(c.WaitConsumed(ctx, "billing"))

	letters, err := c.Admin().DeadLetters(ctx, "billing", pocketmq.Query{})
	exitOn(err)
	fmt.Printf("dead letter %s: %s\n", letters[0].Body, letters[0].LastError())
	_, err = c.Admin().ResendAndDeleteDeadLetters(ctx, "billing", nil) // nil = all
	exitOn(err)
	exitOn(c.WaitConsumed(ctx, "billing"))
	// Output:
	// dead letter 1 x tea: unknown product
	// billed 1 x tea
}

// Consumers get only the message whose local transaction has committed.
func ExampleProducer_SendInTransaction() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{
		Group: "shop",
		CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil // after a crash, look the order up in your database
		},
	})
	exitOn(err)
	for body, outcome := range map[string]pocketmq.TransactionState{"paid": pocketmq.TransactionCommit, "declined": pocketmq.TransactionRollback} {
		m := &pocketmq.Message{Topic: "orders", Body: []byte(body)}
		_, err = p.SendInTransaction(ctx, m, func(context.Context) (pocketmq.TransactionState, error) {
			return outcome, nil // of your database's transaction
		})
		exitOn(err)
	}

	stored, err := c.Admin().Search(ctx, "orders", pocketmq.Query{})
	exitOn(err)
	for _, m := range stored {
		fmt.Println(string(m.Body))
	}
	// Output: paid
}

// A message that is not acknowledged returns after its invisible duration.
func ExampleSimpleConsumer() {
	ctx := context.Background()
	c := exampleCluster()
	defer c.Close()
	exampleOrder(ctx, c, "1 x tea")

	co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "workers", Subscriptions: map[string]pocketmq.Filter{"orders": {}}})
	exitOn(err)
	_, err = co.Receive(ctx, 1, 10*time.Millisecond) // this worker fails
	exitOn(err)
	msgs, err := co.Receive(ctx, 1, time.Minute)
	exitOn(err)
	fmt.Printf("%s, attempt %d\n", msgs[0].Body, msgs[0].ReconsumeTimes+1)
	exitOn(co.Ack(ctx, msgs...))
	// Output: 1 x tea, attempt 2
}

func ExampleTable() {
	ctx := context.Background()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{CompactedTopics: map[string]int{"prices": 1}})
	exitOn(err)
	defer c.Close()

	prices, err := c.StartTable(ctx, pocketmq.TableConfig{Topic: "prices"})
	exitOn(err)
	exitOn(prices.Put(ctx, "tea", []byte("3.00")))
	exitOn(prices.Put(ctx, "tea", []byte("3.50")))
	price, _ := prices.Get("tea")
	fmt.Println(string(price))
	// Output: 3.50
}
