package grpc

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/mqtest"
)

// patience limits every wait of a scenario.
const patience = 45 * time.Second

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "32") // the scenarios mostly wait; the command line overrides it
	logs, err := os.MkdirTemp("", "rocketmq-logs-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(logs)
	os.Setenv(rmq.CLIENT_LOG_ROOT, logs)
	rmq.ResetLogger()
	m.Run()
}

// scenario is a cluster with an endpoint, and the Go SDK's clients of it.
type scenario struct {
	*testing.T
	*pocketmq.Cluster
	ctx      context.Context
	endpoint string
	account  credentials.SessionCredentials
	longPoll time.Duration // of simple consumers [500 ms]; Apache's proxy refuses less than 5 s

	mu        sync.Mutex // guards delivered
	delivered []*rmq.MessageView
}

// begin starts a parallel scenario, which prints the number of its deliveries when it ends.
func begin(t *testing.T, cfg pocketmq.ClusterConfig) *scenario {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	s := &scenario{T: t, Cluster: mqtest.Run(t, cfg), ctx: ctx}
	s.endpoint = grpctest.Endpoint(t, s.Cluster)
	t.Cleanup(func() {
		cancel()
		if !t.Failed() {
			fmt.Printf("interop: gRPC Go SDK: %s: ok, %d delivered\n", t.Name(), len(s.deliveries()))
		}
	})
	return s
}

func (s *scenario) config(group string) *rmq.Config {
	return &rmq.Config{Endpoint: s.endpoint, ConsumerGroup: group, Credentials: new(s.account)}
}

type sdkClient interface {
	Start() error
	GracefulStop() error
}

func started[C sdkClient](s *scenario, c C, err error) C {
	s.Helper()
	require.NoError(s, err)
	require.NoError(s, c.Start())
	s.Cleanup(func() { _ = c.GracefulStop() }) // the test may have stopped it
	return c
}

func (s *scenario) producer(topic string, opts ...rmq.ProducerOption) rmq.Producer {
	s.Helper()
	p, err := rmq.NewProducer(s.config(""), append(opts, rmq.WithTopics(topic))...)
	return started(s, p, err)
}

func (s *scenario) simple(group, topic string, filter *rmq.FilterExpression) rmq.SimpleConsumer {
	s.Helper()
	c, err := rmq.NewSimpleConsumer(s.config(group), rmq.WithSimpleAwaitDuration(cmp.Or(s.longPoll, 500*time.Millisecond)),
		rmq.WithSimpleSubscriptionExpressions(map[string]*rmq.FilterExpression{topic: filter}))
	return started(s, c, err)
}

// push starts a push consumer whose listener fails the messages for which fails is true.
func (s *scenario) push(group, topic string, fails func(*rmq.MessageView) bool) rmq.PushConsumer {
	s.Helper()
	c, err := rmq.NewPushConsumer(s.config(group), rmq.WithPushSubscriptionExpressions(map[string]*rmq.FilterExpression{topic: rmq.SUB_ALL}),
		rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: func(m *rmq.MessageView) rmq.ConsumerResult {
			s.note(m)
			if fails != nil && fails(m) {
				return rmq.FAILURE
			}
			return rmq.SUCCESS
		}}))
	return started(s, c, err)
}

func (s *scenario) note(ms ...*rmq.MessageView) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivered = append(s.delivered, ms...)
}

func (s *scenario) deliveries() []*rmq.MessageView {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.delivered
}

// send sends one message, after the edits.
func (s *scenario) send(p rmq.Producer, topic, body string, edits ...func(*rmq.Message)) *rmq.SendReceipt {
	s.Helper()
	m := &rmq.Message{Topic: topic, Body: []byte(body)}
	for _, edit := range edits {
		edit(m)
	}
	receipts, err := p.Send(s.ctx, m)
	require.NoError(s, err)
	return receipts[0]
}

// poll receives once. The SDK reports an empty result as an error.
func (s *scenario) poll(c rmq.SimpleConsumer, most int, invisible time.Duration) []*rmq.MessageView {
	s.Helper()
	ms, err := c.Receive(s.ctx, int32(most), invisible)
	if status, ok := rmq.AsErrRpcStatus(err); !ok || status.Code != int32(pb.Code_MESSAGE_NOT_FOUND) {
		require.NoError(s, err)
	}
	s.note(ms...)
	return ms
}

// take receives and acknowledges n messages.
func (s *scenario) take(c rmq.SimpleConsumer, n int) (all []*rmq.MessageView) {
	s.Helper()
	for len(all) < n {
		for _, m := range s.poll(c, n-len(all), time.Minute) {
			require.NoError(s, c.Ack(s.ctx, m))
			all = append(all, m)
		}
	}
	return all
}

// finished asserts that a group has nothing left.
func (s *scenario) finished(group string) {
	s.Helper()
	assert.NoError(s, s.WaitConsumed(s.ctx, group))
}

func bodies(ms []*rmq.MessageView) (list []string) {
	for _, m := range ms {
		list = append(list, string(m.GetBody()))
	}
	return list
}

func numbered(prefix string, n int) (list []string) {
	for i := range n {
		list = append(list, fmt.Sprint(prefix, i))
	}
	return list
}
