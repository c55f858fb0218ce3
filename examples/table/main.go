// Command table keeps a running total per customer across a restart, with no database.
//
// Payments are messages of an ordinary topic. The totals are a Table on a compacted topic.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq"
)

type payment struct {
	customer string
	cents    int64
}

// account is a value of the table.
type account struct {
	Cents    int64
	Payments int
	// Next is the offset after the last payment that was added. Delivery is at least once,
	// and storing this with the total keeps a redelivered payment from counting twice.
	Next int64
}

func decode(value []byte) (a account, err error) {
	if value != nil {
		err = json.Unmarshal(value, &a)
	}
	return a, err
}

// add applies one payment. A customer's payments share a queue and arrive in order.
func add(ctx context.Context, totals *pocketmq.Table, m *pocketmq.MessageExt) error {
	cents, err := strconv.ParseInt(string(m.Body), 10, 64)
	if err != nil {
		return pocketmq.DeadLetter(err)
	}
	value, _ := totals.Get(m.ShardingKey)
	a, err := decode(value)
	if err != nil || m.QueueOffset < a.Next {
		return err
	}
	if value, err = json.Marshal(account{a.Cents + cents, a.Payments + 1, m.QueueOffset + 1}); err != nil {
		return err
	}
	return totals.Put(ctx, m.ShardingKey, value)
}

// serve starts the application on dir, takes some payments, prints the totals and stops.
func serve(ctx context.Context, out io.Writer, dir string, payments []payment) (err error) {
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{Dir: dir, Topics: map[string]int{"payments": 4}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Shutdown(ctx)) }()
	if err := c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "totals", ReadQueues: 1, Compacted: true}); err != nil {
		return err
	}
	totals, err := c.StartTable(ctx, pocketmq.TableConfig{Topic: "totals"})
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "started with %d customers\n", totals.Len())
	if _, err := c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group: "accounting", Subscriptions: map[string]pocketmq.Filter{"payments": {}}, From: pocketmq.FromFirstOffset, Orderly: true,
		Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error { return add(ctx, totals, msgs[0]) },
	}); err != nil {
		return err
	}
	producer, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return err
	}

	for _, p := range payments {
		res, err := producer.Send(ctx, &pocketmq.Message{Topic: "payments", ShardingKey: p.customer, Body: strconv.AppendInt(nil, p.cents, 10)})
		if err != nil {
			return err
		}
		if err := awaitPayment(ctx, totals, p.customer, res.QueueOffset); err != nil {
			return err
		}
	}
	for customer, value := range totals.All() {
		a, err := decode(value)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "  %-10s total %5d cents, payments %d\n", customer, a.Cents, a.Payments)
	}
	return nil
}

// awaitPayment watches the table until a customer's total includes the payment at offset.
func awaitPayment(ctx context.Context, totals *pocketmq.Table, customer string, offset int64) error {
	for change, err := range totals.Watch(ctx) {
		if err != nil {
			return err
		}
		if a, err := decode(change.Value); err != nil || change.Key == customer && a.Next > offset {
			return err
		}
	}
	return nil
}

func run(ctx context.Context, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "pocketmq-table-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := serve(ctx, out, dir, []payment{{"customer-1", 1200}, {"customer-2", 500}, {"customer-1", 300}}); err != nil {
		return err
	}
	return serve(ctx, out, dir, []payment{{"customer-2", 250}, {"customer-3", 999}})
}

func main() {
	if err := run(context.Background(), os.Stdout); err != nil {
		log.Fatal(err)
	}
}
