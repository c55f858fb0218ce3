//go:build nats

// Command minimal is the smallest durable program: it sends one message and consumes it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func main() {
	ctx := context.Background()
	s, err := server.NewServer(&server.Options{
		JetStream: true, StoreDir: os.Args[1], SyncAlways: true, DontListen: true, NoSigs: true,
	})
	check(err)
	s.Start()
	defer s.Shutdown()
	if !s.ReadyForConnections(5 * time.Second) {
		log.Fatal("not ready")
	}
	nc, err := nats.Connect("", nats.InProcessServer(s))
	check(err)
	defer nc.Close()
	js, err := jetstream.New(nc)
	check(err)
	_, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "jobs"})
	check(err)
	co, err := js.CreateOrUpdateConsumer(ctx, "jobs", jetstream.ConsumerConfig{Durable: "workers"})
	check(err)
	got := make(chan string, 1)
	_, err = co.Consume(func(m jetstream.Msg) {
		check(m.Ack())
		got <- string(m.Data())
	})
	check(err)
	_, err = js.Publish(ctx, "jobs", []byte("hello"))
	check(err)
	fmt.Println(<-got)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
