package grpcproxy_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

// sockets counts the writes of dialled connections.
type sockets struct {
	remoting.Network
	writes atomic.Int64
}

func overSockets() (*sockets, pocketmq.ClusterConfig) {
	s := &sockets{Network: pipenet.New()}
	return s, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", s), Topics: map[string]int{"T": 4}}
}

func (s *sockets) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := s.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, &s.writes}, nil
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(b []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(b)
}

func (c *client) requests(codes ...protocol.Code) (n int64) {
	for _, r := range c.Master("broker-a").Metrics().Requests {
		if slices.Contains(codes, r.Code) {
			n += r.Time.Count
		}
	}
	return n
}

func (c *client) fill(n int) {
	must(must(c.StartProducer(c.ctx, pocketmq.ProducerConfig{})).SendBatch(c.ctx, slices.Repeat([]*pocketmq.Message{{Topic: "T", Body: []byte("m")}}, n)))
}

func TestRequestsAndLogWritesPerMessage(t *testing.T) {
	s, cfg := overSockets()
	bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
		const n = 512
		c.send(msg("T", "first"))
		c.is(pb.Code_OK, c.ack(handleOf(c.receiveOne())))
		written := func() int64 { return c.Master("broker-a").Status().WrittenPosition }
		writes, position := s.writes.Load(), written()
		for i := range n {
			c.send(msg("T", fmt.Sprint(i)))
		}
		assert.Equal(c, writes, s.writes.Load(), "sends take no socket to the broker")
		assert.EqualValues(c, n, written()-position)

		size := must(c.settings(consumerOf("G", "T"))).GetSubscription().GetReceiveBatchSize()
		pops, position := c.requests(protocol.CodePopMessage), written()
		var got []*pb.Message
		for range 2 {
			got = append(got, c.receive(renewing, func(q *pb.ReceiveMessageRequest) { q.BatchSize = size }).messages...)
		}
		require.Len(c, got, n)
		assert.Equal(c, []int64{2, 2}, []int64{c.requests(protocol.CodePopMessage) - pops, written() - position})

		position = written()
		c.is(pb.Code_OK, c.change(handleOf(got[0]), time.Hour))
		var calls sync.WaitGroup
		for i, m := range got {
			calls.Go(func() {
				assert.Equal(c, i > 0, c.ack(handleOf(m)).Status.Code == pb.Code_OK, "each has its own result")
			})
		}
		calls.Wait()
		assert.Positive(c, c.requests(protocol.CodeBatchAck))
		assert.Less(c, written()-position, int64(n))
	})
}

func TestOnlyUnorderedPushConsumersGetLargeBatches(t *testing.T) {
	for name, tt := range map[string]struct {
		strict, fifo bool
		size         int32
	}{"plain": {size: 256}, "strict": {strict: true, size: 32}, "FIFO": {fifo: true, size: 32}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, grpcproxy.Config{Strict: tt.strict}, func(c *client) {
				require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", FIFO: tt.fifo}))
				c.fill(300)
				assert.Equal(c, tt.size, must(c.settings(consumerOf("G", "T"))).GetSubscription().GetReceiveBatchSize())
				assert.Len(c, c.receive(renewing, func(q *pb.ReceiveMessageRequest) { q.BatchSize = 1000 }).messages, int(tt.size))
			})
		})
	}
}

func TestAFaultActsOnEachConcurrentAcknowledgement(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		c.fill(32)
		got := c.receive().messages
		c.Inject(pocketmq.Fault{Code: protocol.CodeAckMessage, Err: assert.AnError})
		var calls sync.WaitGroup
		for _, m := range got {
			calls.Go(func() { assert.NotEqual(c, pb.Code_OK, c.ack(handleOf(m)).Status.Code) })
		}
		calls.Wait()
	})
}

func TestDirectCallsKeepLinkFaultsAndDraining(t *testing.T) {
	_, cfg := overSockets()
	bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
		timed := func() time.Duration {
			began := time.Now()
			c.send(msg("T", "m"))
			return time.Since(began)
		}
		timed()
		require.Zero(c, timed())
		c.Links().Delay("*", "broker-a", 100*time.Millisecond)
		assert.Equal(c, 200*time.Millisecond, timed())
		c.Links().Cut("*", "broker-a")
		assert.NotEqual(c, pb.Code_OK, c.trySend(msg("T", "m")).Status.Code)
		c.Links().HealAll()
		timed()

		require.NoError(c, c.SlowDisk("broker-a", 0, 100*time.Millisecond))
		var sending sync.WaitGroup
		sending.Go(func() { timed() })
		time.Sleep(time.Millisecond)
		require.NoError(c, c.Master("broker-a").Shutdown(c.ctx))
		sending.Wait()
	})
}

func TestDirectCallsKeepTheBrokersAccessControl(t *testing.T) {
	s, cfg := overSockets()
	app := acl.Account{AccessKey: "app", SecretKey: acl.NewSecret("app-secret"), DefaultTopic: acl.Pub}
	cfg.ACL = &acl.Config{Accounts: []acl.Account{app}}
	bubble(t, cfg, grpcproxy.Config{}, func(c *client) {
		c = c.signed("app", "app-secret")
		c.send(msg("T", "first"))
		writes := s.writes.Load()
		c.send(msg("T", "direct"))
		assert.Equal(c, writes, s.writes.Load())
	})
}

func TestABrokenConnectionUsesNoAttemptOfALargeBatch(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, grpcproxy.Config{}, func(c *client) {
		require.NoError(c, c.Admin().CreateGroup(c.ctx, pocketmq.GroupConfig{Name: "G", MaxReconsume: pocketmq.NoRetries}))
		c.fill(100)
		stream, breakStream := c.open(consumerOf("G", "T"))
		must(stream.Recv())
		require.Len(c, c.receive(renewing, func(q *pb.ReceiveMessageRequest) { q.BatchSize = 256 }).messages, 100)
		time.Sleep(time.Minute) // with renewals
		breakStream()
		time.Sleep(time.Minute)
		assert.Empty(c, must(c.Admin().DeadLetters(c.ctx, "G", pocketmq.Query{})))
		again := c.receive().messages
		require.NotEmpty(c, again)
		assert.EqualValues(c, 1, again[0].SystemProperties.GetDeliveryAttempt())
	})
}
