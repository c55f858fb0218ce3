package serve

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/prometheus"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/listen"
)

// webServer serves a console.
type webServer struct {
	addr   string
	server *http.Server
	failed <-chan error // receives the result of Serve, then is closed
}

// startHTTP serves the console of c. cfg holds what the flags do not. Requests get the values of ctx.
func startHTTP(ctx context.Context, h *conf.HTTPFlags, c *pocketmq.Cluster, cfg console.Config, log *slog.Logger) (*webServer, error) {
	cfg.AllowChanges = h.Write
	cfg.Token = h.Token
	cfg.Hosts = h.Hosts
	cfg.Metrics = prometheus.Handler(c)
	handler, err := console.New(c, cfg)
	if err != nil {
		return nil, command.UsageError{Err: err}
	}
	listener, err := listen.TCP(ctx, h.Addr.String())
	if err != nil {
		return nil, fmt.Errorf("-http %v: %w; choose another address, or port 0", h.Addr, err)
	}
	server := &http.Server{
		Handler: handler, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		BaseContext:       func(net.Listener) context.Context { return context.WithoutCancel(ctx) },
		ReadHeaderTimeout: 10 * time.Second, ReadTimeout: time.Minute, IdleTimeout: 2 * time.Minute,
	}
	failed := make(chan error, 1) // 1: Serve's result never blocks
	go func() {
		defer close(failed)
		failed <- server.Serve(listener)
	}()
	port := listener.Addr().(*net.TCPAddr).AddrPort().Port()
	return &webServer{netip.AddrPortFrom(h.Addr.Addr(), port).String(), server, failed}, nil
}

// readyLine is empty for a nil server.
func (w *webServer) readyLine() string {
	if w == nil {
		return ""
	}
	return "http " + w.addr + " ready\n"
}

// wait returns when ctx ends, or the server, which may be nil, fails.
func (w *webServer) wait(ctx context.Context) error {
	if w == nil {
		<-ctx.Done()
		return nil
	}
	select {
	case <-ctx.Done():
		return nil
	case err := <-w.failed:
		return fmt.Errorf("-http %s: %w", w.addr, err)
	}
}

// close ends all requests. Their clients see that, so no error is reported.
func (w *webServer) close() {
	if w != nil {
		_ = w.server.Close()
		<-w.failed
	}
}
