//go:build !nats

// Command minimal is the smallest durable program: it sends one message and consumes it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/pocketmq/pocketmq"
)

func main() {
	ctx := context.Background()
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Dir:     os.Args[1],
		Topics:  map[string]int{"jobs": 4},
		Durable: true,
	})
	check(err)
	defer c.Close()
	got := make(chan string, 1)
	_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         "workers",
		Subscriptions: map[string]pocketmq.Filter{"jobs": {}},
		Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			got <- string(m.Body)
			return nil
		}),
	})
	check(err)
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	check(err)
	_, err = p.Send(ctx, &pocketmq.Message{Topic: "jobs", Body: []byte("hello")})
	check(err)
	fmt.Println(<-got)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
