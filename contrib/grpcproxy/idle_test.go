package grpcproxy_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc/connectivity"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
)

func TestIdleConnectionsMakeRoomForNewOnes(t *testing.T) {
	bubble(t, pocketmq.ClusterConfig{}, grpcproxy.Config{}, func(c *client) {
		streaming, polling, idle := c.reconnected(), c.as("polling").reconnected(), c.reconnected()
		must(streaming.settings(producerOf("T")))
		idle.send(msg("U", "first"))
		polled := make(chan received, 1)
		go func() { polled <- polling.receive(waiting(time.Minute)) }()
		time.Sleep(time.Second)
		var silent []net.Conn
		for range 8192 - 3 {
			silent = append(silent, must(c.listener.DialContext(context.Background())))
		}
		time.Sleep(2 * time.Second)

		start := time.Now()
		c.send(msg("T", "second"))
		synctest.Wait()
		assert.Zero(c, time.Since(start))
		assert.Equal(c, []connectivity.State{connectivity.Ready, connectivity.Ready, connectivity.Idle},
			[]connectivity.State{streaming.conn.GetState(), polling.conn.GetState(), idle.conn.GetState()})
		assert.Equal(c, []string{"second"}, (<-polled).bodies())
		c.is(pb.Code_OK, idle.trySend(msg("T", "third")))
		for _, conn := range silent {
			assert.NoError(c, conn.Close())
		}
	})
}
