// Jobs is a shop on SQLite with background jobs. queue.go has its queue code, periodic.go
// a daily report, and docs/jobs.md explains them.
//
//	go run .
//	curl -d email=ann@example.com -d express=true localhost:8080/orders/1
//	curl -d email=bob@example.invalid localhost:8080/orders/2    # its mail fails
//	curl -X POST localhost:8080/orders/1/pay
//	curl localhost:8080/orders/2                                 # its jobs
//	curl -X POST localhost:8080/orders/2/run                     # retry and remind now
//	curl -X POST localhost:8080/orders/2/cancel                  # give up those that are not running
//	curl localhost:8080/status
//
// To deploy, start the new process, and then send SIGTERM to the old one.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/pocketmq/pocketmq/contrib/outbox"
)

// stopTimeout is how long requests, and then jobs, may finish after a signal.
const stopTimeout = 2 * time.Second

func main() {
	s := &shop{log: slog.New(slog.NewTextHandler(os.Stderr, nil))}
	dir := flag.String("dir", "data", "directory of the database and the queue")
	listen := flag.String("listen", "127.0.0.1:8080", "HTTP address")
	nameServer := flag.String("namesrv", "", "name server of a cluster to use instead of the embedded queue")
	mailEvery := flag.Duration("mail-every", 100*time.Millisecond, "least time between two e-mails")
	flag.DurationVar(&s.remindAfter, "remind-after", 24*time.Hour, "time until an unpaid order gets a reminder")
	flag.DurationVar(&s.transcodeTime, "transcode", 40*time.Minute, "duration of the long job")
	flag.DurationVar(&s.reportEvery, "report-every", 24*time.Hour, "period of the report")
	flag.Parse()
	s.mailLimit = rate.NewLimiter(rate.Every(*mailEvery), 1)
	s.sendMail = s.logMail

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, *dir, *listen, *nameServer)
	stop()
	if err != nil {
		s.log.Error("the shop has failed", "err", err)
		os.Exit(1)
	}
}

func (s *shop) run(ctx context.Context, dir, listen, nameServer string) error {
	err := os.MkdirAll(dir, 0o700)
	if err != nil {
		return err
	}
	s.db, err = openDB(ctx, filepath.Join(dir, "shop.db"))
	if err != nil {
		return err
	}
	defer s.db.Close()

	s.log.Info("opening the queue")
	var b broker
	if nameServer == "" {
		b, err = s.embed(ctx, filepath.Join(dir, "queue"))
	} else {
		b, err = s.connect(ctx, nameServer)
	}
	if err != nil {
		return err
	}
	defer s.stop(b.Shutdown)
	relay, err := s.startJobs(ctx, b)
	if err != nil {
		return err
	}
	defer relay.Close()

	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	s.log.Info("listening", "addr", listener.Addr())
	server := &http.Server{Handler: s.routes(b, relay), ReadHeaderTimeout: 10 * time.Second}
	defer s.stop(server.Shutdown)
	failed := make(chan error, 1) // Serve also returns after Shutdown
	go func() { failed <- server.Serve(listener) }()
	select {
	case err = <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// stop gives work in flight some time. The next process repeats the jobs that are then cancelled.
func (s *shop) stop(shutdown func(context.Context) error) {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	err := shutdown(ctx)
	if err != nil {
		s.log.Warn("stopped with work in flight", "err", err)
	}
}

func (s *shop) routes(b broker, relay *outbox.Relay) http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, failure int, serve func(http.ResponseWriter, *http.Request) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			err := serve(w, r)
			if err != nil {
				http.Error(w, err.Error(), failure)
			}
		})
	}
	handle("POST /orders/{id}", http.StatusConflict, func(_ http.ResponseWriter, r *http.Request) error {
		return s.place(r.Context(), order{r.PathValue("id"), r.FormValue("email"), r.FormValue("express") == "true"})
	})
	handle("POST /orders/{id}/pay", http.StatusConflict, func(_ http.ResponseWriter, r *http.Request) error {
		return s.pay(r.Context(), r.PathValue("id"))
	})
	handle("POST /orders/{id}/cancel", http.StatusConflict, func(_ http.ResponseWriter, r *http.Request) error {
		return s.cancel(r.Context(), b.Admin(), relay, r.PathValue("id"))
	})
	handle("POST /orders/{id}/run", http.StatusConflict, func(_ http.ResponseWriter, r *http.Request) error {
		return eachJob(r.Context(), b.Admin(), relay, r.PathValue("id"), b.Admin().RunJobNow)
	})
	handle("GET /orders/{id}", http.StatusServiceUnavailable, func(w http.ResponseWriter, r *http.Request) error {
		return writeOrder(r.Context(), w, b.Admin(), relay, r.PathValue("id"))
	})
	handle("GET /status", http.StatusServiceUnavailable, func(w http.ResponseWriter, r *http.Request) error {
		var page bytes.Buffer
		err := s.writeStatus(r.Context(), &page, b.Admin())
		if err != nil {
			return err
		}
		_, err = page.WriteTo(w)
		return err
	})
	return mux
}

func (s *shop) logMail(to, subject string) error {
	if strings.HasSuffix(to, ".invalid") {
		return errors.New("the mail server is unreachable")
	}
	s.log.Info("mail", "to", to, "subject", subject)
	return nil
}
