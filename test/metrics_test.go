package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func oneQueueOfOrders(t *testing.T) (*pocketmq.Cluster, *pocketmq.Broker) {
	c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}})
	return c, c.Broker("broker-a", 0)
}

func publishOrders(t *testing.T, c *pocketmq.Cluster, n int) {
	var msgs []*pocketmq.Message
	for i := range n {
		msgs = append(msgs, rig.Text("orders", "%d", i))
	}
	mqtest.Publish(t, c, msgs...)
}

func topicMetricsOf(b *pocketmq.Broker, topic string) (found pocketmq.TopicMetrics) {
	for _, m := range b.Metrics().Topics {
		if m.Topic == topic {
			found = m
		}
	}
	return found
}

// groupMetricsOf keeps only the Messages of Out.
func groupMetricsOf(b *pocketmq.Broker, group, topic string) (found pocketmq.GroupMetrics) {
	for _, m := range b.Metrics().Groups {
		if m.Group == group && m.Topic == topic {
			found = m
		}
	}
	found.Group, found.Topic, found.Out = "", "", pocketmq.Traffic{Messages: found.Out.Messages}
	return found
}

func requestsOf(list []pocketmq.RequestMetrics, code protocol.Code) pocketmq.RequestMetrics {
	if i := slices.IndexFunc(list, func(r pocketmq.RequestMetrics) bool { return r.Code == code }); i >= 0 {
		return list[i]
	}
	return pocketmq.RequestMetrics{}
}

// blockedConsumer starts a consumer of orders whose handlers wait for the returned function.
func blockedConsumer(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig) (_ *pocketmq.Consumer, release func()) {
	ctx, release := context.WithCancel(t.Context())
	cfg.Subscriptions, cfg.From = rig.All("orders"), pocketmq.FromFirstOffset
	cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error {
		<-ctx.Done()
		return nil
	}
	return rig.Consumer(t, c, cfg), release
}

func TestMetricsCountSendsByTypeAndSize(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		ctx, p := t.Context(), rig.Producer(t, c, pocketmq.ProducerConfig{CompressOver: -1})
		for _, m := range []pocketmq.Message{{}, {Body: make([]byte, 2000)}, {ShardingKey: "k"}, {DelayLevel: 18}, {Delay: time.Hour}} {
			m.Topic, m.Body = "orders", append(m.Body, 'x')
			_, err := p.Send(ctx, &m)
			require.NoError(t, err)
		}
		_, err := p.SendBatch(ctx, []*pocketmq.Message{rig.Text("orders", "a"), rig.Text("orders", "b"), rig.Text("orders", "c")})
		require.NoError(t, err)
		_, err = rig.Dial(t, c, "broker-a").SendMessage(ctx, &protocol.SendMessageRequest{Topic: "orders"})
		require.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		rig.SleepUntil(b.Metrics().Started.Add(4 * time.Second))

		got, err := rig.Dial(t, c, "broker-a").PullMessage(ctx, &protocol.PullMessageRequest{Group: "g", Topic: "orders", MaxMessages: 32, HasExpression: true, Expression: "*"})
		require.NoError(t, err)
		bytes := int64(len(slices.Concat(got.Records...)))

		m, orders := b.Metrics(), topicMetricsOf(b, "orders")
		assert.Equal(t, pocketmq.Traffic{Messages: 6, Bytes: bytes, Rate: 1.5, ByteRate: float64(bytes) / 4}, m.Out)
		assert.Equal(t, m.In, orders.In)
		assert.Equal(t, 2.0, m.In.Rate)
		require.Len(t, orders.Types, 3)
		sizes := make(map[string][]int64)
		for _, part := range orders.Types {
			sizes[part.Type] = part.SizeCounts[:3]
		}
		assert.Equal(t, map[string][]int64{"normal": {4, 1, 0}, "fifo": {1, 0, 0}, "delay": {2, 0, 0}}, sizes)
		assert.Equal(t, bytes, orders.Types[0].In.Bytes+orders.Types[1].In.Bytes)
		assert.Equal(t, []int64{1, 1}, []int64{m.PendingDelayed, int64(orders.PendingTimers)})
		sends := requestsOf(m.Requests, protocol.CodeSendMessage)
		assert.Equal(t, []int64{7, 1, 1}, []int64{sends.Time.Count, sends.Failed, m.ReadTime.Count})
		assert.GreaterOrEqual(t, m.Store.LogBytes, m.In.Bytes-m.In.Messages*int64(len(originprops.Of("DefaultCluster"))))
		assert.Equal(t, int64(6), p.Metrics().SendTime.Count)

		time.Sleep(70 * time.Second)
		mqtest.FastForward(t, c, 2*time.Hour)
		synctest.Wait()
		m, orders = b.Metrics(), topicMetricsOf(b, "orders")
		assert.Equal(t, pocketmq.Traffic{Messages: 8, Bytes: m.In.Bytes}, orders.In, "a delivery is not a send, and the rates have decayed")
		assert.Equal(t, []int64{0, 0, 1}, []int64{m.PendingDelayed, int64(orders.PendingTimers), orders.FiredTimers})
	})
}

func TestMetricsCountEachTransactionOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return pocketmq.TransactionUnknown, nil
		}})
		for _, state := range []pocketmq.TransactionState{pocketmq.TransactionCommit, pocketmq.TransactionCommit, pocketmq.TransactionRollback, pocketmq.TransactionUnknown} {
			_, _ = p.SendInTransaction(t.Context(), rig.Text("orders", "x"), func(context.Context) (pocketmq.TransactionState, error) { return state, nil })
		}
		synctest.Wait()
		m := topicMetricsOf(b, "orders")
		require.Len(t, m.Types, 1)
		assert.Equal(t, "transaction", m.Types[0].Type)
		assert.Equal(t, []int64{4, 2, 1, 1}, []int64{m.In.Messages, m.Committed, m.RolledBack, int64(m.OpenTransactions)})

		require.NoError(t, c.Kill("broker-a", 0))
		assert.Equal(t, pocketmq.BrokerMetrics{Cluster: "DefaultCluster", Name: "broker-a"}, b.Metrics())
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, pocketmq.TopicMetrics{Topic: "orders", OpenTransactions: 1}, topicMetricsOf(c.Broker("broker-a", 0), "orders"))
	})
}

func TestMetricsSplitLagIntoInFlightAndReady(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		publishOrders(t, c, 10)
		time.Sleep(time.Second)
		co, release := blockedConsumer(t, c, pocketmq.ConsumerConfig{Group: "g", MaxCached: 10})
		synctest.Wait()
		publishOrders(t, c, 4)
		time.Sleep(2 * time.Second)
		assert.Equal(t, pocketmq.GroupMetrics{
			Out: pocketmq.Traffic{Messages: 10}, Lag: 14, InFlight: 10, Ready: 4, LagAge: 3 * time.Second, ReadyAge: 2 * time.Second,
		}, groupMetricsOf(b, "g", "orders"))
		assert.Equal(t, []pocketmq.ClientMetrics{{Group: "g", Language: "GO", Version: protocol.ClientVersion, Push: true, Count: 1}}, b.Metrics().Clients)
		assert.Equal(t, 10, co.Metrics().Topics[1].Cached)

		release()
		mqtest.WaitConsumed(t, c, "g")
		assert.Equal(t, pocketmq.GroupMetrics{Out: pocketmq.Traffic{Messages: 14}}, groupMetricsOf(b, "g", "orders"))
		orders := co.Metrics().Topics[1]
		assert.Equal(t, []int64{14, 14, 14}, []int64{orders.Received, orders.Consumed, orders.ConsumeTime.Count})
		assert.Equal(t, []time.Duration{20 * time.Second, 2 * time.Second}, []time.Duration{orders.ConsumeTime.Sum, orders.ConsumeTime.Quantile(0.5)})
	})
}

func TestMetricsHaveNothingInFlightWithoutAConsumer(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		publishOrders(t, c, 3)
		conn := rig.Dial(t, c, "broker-a")
		_, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
			Group: "g", Topic: "orders", Offset: 1, Commit: true, CommitOffset: 1, MaxMessages: 32, HasExpression: true, Expression: "*",
		})
		require.NoError(t, err)
		assert.Equal(t, pocketmq.GroupMetrics{Out: pocketmq.Traffic{Messages: 2}, Lag: 2, InFlight: 2}, groupMetricsOf(b, "g", "orders"))
		require.NoError(t, conn.Close())
		synctest.Wait()
		assert.Equal(t, pocketmq.GroupMetrics{Out: pocketmq.Traffic{Messages: 2}, Lag: 2, Ready: 2}, groupMetricsOf(b, "g", "orders"))
	})
}

func TestMetricsCountRetriesAndDeadLetters(t *testing.T) {
	t.Parallel()
	for _, pop := range []bool{false, true} {
		t.Run(fmt.Sprint("pop=", pop), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, b := oneQueueOfOrders(t)
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
					Group: "g", Subscriptions: rig.All("orders"), MaxReconsume: 2, Pop: pop,
					Handler: func(_ context.Context, ms []*pocketmq.MessageExt) error {
						if string(ms[0].Body) == "0" {
							return errors.New("no")
						}
						return nil
					},
				})
				publishOrders(t, c, 3)
				time.Sleep(2 * time.Minute)
				require.Len(t, mqtest.DeadLetters(t, c, "g"), 1)
				got, retries := groupMetricsOf(b, "g", "orders"), groupMetricsOf(b, "g", "%RETRY%g")
				assert.Equal(t, []int64{2, 1, 5, 0}, []int64{got.Retries, got.DeadLetters, got.Out.Messages + retries.Out.Messages, got.Lag + retries.Lag})
				assert.Equal(t, int64(1), topicMetricsOf(b, "%DLQ%g").In.Messages)
				var consumed, failed int64
				for _, topic := range co.Metrics().Topics {
					consumed, failed = consumed+topic.Consumed, failed+topic.Failed
				}
				assert.Equal(t, []int64{2, 3}, []int64{consumed, failed})
			})
		})
	}
}

func TestMetricsFollowPoppedMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		ctx := t.Context()
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", MaxReconsume: 1}))
		co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("orders")})
		require.NoError(t, err)
		publishOrders(t, c, 5)
		got, err := co.Receive(ctx, 3, 10*time.Second)
		require.NoError(t, err)
		require.NoError(t, co.Ack(ctx, got[1]))
		assert.Equal(t, pocketmq.GroupMetrics{Out: pocketmq.Traffic{Messages: 3}, Acked: 1, Lag: 4, InFlight: 2, Ready: 2}, groupMetricsOf(b, "g", "orders"))

		time.Sleep(11 * time.Second)
		got, err = co.Receive(ctx, 2, 10*time.Second)
		require.NoError(t, err)
		require.Len(t, got, 2)
		time.Sleep(20 * time.Second)
		assert.Equal(t, pocketmq.GroupMetrics{
			Out: pocketmq.Traffic{Messages: 5}, Acked: 1, Retries: 2, DeadLetters: 2, Lag: 2, Ready: 2, LagAge: 31 * time.Second, ReadyAge: 31 * time.Second,
		}, groupMetricsOf(b, "g", "orders"))
		orders := co.Metrics().Topics[len(co.Metrics().Topics)-1]
		assert.Equal(t, []int64{5, 1}, []int64{orders.Received, orders.Consumed})
	})
}

func TestMetricsOfDeletedTopicsAndGroupsGoAway(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, Topics: map[string]int{"orders": 1}})
		ctx := t.Context()
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("x"), LightQueues: []string{message.LightQueue("a"), message.LightQueue("b")}})
		for _, group := range []string{"g", "h"} {
			require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: group}))
		}
		time.Sleep(20 * time.Second)
		for id := range int64(2) {
			for _, at := range [][2]string{{"g", "orders"}, {"h", "orders"}, {"h", "%LMQ%a"}, {"h", "%LMQ%b"}} {
				_, err := rig.DialMember(t, c, "broker-a", id).PullMessage(ctx, &protocol.PullMessageRequest{Group: at[0], Topic: at[1], MaxMessages: 1, HasExpression: true, Expression: "*"})
				require.NoError(t, err)
			}
		}
		expect := func(want string) {
			t.Helper()
			time.Sleep(20 * time.Second) // the slave's sync
			for b := range c.Brokers() {
				var series []string
				for _, g := range b.Metrics().Groups {
					series = append(series, fmt.Sprint(g.Group, " ", g.Topic, " ", g.Out.Messages))
				}
				assert.Equal(t, want, strings.Join(series, ", "), "broker %d", b.ID())
			}
		}
		expect("g orders 1, h %LMQ% 2, h orders 1")
		require.NoError(t, c.Admin().DeleteGroup(ctx, "g"))
		expect("h %LMQ% 2, h orders 1")
		require.NoError(t, c.Admin().DeleteTopic(ctx, "orders"))
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "orders"}))
		expect("h %LMQ% 2")
		m := c.Broker("broker-a", 0).Metrics()
		assert.Empty(t, m.Topics)
		assert.Equal(t, int64(1), m.In.Messages, "the broker's total stays")
	})
}

func TestMetricsTimeSendsAndShowConnections(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}}},
			Topics: map[string]int{"orders": 1},
		})
		ctx, p := t.Context(), rig.Producer(t, c, pocketmq.ProducerConfig{})
		master, slave, server := c.Broker("broker-a", 0), c.Broker("broker-a", 1), c.NameServer(0)
		require.NoError(t, c.Pause("broker-a", 1))
		sent := make(chan error, 1)
		go func() {
			_, err := p.Send(ctx, rig.Text("orders", "x"))
			sent <- err
		}()
		time.Sleep(300 * time.Millisecond)
		assert.Equal(t, int64(1), master.Metrics().Status.Slaves[0].LagMessages)
		require.NoError(t, c.Resume("broker-a", 1))
		require.NoError(t, <-sent)
		assert.Equal(t, 300*time.Millisecond, p.Metrics().SendTime.Mean())
		assert.Equal(t, 300*time.Millisecond, requestsOf(master.Metrics().Requests, protocol.CodeSendMessage).Time.Max)
		assert.ElementsMatch(t, []pocketmq.ConnectionStatus{
			{Addr: server.Addr(), Connected: true}, {Broker: "broker-a", Addr: master.Addr(), Connected: true}, {Broker: "broker-a", Addr: slave.Addr()},
		}, p.Metrics().Connections)

		require.NoError(t, c.Kill("broker-a", 0))
		_, err := p.Send(ctx, rig.Text("orders", "x"))
		require.Error(t, err)
		m := p.Metrics()
		assert.Equal(t, []int64{1, 1}, []int64{m.SendTime.Count, m.FailedTime.Count})
		assert.NotContains(t, m.Connections, pocketmq.ConnectionStatus{Broker: "broker-a", Addr: master.Addr(), Connected: true})

		routes := server.Metrics()
		assert.Equal(t, []int64{2, 1}, []int64{routes.Registrations, routes.Expirations})
		var served int64
		for _, r := range routes.Requests {
			served += r.Time.Count
		}
		assert.Equal(t, routes.Status.Requests, served)
	})
}
