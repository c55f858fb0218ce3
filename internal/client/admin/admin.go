package admin

import (
	"context"
	"log/slog"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/namespace"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config configures an Admin.
type Config struct {
	Client    client.Config
	Namespace namespace.Name // of Client's transport
	Cluster   string         // the only cluster to manage; "" = all
	Timeout   time.Duration  // limits each request
	Log       *slog.Logger

	Preconditions bool // see preconditions.go
}

// Admin is a started admin client. Safe for concurrent use.
type Admin struct {
	cfg    Config
	client *client.Client
	codec  *message.Codec
}

// Start returns an Admin. It contacts no server.
func Start(cfg Config) *Admin {
	a := &Admin{cfg: cfg, client: client.New(cfg.Client), codec: message.NewCodec()}
	a.client.Start()
	return a
}

// Close closes all connections.
func (a *Admin) Close() error {
	defer a.codec.Close() // calls in flight can still decode
	return a.client.Close()
}

// Client returns the routes and sessions.
func (a *Admin) Client() *client.Client { return a.client }

// limit returns a context that ends within Config.Timeout. It adds no timer to one that
// already does, because two timers of one instant fire in any order.
func (a *Admin) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	if at, ok := ctx.Deadline(); ok && time.Until(at) <= a.cfg.Timeout {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, a.cfg.Timeout)
}

// NameServerSettings returns the settings of the name servers that respond, by address.
func (a *Admin) NameServerSettings(ctx context.Context) (map[string]map[string]string, error) {
	return a.client.NameServerSettings(ctx)
}

// Request sends q to the broker at addr.
func Request[R any](ctx context.Context, a *Admin, addr string, q protocol.RequestOf[R]) (*R, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	return client.Call(ctx, a.client, addr, q)
}

// withShare returns a context with 1/n of the time that ctx has left. ctx has a deadline.
func withShare(ctx context.Context, n int) (context.Context, context.CancelFunc) {
	if n == 1 {
		return ctx, func() {}
	}
	at, _ := ctx.Deadline()
	return context.WithTimeout(ctx, time.Until(at)/time.Duration(n))
}

// inShare runs a step with 1/n of the time that ctx has left, so that one unresponsive
// server leaves time for the next steps at the others.
func inShare[R any](ctx context.Context, n int, step func(context.Context) (R, error)) (R, error) {
	ctx, cancel := withShare(ctx, n)
	defer cancel()
	return step(ctx)
}
