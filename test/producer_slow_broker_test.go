package pocketmq_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func commitAlways(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	return pocketmq.TransactionCommit, nil
}

// wayToSend sends some messages to T, and returns how many.
type wayToSend func(ctx context.Context, p *pocketmq.Producer) (int, error)

var waysToSend = map[string]wayToSend{
	"plain": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		_, err := p.Send(ctx, rig.Text("T", "x"))
		return 1, err
	},
	"sharding key": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		_, err := p.Send(ctx, &pocketmq.Message{Topic: "T", ShardingKey: "k", Body: []byte("x")})
		return 1, err
	},
	"fixed queue": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		_, err := p.SendTo(ctx, rig.Queue("T", "broker-a", 0), rig.Text("T", "x"))
		return 1, err
	},
	"batch": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		_, err := p.SendBatch(ctx, []*pocketmq.Message{rig.Text("T", "x"), rig.Text("T", "y")})
		return 2, err
	},
	"asynchronous": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		done := make(chan error, 1)
		err := p.SendAsync(ctx, rig.Text("T", "x"), func(_ *pocketmq.SendResult, err error) { done <- err })
		if err != nil {
			return 0, err
		}
		return 1, <-done
	},
	"shared requests": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		errs := make([]error, 32)
		var sends sync.WaitGroup
		for i := range errs {
			sends.Go(func() { _, errs[i] = p.Send(ctx, rig.Text("T", "%d", i)) })
		}
		sends.Wait()
		return len(errs), errors.Join(errs...)
	},
	"transaction": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		_, err := p.SendInTransaction(ctx, rig.Text("T", "x"), func(ctx context.Context) (pocketmq.TransactionState, error) {
			return commitAlways(ctx, nil)
		})
		return 1, err
	},
	"short deadline": func(ctx context.Context, p *pocketmq.Producer) (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 1800*time.Millisecond)
		defer cancel()
		_, err := p.Send(ctx, rig.Text("T", "x"))
		return 1, err
	},
}

// pauseFor pauses the master of broker-a, and resumes it after a time.
func pauseFor(t *testing.T, c *pocketmq.Cluster, d time.Duration) {
	require.NoError(t, c.Pause("broker-a", 0))
	resume := time.AfterFunc(d, func() { assert.NoError(t, c.Resume("broker-a", 0)) })
	t.Cleanup(func() { resume.Stop() })
}

func TestASlowBrokerStoresASendOnce(t *testing.T) {
	t.Parallel()
	troubles := map[string]func(*testing.T, *pocketmq.Cluster){
		"slow disk": func(t *testing.T, c *pocketmq.Cluster) {
			require.NoError(t, c.SlowDisk("broker-a", 0, 600*time.Millisecond))
		},
		"slow link": func(t *testing.T, c *pocketmq.Cluster) { rig.Links(t, c).Delay("*", "broker-a", 600*time.Millisecond) },
		"pause":     func(t *testing.T, c *pocketmq.Cluster) { pauseFor(t, c, 1500*time.Millisecond) },
	}
	for trouble, begin := range troubles {
		for way, send := range waysToSend {
			t.Run(trouble+"/"+way, func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1}})
					p := rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: commitAlways})
					_, err := p.Send(t.Context(), rig.Text("T", "first"))
					require.NoError(t, err)
					begin(t, c)
					sent, err := send(t.Context(), p)
					assert.NoError(t, err)
					assert.Zero(t, p.Status().Retried)
					require.NoError(t, c.SlowDisk("broker-a", 0, 0))
					rig.Links(t, c).HealAll()
					time.Sleep(5 * time.Second)
					assert.Len(t, mqtest.Messages(t, c, "T"), 1+sent)
				})
			})
		}
	}
}

func TestASendWaitsForASlowMasterThatHasSlaves(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 2500 * time.Millisecond})
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		require.NoError(t, err)
		assert.Zero(t, p.Status().Retried)
	})
}

func TestASendLeavesAnUnresponsiveMasterForItsSuccessor(t *testing.T) {
	t.Parallel()
	for way, send := range waysToSend {
		if way == "transaction" || way == "short deadline" {
			continue
		}
		t.Run(way, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}, Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute})
				_, err := p.Send(t.Context(), rig.Text("T", "first"))
				require.NoError(t, err)
				require.NoError(t, c.Pause("broker-a", 0))
				begin := time.Now()
				_, err = send(t.Context(), p)
				assert.NoError(t, err)
				assert.Less(t, time.Since(begin), 9*time.Second, "an election and a route refresh")
				require.NoError(t, c.Resume("broker-a", 0))
			})
		})
	}
}

func TestASendLeavesTheDialOfAFormerMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}, Topics: map[string]int{"T": 1}})
		hidden := &blackholeTransport{Transport: c.Transport(), addr: c.Master("broker-a").Addr()}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Transport: hidden})
		elect := time.AfterFunc(time.Second, func() { assert.NoError(t, c.Elect(t.Context(), "broker-a", 1)) })
		defer elect.Stop()
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
	})
}

// blackholeTransport lets every dial of one broker time out.
type blackholeTransport struct {
	pocketmq.Transport
	addr string
}

func (b *blackholeTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if d.Addr != b.addr {
		return b.Transport.DialBroker(ctx, d)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestASendWaitsForASlowBrokerIfTheOtherIsDown(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups("broker-a", "broker-b"), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.Links(t, c).Cut(p.ClientID(), "broker-b")
		_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-b", 0), rig.Text("T", "x"))
		require.ErrorIs(t, err, pocketmq.ErrUnreachable)
		slow := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Delay: 2 * time.Second})
		for range 4 {
			_, err := p.Send(t.Context(), rig.Text("T", "x"))
			assert.NoError(t, err)
		}
		assert.Equal(t, 4, slow.Hits())
	})
}

// A real connection loses no single request, but tests of applications rely on the retry after an injected loss.
func TestASendRetriesAnInjectedLossAtItsOnlyBroker(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]pocketmq.Fault{"request": {Drop: true}, "response": {DropReply: true}, "delay": {Delay: time.Minute}} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
				p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: c.NameServerAddrs(), Transport: over})
				require.NoError(t, err)
				require.NoError(t, p.Start(t.Context()))
				defer p.Close()
				fault := fault
				fault.Code = protocol.CodeSendMessage
				fault.Times = 1
				c.Inject(fault)
				begin := time.Now()
				_, err = p.Send(t.Context(), rig.Text("T", "x"))
				assert.NoError(t, err)
				assert.Equal(t, time.Second, time.Since(begin))
			})
		})
	}
}

func TestAHeartbeatEndsNoCallThatHasMoreTime(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"plain", "transaction", "asynchronous"} {
		t.Run(way, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, CheckTransaction: commitAlways})
				_, err := p.Send(t.Context(), rig.Text("T", "first"))
				require.NoError(t, err)
				time.Sleep(pocketmq.DefaultTimings().ClientHeartbeat - time.Second)
				pauseFor(t, c, 9*time.Second)
				_, err = waysToSend[way](t.Context(), p)
				assert.NoError(t, err)
				assert.Zero(t, p.Status().Retried)
				time.Sleep(10 * time.Second)
				assert.Len(t, mqtest.Messages(t, c, "T"), 2)
			})
		})
	}
}

func TestTheTimeoutOfADialEndsNoSendThatHasMoreTime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
		pauseFor(t, c, 20*time.Second)
		_, err := p.Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
	})
}

func TestASendLeavesADeadConnectionToALiveBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		over := &silencedTransport{Transport: pocketmq.InMemory()}
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Transport: over.Transport})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 5 * time.Minute, Transport: over})
		_, err := p.Send(t.Context(), rig.Text("T", "first"))
		require.NoError(t, err)
		over.first.silent.Store(true)
		begin := time.Now()
		_, err = p.Send(t.Context(), rig.Text("T", "x"))
		assert.NoError(t, err)
		assert.LessOrEqual(t, time.Since(begin), 36*time.Second, "the next heartbeat, its timeout, and that of a probe")
	})
}

// silencedTransport lets its first connection to a broker stop responding without an error.
type silencedTransport struct {
	pocketmq.Transport
	first *silencedConn
}

func (s *silencedTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	conn, err := s.Transport.DialBroker(ctx, d)
	if err != nil || s.first != nil {
		return conn, err
	}
	s.first = &silencedConn{Conn: protocol.FromBrokerConn(conn)}
	s.first.open, s.first.close = context.WithCancel(context.Background())
	return protocol.AsBrokerConn(s.first), nil
}

type silencedConn struct {
	protocol.Conn
	silent atomic.Bool
	open   context.Context
	close  context.CancelFunc
}

func (c *silencedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if !c.silent.Load() {
		return c.Conn.Handle(ctx, q)
	}
	select {
	case <-ctx.Done():
	case <-c.open.Done():
	}
	return nil, errors.Join(protocol.ErrUnknownOutcome, ctx.Err())
}

func (c *silencedConn) Close() error {
	c.close()
	return c.Conn.Close()
}
