package oneport_test

import (
	"context"
	"crypto/rand"
	"flag"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/stretchr/testify/require"
)

var running = flag.String("namesrv", "", "the address of a running name server")

func TestRunningNameServer(t *testing.T) {
	if *running == "" {
		t.Skip("needs -namesrv; .ci/container runs it")
	}
	rlog.SetLogLevel("fatal")
	topic := rand.Text()
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{*running}), producer.WithInstanceName("producer"))
	require.NoError(t, err)
	require.NoError(t, p.Start())
	defer p.Shutdown()
	_, err = p.SendSync(t.Context(), primitive.NewMessage(topic, []byte("paid")))
	require.NoError(t, err)

	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{*running}), consumer.WithGroupName(topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	require.NoError(t, err)
	bodies := make(chan string, 8)
	require.NoError(t, c.Subscribe(topic, consumer.MessageSelector{}, func(_ context.Context, ms ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		bodies <- string(ms[0].Body)
		return consumer.ConsumeSuccess, nil
	}))
	require.NoError(t, c.Start())
	defer c.Shutdown()
	select {
	case body := <-bodies:
		require.Equal(t, "paid", body)
	case <-time.After(time.Minute):
		require.Fail(t, "no message")
	}
}
