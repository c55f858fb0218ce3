package migrate_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
)

func TestMain(m *testing.M) { testenv.Main(m) }

func bubble(t *testing.T, f func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, f)
}

// overFrames returns a transport that encodes every request, in virtual time.
func overFrames() pocketmq.Transport { return remoting.NewTransport("127.0.0.1", pipenet.New()) }

type cluster struct {
	*pocketmq.Cluster
	t testing.TB
}

func start(t testing.TB, cfg pocketmq.ClusterConfig) cluster {
	t.Helper()
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return cluster{c, t}
}

func orders(queues int, groups ...string) pocketmq.ClusterConfig {
	cfg := pocketmq.ClusterConfig{Topics: map[string]int{"orders": queues}}
	for _, name := range groups {
		cfg.Groups = append(cfg.Groups, pocketmq.BrokerGroup{Name: name})
	}
	return cfg
}

func (c cluster) endpoint() pocketmq.AdminConfig { return migrate.Endpoint(c.Cluster) }

// connect returns a client for raw requests.
func (c cluster) connect() *client.Client {
	conn := client.New(client.Config{Node: "test", Transport: c.Transport(), NameServers: c.NameServerAddrs()})
	c.t.Cleanup(func() { require.NoError(c.t, conn.Close()) })
	return conn
}

func (c cluster) moveTo(to cluster) *migrate.Report {
	c.t.Helper()
	report, err := migrate.Run(c.t.Context(), c.endpoint(), to.endpoint(), migrate.Options{})
	require.NoError(c.t, err)
	return report
}

func (c cluster) publish(msgs ...*pocketmq.Message) []*pocketmq.SendResult {
	c.t.Helper()
	return mqtest.Publish(c.t, c.Cluster, msgs...)
}

// send sends the numbers [from, to) to "orders", each with its own born time.
func (c cluster) send(from, to int) {
	c.t.Helper()
	p, err := c.StartProducer(c.t.Context(), pocketmq.ProducerConfig{})
	require.NoError(c.t, err)
	for i := from; i < to; i++ {
		_, err := p.Send(c.t.Context(), &pocketmq.Message{Topic: "orders", ShardingKey: "key" + strconv.Itoa(i%7), Body: []byte(strconv.Itoa(i))})
		require.NoError(c.t, err)
		time.Sleep(time.Millisecond)
	}
	require.NoError(c.t, p.Close())
}

// asRelease makes the brokers look like those of a release that lacks the newer requests. A run
// then sends messages with different born times one by one.
func (c cluster) asRelease() {
	c.Inject(pocketmq.Fault{Code: protocol.CodeListUnfinished, Err: protocol.Errorf(protocol.RequestCodeNotSupported, "unknown request")})
}

func timer(body string, delay time.Duration) *pocketmq.Message {
	return &pocketmq.Message{Topic: "orders", Body: []byte(body), Delay: delay}
}

func numbers(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, strconv.Itoa(i))
	}
	return all
}

func bodies(msgs []*pocketmq.MessageExt) (all []string) {
	for _, m := range msgs {
		all = append(all, string(m.Body))
	}
	return all
}

func (c cluster) stored(topic string) []*pocketmq.MessageExt {
	c.t.Helper()
	return mqtest.Messages(c.t, c.Cluster, topic)
}

// contents describes each queue of a topic by everything that a copy keeps, in the order of the queues.
func (c cluster) contents(topic string) (queues [][]string) {
	msgs := c.stored(topic)
	slices.SortFunc(msgs, func(a, b *pocketmq.MessageExt) int {
		return cmp.Or(a.Queue.Compare(b.Queue), cmp.Compare(a.QueueOffset, b.QueueOffset))
	})
	for i, m := range msgs {
		if i == 0 || m.Queue != msgs[i-1].Queue {
			queues = append(queues, nil)
		}
		queues[len(queues)-1] = append(queues[len(queues)-1], fmt.Sprint(m.MsgID, m.Message, m.BornTime.UnixMilli(), m.ReconsumeTimes, m.LastError()))
	}
	return queues
}

// consume runs a member of a group for a time. It returns the bodies, each followed by "+" for
// every earlier attempt. The handler fails for the bodies in failing.
func (c cluster) consume(cfg pocketmq.ConsumerConfig, d time.Duration, failing ...string) (got []string) {
	c.t.Helper()
	var mu sync.Mutex
	if cfg.Subscriptions == nil {
		cfg.Subscriptions = map[string]pocketmq.Filter{"orders": {}}
	}
	cfg.From, cfg.Handler = pocketmq.FromFirstOffset, func(_ context.Context, msgs []*pocketmq.MessageExt) error {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, string(msgs[0].Body)+strings.Repeat("+", msgs[0].ReconsumeTimes))
		if slices.Contains(failing, string(msgs[0].Body)) {
			return errors.New("card declined")
		}
		return nil
	}
	member, err := c.StartConsumer(c.t.Context(), cfg)
	require.NoError(c.t, err)
	time.Sleep(d)
	synctest.Wait()
	require.NoError(c.t, member.Close())
	return got
}

func group(name string) pocketmq.ConsumerConfig { return pocketmq.ConsumerConfig{Group: name} }

func counts(t testing.TB, r *migrate.Report, topic string) migrate.TopicCounts {
	t.Helper()
	i := slices.IndexFunc(r.Topics, func(c migrate.TopicCounts) bool { return c.Topic == topic })
	require.GreaterOrEqual(t, i, 0, "the report lacks %s: %+v", topic, r)
	return r.Topics[i]
}

func count(source, target, copied int64) migrate.Count {
	return migrate.Count{Source: source, Target: target, Copied: copied}
}
