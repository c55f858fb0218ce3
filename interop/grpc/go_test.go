package grpc

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestSendReceiveAndAcknowledge(t *testing.T) {
	for name, transport := range map[string]pocketmq.Transport{"memory": nil, "tcp": pocketmq.TCP("127.0.0.1")} {
		t.Run(name, func(t *testing.T) {
			s := begin(t, pocketmq.ClusterConfig{Transport: transport, Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}})
			p, c := s.producer("T"), s.simple("G", "T", rmq.SUB_ALL)
			receipt := s.send(p, "T", strings.Repeat("x", 4<<20), func(m *rmq.Message) {
				m.SetTag("paid")
				m.SetKeys("k1", "k2")
				m.AddProperty("region", "eu")
			})
			m := s.take(c, 1)[0]
			assert.Equal(t, []any{receipt.MessageID, 4 << 20, "paid", []string{"k1", "k2"}, map[string]string{"region": "eu"}, int32(1)},
				[]any{m.GetMessageId(), len(m.GetBody()), *m.GetTag(), m.GetKeys(), m.GetProperties(), m.GetDeliveryAttempt()})
			want := numbered("m", 200)
			for _, body := range want {
				s.send(p, "T", body)
			}
			assert.ElementsMatch(t, want, bodies(s.take(c, len(want))))
			s.finished("G")
		})
	}
}

func TestFilters(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	p := s.producer("T")
	for i, body := range numbered("m", 6) {
		s.send(p, "T", body, func(m *rmq.Message) {
			m.SetTag([]string{"a", "b", "c"}[i%3])
			m.AddProperty("n", fmt.Sprint(i))
		})
	}
	assert.ElementsMatch(t, []string{"m0", "m2", "m3", "m5"}, bodies(s.take(s.simple("tags", "T", rmq.NewFilterExpression("a || c")), 4)))
	assert.ElementsMatch(t, []string{"m4", "m5"}, bodies(s.take(s.simple("sql", "T", rmq.NewFilterExpressionWithType("n > 3", rmq.SQL92)), 2)))
}

func TestInvisibleTimeExpiresAndChanges(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	s.send(s.producer("T"), "T", "m")
	c := s.simple("G", "T", rmq.SUB_ALL)
	require.Len(t, s.poll(c, 1, time.Hour), 1)
	require.NoError(t, s.FastForward(s.ctx, time.Hour))
	again := s.poll(c, 1, time.Minute)
	require.Len(t, again, 1)
	assert.EqualValues(t, 2, again[0].GetDeliveryAttempt())
	require.NoError(t, c.ChangeInvisibleDuration(again[0], time.Hour))
	require.NoError(t, s.FastForward(s.ctx, 10*time.Minute))
	assert.Empty(t, s.poll(c, 1, time.Minute))
	require.NoError(t, c.Ack(s.ctx, again[0]))
	s.finished("G")
}

func TestDelayAndRecall(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	p, c := s.producer("T"), s.simple("G", "T", rmq.SUB_ALL)
	later := func(m *rmq.Message) { m.SetDelayTimestamp(time.Now().Add(time.Hour)) }
	s.send(p, "T", "kept", later)
	recalled := s.send(p, "T", "recalled", later)
	id, err := p.Recall(s.ctx, "T", recalled.RecallHandle)
	require.NoError(t, err)
	assert.Equal(t, recalled.MessageID, id)
	assert.Empty(t, s.poll(c, 2, time.Minute))
	require.NoError(t, s.FastForward(s.ctx, time.Hour))
	assert.Equal(t, []string{"kept"}, bodies(s.take(c, 1)))
	s.finished("G")
}

func TestPriorities(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	p := s.producer("T")
	for _, priority := range []int32{1, 7, 0, 4} {
		s.send(p, "T", fmt.Sprint(priority), func(m *rmq.Message) { require.NoError(t, m.SetPriority(priority)) })
	}
	assert.Equal(t, []string{"7", "4", "1", "0"}, bodies(s.take(s.simple("G", "T", rmq.SUB_ALL), 4)))
}

func TestTransactions(t *testing.T) {
	timings := mqtest.Fast()
	timings.TransactionImmunity = time.Minute
	s := begin(t, pocketmq.ClusterConfig{Timings: timings})
	p := s.producer("T", rmq.WithTransactionChecker(&rmq.TransactionChecker{Check: func(m *rmq.MessageView) rmq.TransactionResolution {
		if string(m.GetBody()) == "checked and committed" {
			return rmq.COMMIT
		}
		return rmq.ROLLBACK
	}}))
	prepare := func(body string) rmq.Transaction {
		tx := p.BeginTransaction()
		_, err := p.SendWithTransaction(s.ctx, &rmq.Message{Topic: "T", Body: []byte(body)}, tx)
		require.NoError(t, err)
		return tx
	}
	require.NoError(t, prepare("committed").Commit())
	require.NoError(t, prepare("rolled back").RollBack())
	prepare("checked and rolled back")
	prepare("checked and committed")
	require.NoError(t, s.FastForward(s.ctx, 2*time.Minute))
	assert.ElementsMatch(t, []string{"committed", "checked and committed"}, bodies(s.take(s.simple("G", "T", rmq.SUB_ALL), 2)))
	s.finished("G")
}

func TestPushConsumerRetriesByThePolicyAndMakesDeadLetters(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	require.NoError(t, s.Admin().CreateGroup(s.ctx, pocketmq.GroupConfig{Name: "G", MaxReconsume: 2, RetryPolicy: &pocketmq.RetryPolicy{Delays: []time.Duration{time.Hour}}}))
	p := s.producer("T")
	s.send(p, "T", "good")
	s.send(p, "T", "bad")
	var healed atomic.Bool
	s.push("G", "T", func(m *rmq.MessageView) bool { return string(m.GetBody()) == "bad" && !healed.Load() })
	require.NoError(t, s.FastForward(s.ctx, 59*time.Minute))
	assert.ElementsMatch(t, []string{"good", "bad"}, bodies(s.deliveries()))
	require.NoError(t, s.FastForward(s.ctx, 3*time.Hour))
	s.finished("G")
	assert.ElementsMatch(t, []string{"good", "bad", "bad", "bad"}, bodies(s.deliveries()))

	dead := mqtest.DeadLetters(t, s.Cluster, "G")
	require.Len(t, dead, 1)
	healed.Store(true)
	require.NoError(t, s.Admin().ResendDeadLetter(s.ctx, dead[0]))
	s.finished("G")
	assert.Len(t, s.deliveries(), 5)
	assert.Equal(t, []string{"bad"}, bodies(s.take(s.simple("audit", "%DLQ%G", rmq.SUB_ALL), 1)))
}

func TestFIFOKeepsOrderThroughFailures(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{})
	require.NoError(t, s.Admin().CreateGroup(s.ctx, pocketmq.GroupConfig{Name: "G", FIFO: true, MaxReconsume: 2}))
	p := s.producer("T")
	keys := []string{"a", "b", "c"}
	for i := range 10 {
		for _, key := range keys {
			s.send(p, "T", fmt.Sprint(key, i), func(m *rmq.Message) { m.SetMessageGroup(key) })
		}
	}
	var failed atomic.Bool
	s.push("G", "T", func(m *rmq.MessageView) bool {
		return string(m.GetBody()) == "a3" && !failed.Swap(true) || string(m.GetBody()) == "b5"
	})
	s.finished("G")
	want := map[string][]string{"a": slices.Insert(numbered("a", 10), 3, "a3"), "b": slices.Insert(numbered("b", 10), 5, "b5", "b5"), "c": numbered("c", 10)}
	for _, key := range keys {
		assert.Equal(t, want[key], slices.DeleteFunc(bodies(s.deliveries()), func(body string) bool { return body[:1] != key }))
	}
	assert.Len(t, mqtest.DeadLetters(t, s.Cluster, "G"), 1)
}

func TestRemotingAndGRPCClientsReadEachOther(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1")})
	receipt := s.send(s.producer("T"), "T", "from gRPC")
	own, err := s.StartProducer(s.ctx, pocketmq.ProducerConfig{Compression: pocketmq.Zstd})
	require.NoError(t, err)
	compressed := strings.Repeat("from remoting ", 1000)
	_, err = own.Send(s.ctx, &pocketmq.Message{Topic: "T", Body: []byte(compressed)})
	require.NoError(t, err)
	s.push("G", "T", nil)
	s.finished("G")
	assert.ElementsMatch(t, []string{"from gRPC", compressed}, bodies(s.deliveries()))
	assert.True(t, slices.ContainsFunc(mqtest.Messages(t, s.Cluster, "T"), func(m *pocketmq.MessageExt) bool { return m.MsgID == receipt.MessageID }))
	group, err := s.Admin().Group(s.ctx, "G")
	require.NoError(t, err)
	require.Len(t, group.Members, 1)
	assert.Equal(t, map[string]string{"T": "*"}, group.Members[0].Subscriptions)
}

func TestAccessControl(t *testing.T) {
	s := begin(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), ACL: &acl.Config{Accounts: []acl.Account{
		{AccessKey: "shop", SecretKey: acl.NewSecret("secret"), Topics: map[string]acl.Perm{"T": acl.Pub | acl.Sub}, Groups: map[string]acl.Perm{"G": acl.Sub}},
	}}})
	s.account = credentials.SessionCredentials{AccessKey: "shop", AccessSecret: "secret"}
	p := s.producer("T")
	s.send(p, "T", "m")
	assert.Equal(t, []string{"m"}, bodies(s.take(s.simple("G", "T", rmq.SUB_ALL), 1)))
	_, err := p.Send(s.ctx, &rmq.Message{Topic: "other", Body: []byte("m")})
	assert.ErrorContains(t, err, `account "shop" lacks PUB or SUB on topic "other"`)
	s.account.AccessSecret = "wrong"
	stranger, err := rmq.NewProducer(s.config(""), rmq.WithTopics("T"))
	require.NoError(t, err)
	assert.ErrorContains(t, stranger.Start(), "secret key is wrong")
}

// Each outage begins while a producer and a push consumer run.
func TestRunningClientsSurviveAnOutage(t *testing.T) {
	replicated := []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}}
	for name, outage := range map[string]struct {
		groups []pocketmq.BrokerGroup
		cause  func(*scenario, *grpcproxy.Server)
	}{
		"broker restart": {nil, func(s *scenario, _ *grpcproxy.Server) {
			require.NoError(s, s.Kill("broker-a", 0))
			require.NoError(s, s.Restart(s.ctx, "broker-a", 0))
		}},
		"failover": {replicated, func(s *scenario, _ *grpcproxy.Server) {
			master, err := s.WaitInSync(s.ctx, "broker-a")
			require.NoError(s, err)
			require.NoError(s, s.Kill("broker-a", master.ID()))
		}},
		"endpoint restart": {nil, func(s *scenario, old *grpcproxy.Server) {
			require.NoError(s, old.Close())
			_, err := grpcproxy.Start(s.ctx, s.Cluster, grpcproxy.Config{Addr: old.Addr()})
			require.NoError(s, err)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := begin(t, pocketmq.ClusterConfig{Transport: pocketmq.TCP("127.0.0.1"), Groups: outage.groups})
			server, err := grpcproxy.Start(s.ctx, s.Cluster, grpcproxy.Config{})
			require.NoError(t, err)
			s.endpoint = server.Addr()
			p, running := s.producer("T"), make(chan struct{})
			s.push("G", "T", func(m *rmq.MessageView) bool {
				if string(m.GetBody()) == "first" {
					running <- struct{}{}
				}
				return false
			})
			s.send(p, "T", "first")
			<-running
			s.finished("G")

			want, half, done := numbered("m", 300), make(chan struct{}), make(chan struct{})
			go func() {
				defer close(done)
				for i, body := range want {
					if i == len(want)/3 {
						close(half)
					}
					for s.ctx.Err() == nil {
						if _, err := p.Send(s.ctx, &rmq.Message{Topic: "T", Body: []byte(body)}); err == nil {
							break
						}
						time.Sleep(100 * time.Millisecond)
					}
				}
			}()
			<-half
			outage.cause(s, server)
			<-done
			require.NoError(t, s.FastForward(s.ctx, time.Minute)) // a response may have been lost
			s.finished("G")
			got := slices.Compact(slices.Sorted(slices.Values(bodies(s.deliveries()))))
			assert.ElementsMatch(t, append(want, "first"), got)
		})
	}
}
