package pocketmq_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// onEveryLink runs f in a bubble over memory, frames and TLS.
func onEveryLink(t *testing.T, f func(t *testing.T, over pocketmq.Transport)) {
	t.Helper()
	rig.InBubbles(t, f)
	t.Run("tls", func(t *testing.T) {
		rig.Bubble(t, func(t *testing.T) {
			f(t, remoting.NewTransportWith("127.0.0.1", pipenet.New(), remoting.Options{TLS: remoting.TLSEnforcing}))
		})
	})
}

// probeSend stores a body in queue 0 of T, and waits a second for the response.
func probeSend(conn protocol.BrokerConn, body string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := conn.SendMessage(ctx, &protocol.SendMessageRequest{ProducerGroup: "probe", Topic: "T", Body: []byte(body)})
	return err
}

func probeDial(c *pocketmq.Cluster) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	conn, err := c.Transport().DialBroker(ctx, protocol.Dial{Node: "probe", Addr: c.Broker("broker-a", 0).Addr()})
	if err != nil {
		return err
	}
	return conn.Close()
}

func TestACutResetsAndRefusesOnEveryTransport(t *testing.T) {
	onEveryLink(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		conn, start := rig.Dial(t, c, "broker-a"), time.Now()
		c.Links().Cut("probe", "broker-a")
		assert.False(t, conn.(interface{ Alive() bool }).Alive())
		assert.ErrorIs(t, probeDial(c), pocketmq.ErrUnreachable)
		c.Links().Heal("broker-a", "probe")
		assert.NoError(t, probeSend(rig.Dial(t, c, "broker-a"), "healed"))
		assert.Zero(t, time.Since(start))
	})
}

func TestDroppedRequestsStayLostOnEveryTransport(t *testing.T) {
	onEveryLink(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		c.Links().Drop("probe", c.Broker("broker-a", 0).Addr())
		assert.ErrorIs(t, probeSend(conn, "dropped"), context.DeadlineExceeded)
		assert.ErrorIs(t, probeDial(c), context.DeadlineExceeded)
		c.Links().Heal("probe", "broker-a/0")
		c.Links().CutOneWay("broker-a/0", "probe")
		assert.ErrorIs(t, probeSend(conn, "unanswered"), context.DeadlineExceeded)
		c.Links().HealAll()
		assert.NoError(t, probeSend(conn, "healed"))
		assert.Equal(t, []string{"unanswered", "healed"}, rig.ContentAt(t, c, 0))
	})
}

func TestADropHidesTheEndOfEitherSideOnEveryTransport(t *testing.T) {
	onEveryLink(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		require.NoError(t, probeSend(conn, "first"))
		c.Links().Drop("broker-a/0", "*")
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(5 * time.Second)
		assert.True(t, conn.(interface{ Alive() bool }).Alive(), "the server's end")
		assert.Len(t, c.NameServer(0).Status().Brokers, 1, "the caller's end")
		c.Links().HealAll()
		synctest.Wait()
		assert.False(t, conn.(interface{ Alive() bool }).Alive())
		assert.Empty(t, c.NameServer(0).Status().Brokers)
	})
}

func TestDelaysOfConcurrentRequestsOverlapOnEveryTransport(t *testing.T) {
	onEveryLink(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		conn := rig.Dial(t, c, "broker-a")
		c.Links().Delay("probe", "*", 100*time.Millisecond)
		took := make(chan time.Duration)
		for _, size := range []int{1, 200 << 10, 1} {
			time.Sleep(30 * time.Millisecond)
			go func() {
				start := time.Now()
				assert.NoError(t, probeSend(conn, string(make([]byte, size))))
				took <- time.Since(start)
			}()
		}
		for range 3 {
			assert.Equal(t, 200*time.Millisecond, <-took)
		}
		c.Links().Delay("probe", "*", 0)
		start := time.Now()
		assert.NoError(t, probeSend(conn, "at once"))
		assert.Zero(t, time.Since(start))
	})
}

func TestADroppedStreamArrivesAfterHealOnEveryTransport(t *testing.T) {
	onEveryLink(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}})
		c.Links().Drop("broker-a/0", "broker-a/1")
		require.NoError(t, probeSend(rig.Dial(t, c, "broker-a"), "held"))
		time.Sleep(time.Second)
		assert.Empty(t, rig.ContentAt(t, c, 1))
		c.Links().Heal("broker-a", "broker-a")
		synctest.Wait()
		assert.Equal(t, []string{"held"}, rig.ContentAt(t, c, 1))
	})
}

func TestAnIsolatedGroupKeepsReplicating(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}, {Name: "broker-ab"}}})
		c.Links().Cut("broker-a", "*")
		synctest.Wait()
		live := c.NameServer(0).Status().Brokers
		require.Len(t, live, 1)
		assert.Equal(t, "broker-ab", live[0].Name)
		assert.Len(t, c.Broker("broker-a", 0).Status().Slaves, 1)
	})
}

// A client of another Transport stands for one in another process.
func TestAnOutsideClientIsMatchedByItsHeartbeat(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		pipes := pipenet.New()
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", pipes), Topics: map[string]int{"T": 1}})
		conn, err := remoting.NewTransport("", pipes).DialBroker(t.Context(), protocol.Dial{Addr: c.Broker("broker-a", 0).Addr()})
		require.NoError(t, err)
		defer conn.Close()
		c.Links().Cut("outside@1", "broker-a")
		require.NoError(t, probeSend(conn, "unnamed"))
		_, err = protocol.FromBrokerConn(conn).Handle(t.Context(), &protocol.HeartbeatRequest{ClientID: "outside@1"})
		assert.ErrorIs(t, err, pocketmq.ErrUnknownOutcome)
	})
}

func TestCloseReleasesSocketsThatADropKeptOpen(t *testing.T) {
	t.Parallel()
	c := rig.Run(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
	conn, err := net.Dial("tcp", c.Broker("broker-a", 0).Addr())
	require.NoError(t, err)
	defer conn.Close()
	require.Error(t, probeSend(rig.Dial(t, c, "broker-a"), "")) // the earlier connection has been accepted
	c.Links().Drop(conn.LocalAddr().String(), "broker-a")
	require.NoError(t, c.Kill("broker-a", 0))
	require.NoError(t, c.Close())
	require.NoError(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Read(make([]byte, 1))
	assert.ErrorIs(t, err, io.EOF)
}
