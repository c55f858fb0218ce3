//go:build linux && nats

package main

import (
	"context"
	"log"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var ctx = context.Background()

type queue struct {
	s  *server.Server
	nc *nats.Conn
	js jetstream.JetStream
}

func open(dir string, mode flushMode) queue {
	s, err := server.NewServer(&server.Options{JetStream: true, StoreDir: dir, SyncAlways: mode == synced, DontListen: true, NoSigs: true})
	check(err)
	s.Start()
	if !s.ReadyForConnections(time.Minute) {
		log.Fatal("not ready")
	}
	nc, err := nats.Connect("", nats.InProcessServer(s), nats.Timeout(time.Minute))
	check(err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute), jetstream.WithPublishAsyncMaxPending(1000),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { check(err) }))
	check(err)
	_, err = js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "jobs"})
	check(err)
	return queue{s, nc, js}
}

func (q queue) send(body []byte) {
	_, err := q.js.Publish(ctx, "jobs", body)
	check(err)
}

func (q queue) fill(n int, body []byte) {
	for range n {
		_, err := q.js.PublishAsync("jobs", body, jetstream.WithStallWait(time.Minute))
		check(err)
	}
	<-q.js.PublishAsyncComplete()
}

func (q queue) consume(handle func()) {
	co, err := q.js.CreateOrUpdateConsumer(ctx, "jobs", jetstream.ConsumerConfig{Durable: "workers"})
	check(err)
	_, err = co.Consume(func(m jetstream.Msg) {
		handle()
		_ = m.Ack() // the last one can follow close
	})
	check(err)
}

func (q queue) close() {
	q.nc.Close()
	q.s.Shutdown()
	q.s.WaitForShutdown()
}
