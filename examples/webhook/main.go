// Webhook posts each customer's events to -to, in order. A customer who is down delays no other.
//
//	go run ./examples/webhook -dir data -to http://127.0.0.1:9000/
//	curl -d '{"paid":25}' 127.0.0.1:8080/events/acme
//	curl -X POST 127.0.0.1:8080/resend    # the events that were given up
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"log"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/pocketmq/pocketmq"
)

func main() {
	dir, to := flag.String("dir", "data", "data directory"), flag.String("to", "http://127.0.0.1:9000/", "URL to which the customer is appended")
	listen := flag.String("listen", "127.0.0.1:8080", "HTTP address")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	c, routes, err := start(ctx, *dir, *to, &http.Client{Timeout: 10 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	server := &http.Server{Addr: *listen, Handler: routes, ReadTimeout: 10 * time.Second}
	go func() {
		log.Print(server.ListenAndServe())
		stop()
	}()
	<-ctx.Done()
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	log.Print("stopped: ", errors.Join(server.Shutdown(ctx), c.Shutdown(ctx)))
}

func start(ctx context.Context, dir, to string, client *http.Client) (*pocketmq.Cluster, http.Handler, error) {
	c, err := pocketmq.StartCluster(ctx, pocketmq.ClusterConfig{
		Dir: dir, Durable: true, MaxBytes: 500 << 20, Topics: map[string]int{"events": 1}, Logger: slog.Default(),
	})
	if err != nil {
		return nil, nil, err
	}
	p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{})
	if err == nil {
		_, err = c.StartConsumer(ctx, pocketmq.ConsumerConfig{
			Group: "sender", Subscriptions: map[string]pocketmq.Filter{"events": {}}, LiteTopics: true, MaxReconsume: 12,
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error { return post(client, to, m) }),
		})
	}
	if err != nil {
		return nil, nil, errors.Join(err, c.Close())
	}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /events/{customer}", func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 1<<20))
		if err == nil {
			_, err = p.Send(r.Context(), &pocketmq.Message{Topic: "events", LiteTopic: r.PathValue("customer"), Body: body})
		}
		reply(w, err)
	})
	routes.HandleFunc("POST /resend", func(w http.ResponseWriter, r *http.Request) {
		_, err := c.Admin().ResendAndDeleteDeadLetters(r.Context(), "sender", nil)
		reply(w, err)
	})
	return c, routes, nil
}

// post delivers one event. It backs off exponentially, unless the customer names a time.
func post(client *http.Client, to string, m *pocketmq.MessageExt) error {
	wait := time.Second << min(m.ReconsumeTimes, 12)
	resp, err := client.Post(to+m.LiteTopic, "application/json", bytes.NewReader(m.Body))
	if err != nil {
		return pocketmq.RetryIn(err, wait)
	}
	defer resp.Body.Close()
	if seconds, err := strconv.ParseInt(resp.Header.Get("Retry-After"), 10, 32); err == nil {
		wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(resp.Header.Get("Retry-After")); err == nil {
		wait = time.Until(at)
	}
	switch code := resp.StatusCode; {
	case code < 300:
		return nil
	case code < 500 && code != http.StatusTooManyRequests && code != http.StatusRequestTimeout:
		return pocketmq.DeadLetter(errors.New(resp.Status))
	}
	return pocketmq.RetryIn(errors.New(resp.Status), wait)
}

func reply(w http.ResponseWriter, err error) {
	if errors.Is(err, pocketmq.ErrIllegalMessage) {
		http.Error(w, err.Error(), http.StatusBadRequest)
	} else if err != nil { // such as ErrDiskFull: the caller tries again later
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
