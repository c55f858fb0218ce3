package testwait

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Timeout is the default length of a wait. Official clients take up to 30 s to notice a change.
const Timeout = 45 * time.Second

// Diagnosis returns why a wait that has lasted for waited is not expected to succeed, or nil.
type Diagnosis func(ctx context.Context, waited time.Duration) error

// Watch returns a context that also ends, with that cause, when diagnose or abort returns an
// error. Both may be nil. stop joins the goroutine that calls them.
func Watch(ctx context.Context, diagnose Diagnosis, abort func() error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	began := time.Now()
	var wg sync.WaitGroup
	wg.Go(func() {
		for node.Sleep(ctx, max(100*time.Millisecond, time.Since(began)/50)) == nil {
			var err error
			if abort != nil {
				err = abort()
			}
			if waited := time.Since(began); err == nil && diagnose != nil && waited >= typoPatience {
				err = diagnose(ctx, waited)
			}
			if err != nil {
				cancel(err)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// WaitConsumed is Cluster.WaitConsumed with an error that also has the cause of ctx, a wrong
// name and the handler's last error.
func WaitConsumed(ctx context.Context, c *pocketmq.Cluster, group string) error {
	err := c.WaitConsumed(ctx, group)
	if err == nil {
		return nil
	}
	text := WithCause(ctx, errors.Join(err, CheckRoutes(c)))
	if ctx.Err() != nil {
		text += inspectGroup(ctx, c, group).explain(context.Cause(ctx))
	}
	return protocol.Tagged(text, err)
}

// WithCause returns the text of err, with the cause of ctx in place of its error.
func WithCause(ctx context.Context, err error) string {
	if ctx.Err() == nil {
		return err.Error()
	}
	return strings.Replace(err.Error(), ctx.Err().Error(), context.Cause(ctx).Error(), 1)
}
