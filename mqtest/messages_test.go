package mqtest_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// fatalRecorder keeps the text of a Fatalf.
type fatalRecorder struct {
	testing.TB
	text string
}

func (r *fatalRecorder) Fatalf(format string, args ...any) {
	r.text = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// fatalOf returns the text with which f ends its test, or "".
func fatalOf(t *testing.T, f func(testing.TB)) string {
	r, done := &fatalRecorder{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		f(r)
	}()
	<-done
	return r.text
}

func TestHelpersExplainWhyTheyFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Long intervals keep the hours of waiting cheap.
		c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}, Timings: pocketmq.DefaultTimings().Scaled(1000)})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("now")}, &pocketmq.Message{Topic: "orders", Body: []byte("later"), Delay: 48 * time.Hour})
		assert.Equal(t, "mqtest: topic orders has 1 of 2 messages after 6h0m0s\n  scheduled messages: 1, the next in 42h0m0s; Cluster.FastForward skips the wait",
			fatalOf(t, func(t testing.TB) { mqtest.WaitMessages(t, c, "orders", 2) }))
		assert.Regexp(t, "the topic does not exist; there are: .*orders", fatalOf(t, func(t testing.TB) { mqtest.WaitMessages(t, c, "order", 1) }))

		_, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
			Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}}, ConsumeTimeout: 100 * time.Hour,
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error { <-ctx.Done(); return ctx.Err() },
		})
		assert.NoError(t, err)
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WaitConsumed(t, c, "billing") }), "queue orders@broker-a:0: lag 1 of 1")
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.WaitMessages(t, c, "%DLQ%billing", 1) }), "lag 1 of 1")
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders"}) }), "the body is empty")

		c.Links().Cut("broker-a", "*")
		synctest.Wait()
		assert.Contains(t, fatalOf(t, func(t testing.TB) { mqtest.Messages(t, c, "orders") }), "broker-a is down or partitioned")
	})
}
