// Service is an order service with an embedded, durable cluster, set up as docs/production.md
// recommends. It accepts orders over HTTP, bills each once in the background, takes a daily
// backup, and shuts down gracefully on SIGINT or SIGTERM.
//
//	go run ./examples/service -listen 127.0.0.1:8080 -dir data -backups backups
//	curl -d 25 127.0.0.1:8080/orders/A-1
//	curl 127.0.0.1:8080/invoices/A-1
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
	"sync"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq"
)

const (
	orders   = "orders"   // key: the order's ID; body: its amount
	invoices = "invoices" // a table; key: the order's ID
	billing  = "billing"  // the consumer group
)

func main() {
	listen := flag.String("listen", "", "serve HTTP on this `address` until a signal; without it, place one order and exit")
	dir := flag.String("dir", "", "keep the messages in this `directory`; without it, they are removed at exit")
	backups := flag.String("backups", "", "keep backups of the last seven days in this `directory`")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, *listen, *dir, *backups); err != nil {
		slog.Error("service failed", "err", err)
		os.Exit(1)
	}
}

// clusterConfig is shared by the service and its tests.
func clusterConfig(dir string) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{
		Dir:             dir,
		Durable:         dir != "", // an acknowledged order survives a power failure, and stays until it is billed
		Topics:          map[string]int{orders: 4},
		CompactedTopics: map[string]int{invoices: 1},
		Groups:          []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{DisableAutoCreateTopic: true}}},
		Logger:          slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

// run serves until ctx ends. It stops taking orders before it stops the cluster.
func run(ctx context.Context, listen, dir, backups string) (err error) {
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
	if backups != "" {
		var daily sync.WaitGroup
		defer daily.Wait()
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		daily.Go(func() { backUpDaily(ctx, cluster, backups) })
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

type service struct {
	cluster  *pocketmq.Cluster
	producer *pocketmq.Producer
	invoices *pocketmq.Table
}

// startService starts the service's clients. They stop with the cluster.
func startService(ctx context.Context, cluster *pocketmq.Cluster) (*service, error) {
	producer, err := cluster.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err != nil {
		return nil, err
	}
	table, err := cluster.StartTable(ctx, pocketmq.TableConfig{Topic: invoices})
	if err != nil {
		return nil, err
	}
	s := &service{cluster, producer, table}
	_, err = cluster.StartConsumer(ctx, pocketmq.ConsumerConfig{
		Group:         billing,
		Subscriptions: map[string]pocketmq.Filter{orders: {}},
		From:          pocketmq.FromFirstOffset,
		Handler:       pocketmq.EachMessage(s.bill),
		Orderly:       true, // two copies of an order are never billed at the same time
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
		} else if err := s.place(r.Context(), r.PathValue("id"), string(amount)); errors.Is(err, pocketmq.ErrIllegalMessage) {
			http.Error(w, err.Error(), http.StatusBadRequest)
		} else if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			w.WriteHeader(http.StatusAccepted)
		}
	})
	mux.HandleFunc("GET /invoices/{id}", func(w http.ResponseWriter, r *http.Request) {
		if invoice, ok := s.invoices.Get(r.PathValue("id")); ok {
			fmt.Fprintf(w, "%s\n", invoice)
		} else {
			http.NotFound(w, r)
		}
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		for b := range s.cluster.Brokers() {
			if status := b.Status(); !status.Writable {
				http.Error(w, status.Reason, http.StatusServiceUnavailable)
			}
		}
	})
	return mux
}

// place returns when the order is stored.
func (s *service) place(ctx context.Context, id, amount string) error {
	_, err := s.producer.Send(ctx, &pocketmq.Message{Topic: orders, Keys: []string{id}, ShardingKey: id, Body: []byte(amount)})
	return err
}

// bill writes the invoice of an order. After an error the order is retried, and finally becomes a
// dead letter. It is idempotent: an order that arrives again finds its invoice.
func (s *service) bill(ctx context.Context, m *pocketmq.MessageExt) error {
	amount, err := strconv.Atoi(string(m.Body))
	if err != nil || amount <= 0 || len(m.Keys) == 0 {
		return pocketmq.DeadLetter(fmt.Errorf("cannot bill order %q with the amount %q", m.Keys, m.Body))
	}
	id := m.Keys[0]
	if _, billed := s.invoices.Get(id); billed {
		return nil
	}
	if err := s.invoices.Put(ctx, id, fmt.Appendf(nil, "%d EUR", amount)); err != nil {
		return err
	}
	slog.Info("billed", "order", id, "amount", amount)
	return nil
}
