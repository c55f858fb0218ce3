// Package oneport_test runs the official client through one forwarded port. It is a package of its
// own so that .ci/long can build it with v2.1.2, which names no broker in its requests.
package oneport_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/interop/internal/oneport"
)

type commitWhenChecked struct{}

func (commitWhenChecked) ExecuteLocalTransaction(*primitive.Message) primitive.LocalTransactionState {
	return primitive.RollbackMessageState + 1 // the unknown state, whose name differs between the versions
}

func (commitWhenChecked) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.CommitMessageState
}

func TestOnePort(t *testing.T) {
	if !testenv.Long() {
		t.Skip("skipped: .ci/long oneport runs it")
	}
	rlog.SetLogLevel("fatal")
	program, dir := oneport.Build(t), t.TempDir()
	addr, stop := oneport.Serve(t, program, "-dir", dir, "-topic", "T:4")
	prepare := func(body string) rocketmq.TransactionProducer {
		p, err := rocketmq.NewTransactionProducer(commitWhenChecked{}, producer.WithNameServer([]string{addr}), producer.WithGroupName("P"), producer.WithInstanceName(body))
		require.NoError(t, err)
		require.NoError(t, p.Start())
		_, err = p.SendMessageInTransaction(t.Context(), primitive.NewMessage("T", []byte(body)))
		require.NoError(t, err)
		return p
	}
	require.NoError(t, prepare("pending").Shutdown())
	stop()

	addr, _ = oneport.Serve(t, program, "-dir", dir, "-tx-timeout", "1s", "-tx-interval", "3s")
	defer prepare("checked").Shutdown()
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{addr}), producer.WithInstanceName("plain"))
	require.NoError(t, err)
	require.NoError(t, p.Start())
	defer p.Shutdown()
	_, err = p.SendSync(t.Context(), primitive.NewMessage("T", []byte("new")))
	require.NoError(t, err)

	var seen sync.Map
	sees := func(what string, within time.Duration) {
		require.Eventually(t, func() bool { _, ok := seen.Load(what); return ok }, within, 10*time.Millisecond, what)
	}
	consume := func(name string) rocketmq.PushConsumer {
		c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{addr}), consumer.WithGroupName("G"), consumer.WithInstance(name),
			consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
			consumer.WithStrategy(func(group, id string, queues []*primitive.MessageQueue, members []string) []*primitive.MessageQueue {
				seen.Store(fmt.Sprint(name, " of ", len(members)), true)
				return consumer.AllocateByAveragely(group, id, queues, members)
			}))
		require.NoError(t, err)
		require.NoError(t, c.Subscribe("T", consumer.MessageSelector{}, func(ctx context.Context, ms ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			seen.Store(string(ms[0].Body), true)
			if string(ms[0].Body) != "ping" {
				return consumer.ConsumeSuccess, nil
			}
			reply, err := consumer.CreateReplyMessage(ms[0], nil) // it ignores a body
			if err == nil {
				reply.Body = []byte("pong")
				_, err = p.SendSync(ctx, reply)
			}
			return consumer.ConsumeSuccess, err
		}))
		require.NoError(t, c.Start())
		return c
	}
	defer consume("first").Shutdown()
	sees("new", time.Minute)
	defer consume("second").Shutdown()
	sees("first of 2", 15*time.Second) // without a notice, it rebalances after 20 s
	sees("pending", time.Minute)
	sees("checked", time.Minute)
	reply, err := p.Request(t.Context(), 30*time.Second, primitive.NewMessage("T", []byte("ping")))
	require.NoError(t, err)
	require.Equal(t, "pong", string(reply.Body))
}
