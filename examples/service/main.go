// Service is an order service with an embedded, durable cluster. It accepts orders over
// HTTP, bills them in the background, and shuts down gracefully on SIGINT or SIGTERM.
//
//	go run ./examples/service -listen 127.0.0.1:8080 -dir data
//	curl -d 25 127.0.0.1:8080/orders/A-1
//
// Without -listen it places one order itself and exits. main_test.go tests it with mqtest.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq"
)

const (
	orders   = "orders"   // key: the order's ID; body: its amount
	invoices = "invoices" // one for each billed order
	billing  = "billing"  // the consumer group
)

func main() {
	listen := flag.String("listen", "", "serve HTTP on this `address` until a signal; without it, place one order and exit")
	dir := flag.String("dir", "", "keep the messages in this `directory`; without it, they are removed at exit")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, *listen, *dir); err != nil {
		slog.Error("service failed", "err", err)
		os.Exit(1)
	}
}

// clusterConfig is shared by the service and its tests.
func clusterConfig(dir string) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{
		Dir:    dir,
		Topics: map[string]int{orders: 4, invoices: 4},
		// An acknowledged order survives a power failure.
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{Flush: pocketmq.SyncFlush}}},
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

// run serves until ctx ends. It stops taking orders before it stops the cluster.
func run(ctx context.Context, listen, dir string) (err error) {
	cluster, err := pocketmq.StartCluster(ctx, clusterConfig(dir))
	if err != nil {
		return err
	}
	// Shutdown lets handlers and sends finish, commits the offsets and syncs the log.
	defer func() { err = errors.Join(err, shutDown(ctx, cluster.Shutdown)) }()

	s, err := startService(ctx, cluster)
	if err != nil {
		return err
	}
	if listen == "" {
		if err := s.place(ctx, "A-1", "25"); err != nil {
			return err
		}
		return cluster.WaitConsumed(ctx, billing)
	}

	server := &http.Server{Addr: listen, Handler: s.routes(), ReadTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return shutDown(ctx, server.Shutdown)
	}
}

// shutDown gives a graceful stop 10 s, although ctx has ended.
func shutDown(ctx context.Context, stop func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	return stop(ctx)
}

type service struct{ producer *pocketmq.Producer }

// startService starts the service's clients. They stop with the cluster.
func startService(ctx context.Context, cluster *pocketmq.Cluster) (*service, error) {
	producer, err := cluster.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return nil, err
	}
	s := &service{producer}
	_, err = cluster.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         billing,
		Subscriptions: map[string]pocketmq.Filter{orders: {}},
		From:          pocketmq.FromFirstOffset,
		Handler:       s.bill,
		MaxReconsume:  3,
	})
	return s, err
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /orders/{id}", func(w http.ResponseWriter, r *http.Request) {
		amount, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64))
		if _, bad := strconv.Atoi(string(amount)); err != nil || bad != nil {
			http.Error(w, "the body must be the amount, as an integer", http.StatusBadRequest)
		} else if err := s.place(r.Context(), r.PathValue("id"), string(amount)); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			w.WriteHeader(http.StatusAccepted)
		}
	})
	return mux
}

// place returns when the order is stored.
func (s *service) place(ctx context.Context, id, amount string) error {
	_, err := s.producer.Send(ctx, &pocketmq.Message{Topic: orders, Keys: []string{id}, Body: []byte(amount)})
	return err
}

// bill writes an invoice for each order. After an error the order is retried, and finally
// becomes a dead letter. An order may arrive twice, so its invoice has the same key.
func (s *service) bill(ctx context.Context, msgs []*pocketmq.MessageExt) error {
	for _, m := range msgs {
		amount, err := strconv.Atoi(string(m.Body))
		if err != nil || amount <= 0 {
			return fmt.Errorf("cannot bill the amount %q", m.Body)
		}
		invoice := &pocketmq.Message{Topic: invoices, Keys: m.Keys, Body: fmt.Appendf(nil, "%d EUR", amount)}
		if _, err := s.producer.Send(ctx, invoice); err != nil {
			return err
		}
		slog.Info("billed", "order", m.Keys, "amount", amount)
	}
	return nil
}
