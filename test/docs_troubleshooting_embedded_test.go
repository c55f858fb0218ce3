package pocketmq_test

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// These are the entries of docs/troubleshooting.md for the starts and stops of an embedded cluster.

// embedded is the config of the README's program.
func (x *trouble) embedded() pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Dir: x.t.TempDir(), Durable: true, Topics: map[string]int{"orders": 1}, Logger: x.logger()}
}

func sendOrder(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	_, err := rig.Producer(t, c, pocketmq.ProducerConfig{}).Send(t.Context(), rig.Text("orders", "x"))
	require.NoError(t, err)
}

// orderConsumer configures a consumer of the orders.
func orderConsumer(handle func(context.Context, *pocketmq.MessageExt) error) pocketmq.ConsumerConfig {
	return pocketmq.ConsumerConfig{Group: "billing", InstanceName: "one", Subscriptions: rig.All("orders"), Handler: pocketmq.EachMessage(handle)}
}

// asQuoted replaces a test's directory by that of the page.
func asQuoted(text, dir string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, dir, "data"), `data\`, "data/")
}

func TestTroubleDirectoryInUse(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		x := inTrouble(t, "Directory in use")
		ctx, cfg := t.Context(), x.embedded()
		first := rig.Run(t, cfg)
		_, err := rig.StartCluster(ctx, t, cfg)
		require.ErrorIs(t, err, pocketmq.ErrInUse)
		x.quoted(asQuoted(err.Error(), cfg.Dir))
		sendOrder(t, first)

		begin := time.Now()
		time.AfterFunc(5*time.Second, func() { assert.NoError(t, first.Close()) })
		cfg.WaitForDir = true
		next := rig.Run(t, cfg)
		assert.GreaterOrEqual(t, time.Since(begin), 5*time.Second)
		sendOrder(t, next)
	})
}

func TestTroubleHandlersStillRunning(t *testing.T) {
	t.Parallel()
	const title = "Handlers still running"
	// working returns a cluster whose handler has begun a job.
	working := func(t *testing.T, cfg pocketmq.ClusterConfig, job func(context.Context) error) *pocketmq.Cluster {
		c, err := rig.StartCluster(t.Context(), t, cfg)
		require.NoError(t, err)
		rig.Consumer(t, c, orderConsumer(func(ctx context.Context, _ *pocketmq.MessageExt) error { return job(ctx) }))
		sendOrder(t, c)
		synctest.Wait()
		return c
	}
	slowJob := func(ctx context.Context) error {
		select {
		case <-time.After(20 * time.Second):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	t.Run("Shutdown has too little time", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			x := inTrouble(t, title)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := working(t, x.embedded(), slowJob).Shutdown(ctx)
			require.ErrorIs(t, err, pocketmq.ErrHandlersRunning)
			x.quoted(err.Error())

			c := working(t, x.embedded(), slowJob)
			grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
			defer cancel()
			err = c.Shutdown(grace)
			require.NoError(t, err)
		})
	})
	t.Run("a handler ignores its context", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			x := inTrouble(t, title)
			cfg := x.embedded()
			c := working(t, cfg, func(ctx context.Context) error { return slowJob(context.WithoutCancel(ctx)) })
			err := c.Close()
			require.ErrorIs(t, err, pocketmq.ErrHandlersRunning)
			x.quoted(err.Error())

			var redelivered atomic.Bool
			next := rig.Run(t, cfg)
			rig.Consumer(t, next, orderConsumer(func(context.Context, *pocketmq.MessageExt) error { redelivered.Store(true); return nil }))
			time.Sleep(5 * time.Second)
			assert.True(t, redelivered.Load(), "while the first call still runs")
			require.NoError(t, c.Close(), "it returns within the wait")

			require.NoError(t, working(t, x.embedded(), slowJob).Close())
		})
	})
}

func TestTroubleAJobRunsTwice(t *testing.T) {
	t.Parallel()
	const title = "A job runs twice"
	// pool records each call, and then waits until the job has taken that long or is cancelled.
	pool := func(in *rig.Inbox, takes time.Duration) pocketmq.ConsumerConfig {
		cfg := orderConsumer(func(ctx context.Context, m *pocketmq.MessageExt) error {
			in.Put("one", []*pocketmq.MessageExt{m})
			select {
			case <-time.After(takes):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
		cfg.Pop = true
		return cfg
	}
	type difference struct{ msgID, offset, reconsumeTimes bool }
	differenceOf := func(t *testing.T, in *rig.Inbox) difference {
		calls := in.Arrivals()
		require.Len(t, calls, 2)
		a, b := calls[0].Msg, calls[1].Msg
		return difference{a.MsgID != b.MsgID, a.QueueOffset != b.QueueOffset, a.ReconsumeTimes != b.ReconsumeTimes}
	}
	t.Run("it exceeds the timeout", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			x := inTrouble(t, title)
			var limited, unlimited rig.Inbox
			c := rig.Run(t, x.embedded())
			rig.Consumer(t, c, pool(&limited, 20*time.Minute))
			sendOrder(t, c)
			time.Sleep(19 * time.Minute)
			assert.Equal(t, difference{reconsumeTimes: true}, differenceOf(t, &limited))
			x.logged(slog.LevelWarn, "a message is redelivered while its handler still runs: for long jobs, raise ConsumeTimeout or set it to -1; "+
				"if the call hangs, give its context a timeout in the handler")

			c = rig.Run(t, x.embedded())
			cfg := pool(&unlimited, 20*time.Minute)
			cfg.ConsumeTimeout = -1
			rig.Consumer(t, c, cfg)
			sendOrder(t, c)
			time.Sleep(25 * time.Minute)
			assert.Len(t, unlimited.Arrivals(), 1)
		})
	})
	t.Run("the program stops", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			var in rig.Inbox
			cfg := inTrouble(t, title).embedded()
			c := rig.Run(t, cfg)
			rig.Consumer(t, c, pool(&in, time.Minute))
			sendOrder(t, c)
			synctest.Wait()
			require.NoError(t, c.Close())
			rig.Consumer(t, rig.Run(t, cfg), pool(&in, 0))
			time.Sleep(5 * time.Second)
			assert.Equal(t, difference{}, differenceOf(t, &in))
		})
	})
	t.Run("the consumer group is renamed", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			var in rig.Inbox
			c, cfg := rig.Run(t, inTrouble(t, title).embedded()), pool(&in, 0)
			co := rig.Consumer(t, c, cfg)
			sendOrder(t, c)
			time.Sleep(time.Second)
			require.NoError(t, co.Shutdown(t.Context()))
			cfg.Group = "invoicing"
			rig.Consumer(t, c, cfg)
			time.Sleep(time.Second)
			assert.Equal(t, difference{}, differenceOf(t, &in))
		})
	})
	t.Run("the producer retries", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			var in rig.Inbox
			c := rig.Run(t, inTrouble(t, title).embedded())
			rig.Consumer(t, c, pool(&in, 0))
			c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, DropReply: true, Times: 1})
			_, err := rig.Producer(t, c, pocketmq.ProducerConfig{AttemptTimeout: time.Second}).Send(t.Context(), rig.Text("orders", "x"))
			require.NoError(t, err)
			time.Sleep(time.Second)
			assert.Equal(t, difference{offset: true}, differenceOf(t, &in))
		})
	})
	t.Run("the program sends again", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			var in rig.Inbox
			c := rig.Run(t, inTrouble(t, title).embedded())
			rig.Consumer(t, c, pool(&in, 0))
			sendOrder(t, c)
			sendOrder(t, c)
			time.Sleep(time.Second)
			assert.Equal(t, difference{msgID: true, offset: true}, differenceOf(t, &in))
		})
	})
}

func TestTroubleMessagesAreGoneAfterARestart(t *testing.T) {
	t.Parallel()
	const title = "Messages are gone after a restart"
	restarted := func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig) (_ *pocketmq.Cluster, delivered []string) {
		require.NoError(t, c.Close())
		c = rig.Run(t, cfg)
		var in rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "billing", Subscriptions: rig.All("orders"), Handler: in.Handler("one")})
		time.Sleep(time.Second)
		return c, in.Bodies()
	}
	t.Run("the broker group is renamed", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			x := inTrouble(t, title)
			cfg := x.embedded()
			c := rig.Run(t, cfg)
			sendOrder(t, c)
			cfg.Groups = groups("main")
			c, delivered := restarted(t, c, cfg)
			assert.Empty(t, delivered)
			x.mu.Lock()
			log := asQuoted(x.log.String(), cfg.Dir)
			x.log.Reset()
			x.log.WriteString(log)
			x.mu.Unlock()
			x.logged(slog.LevelWarn, "the data directory holds a broker that is not configured, so its messages are not served: "+
				"configure it again until they are consumed, and then remove its directory")
			left := c.Status().Unconfigured
			require.Len(t, left, 1)
			assert.Equal(t, "broker-a", left[0].Group)

			cfg.Groups = []pocketmq.BrokerGroup{{Name: "main"}, {Name: "broker-a"}}
			_, delivered = restarted(t, c, cfg)
			assert.Equal(t, []string{"x"}, delivered)
		})
	})
	for name, dir := range map[string]func(*testing.T) string{"no Dir": func(*testing.T) string { return "" }, "another Dir": (*testing.T).TempDir} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg := pocketmq.ClusterConfig{Dir: dir(t), Topics: map[string]int{"orders": 1}}
				c := rig.Run(t, cfg)
				sendOrder(t, c)
				cfg.Dir = dir(t)
				_, delivered := restarted(t, c, cfg)
				assert.Empty(t, delivered)
			})
		})
	}
}
