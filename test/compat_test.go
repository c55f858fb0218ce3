package pocketmq_test

// .ci/fixtures copies the compat files into a released tree, so they use no helper from other files.
// Fixtures are written and read in virtual time, which starts at a fixed date: retention and
// delays do not depend on today's. They are zip files because git drops empty directories.

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

var fixturesOut = flag.String("fixtures.out", "", "directory in which TestFixtureWriter keeps its fixtures")

// fixtureKind is a data directory that each release writes, stored as <name>.zip.
type fixtureKind struct {
	name          string
	format        int // the storage format that a release needs to write it
	group         pocketmq.BrokerGroup
	write, verify func(t *testing.T, dir string, group pocketmq.BrokerGroup)
}

func fixtureKinds() (kinds []fixtureKind) {
	for name, group := range map[string]pocketmq.BrokerGroup{
		"single":   {},
		"failover": {Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}},
	} {
		group.Name, group.Config.CommitLogFileSize = "broker-a", 16<<10
		// Another machine reads the fixture. Without SyncFlush, it would take the kill for a power loss.
		synced := group
		synced.Config.Flush = pocketmq.SyncFlush
		kinds = append(kinds,
			fixtureKind{name, 1, group, writeFixture, verifyFixture},
			fixtureKind{name + "-pending-closed", 2, group, writeClosedPending, verifyPending},
			fixtureKind{name + "-pending-killed", 2, synced, writeKilledPending, verifyPending})
	}
	return kinds
}

const (
	fixtureOrders   = 300 // more than one consume-queue block
	fixtureConsumed = 290
	fixtureDelay    = 17 // the level of one hour
)

func TestDataOfEveryReleaseOpens(t *testing.T) {
	t.Parallel()
	for release, format := range map[string]int{"7d00167": 1, "c6cf71d": 2} {
		for _, kind := range fixtureKinds() {
			if kind.format > format {
				continue
			}
			t.Run(release+"/"+kind.name, func(t *testing.T) {
				t.Parallel()
				archive, err := zip.OpenReader(filepath.Join("testdata", "compat", release, kind.name+".zip"))
				require.NoError(t, err)
				defer archive.Close()
				dir := t.TempDir()
				require.NoError(t, os.CopyFS(dir, archive))
				synctest.Test(t, func(t *testing.T) { kind.verify(t, dir, kind.group) })
			})
		}
	}
}

func TestFixtureWriter(t *testing.T) {
	t.Parallel()
	for _, kind := range fixtureKinds() {
		t.Run(kind.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) { kind.write(t, dir, kind.group) })
			if *fixturesOut != "" {
				var data bytes.Buffer
				archive := zip.NewWriter(&data)
				require.NoError(t, archive.AddFS(os.DirFS(dir)))
				require.NoError(t, archive.Close())
				require.NoError(t, os.WriteFile(filepath.Join(*fixturesOut, kind.name+".zip"), data.Bytes(), 0o644))
			}
			synctest.Test(t, func(t *testing.T) { kind.verify(t, dir, kind.group) })
		})
	}
}

func writeFixture(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	f := openFixture(t, dir, group)
	ctx, admin := t.Context(), f.Admin()
	for _, topic := range []string{"orders", "jobs", "deleted"} {
		require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 3, WriteQueues: 2}))
	}
	f.send(pocketmq.Message{Topic: "deleted", Body: []byte("stored")})
	f.send(pocketmq.Message{Topic: "deleted", Body: []byte("delayed"), DelayLevel: fixtureDelay})
	for i := range fixtureOrders {
		if i == fixtureOrders/2 && group.Config.Failover {
			require.NoError(t, f.Elect(ctx, "broker-a", 1)) // a second epoch
			time.Sleep(time.Minute)
		}
		f.send(fixtureOrder(i))
	}
	require.NoError(t, admin.DeleteTopic(ctx, "deleted"))
	require.NoError(t, admin.CreateGroup(ctx, pocketmq.GroupConfig{Name: "billing", BroadcastDisabled: true, RetryQueues: 2, MaxReconsume: 5}))
	require.NoError(t, admin.SetOffset(ctx, "billing", fixtureQueue("orders"), fixtureConsumed))

	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("retried")})
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("dead")})
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("delivered"), DelayLevel: 1})
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("pending"), DelayLevel: fixtureDelay})
	failed := errors.New("failed")
	f.consume("workers", "jobs", map[string]error{"retried": pocketmq.RetryAfter(failed, fixtureDelay), "dead": pocketmq.DeadLetter(failed)})

	_, err := f.names.PutKVConfig(ctx, &protocol.PutKVConfigRequest{Namespace: "app", Key: "region", Value: "north"})
	require.NoError(t, err)
	time.Sleep(time.Minute) // slaves copy the metadata
	require.NoError(t, f.Close())
}

func verifyFixture(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	time.Sleep(55 * time.Minute) // after the last write, before the delayed messages are due
	ctx := t.Context()
	for id := range group.Slaves + 1 {
		found, err := store.Inspect(ctx, filepath.Join(dir, fmt.Sprint("broker-a-", id)))
		require.NoError(t, err)
		assert.Empty(t, found.Findings)
		assert.Greater(t, len(found.Files), 2)
	}
	f := openFixture(t, dir, group)
	admin := f.Admin()
	if group.Config.Failover {
		assert.GreaterOrEqual(t, f.Master("broker-a").Status().Epoch, int64(2))
	}
	f.verifyOrders(fixtureOrders)
	for b := range f.Brokers() {
		conn := f.dial(b)
		groups, err := conn.GetAllGroupConfig(ctx, &protocol.GetAllGroupConfigRequest{})
		require.NoError(t, err)
		settings := map[string][]any{}
		for _, g := range groups.Groups {
			settings[g.Name] = []any{g.ConsumeBroadcastEnable, g.RetryQueues, g.RetryMaxTimes}
		}
		assert.Equal(t, []any{false, 2, 5}, settings["billing"])
		offset, err := conn.QueryConsumerOffset(ctx, &protocol.QueryConsumerOffsetRequest{Group: "workers", Topic: "jobs"})
		require.NoError(t, err)
		assert.EqualValues(t, 3, offset.Offset)
		topics, err := conn.GetAllTopicConfig(ctx, &protocol.GetAllTopicConfigRequest{})
		require.NoError(t, err)
		queues := map[string][]int{}
		for _, topic := range topics.Topics {
			queues[topic.Name] = []int{topic.ReadQueues, topic.WriteQueues}
		}
		assert.Equal(t, []int{3, 2}, queues["orders"])
		assert.NotContains(t, queues, "deleted")
	}
	kv, err := f.names.GetKVConfig(ctx, &protocol.GetKVConfigRequest{Namespace: "app", Key: "region"})
	require.NoError(t, err)
	assert.Equal(t, "north", kv.Value)
	assert.Len(t, f.consume("billing", "orders", nil), fixtureOrders-fixtureConsumed)
	assert.Empty(t, f.consume("workers", "jobs", nil), "nothing is repeated or early")
	assert.Equal(t, []string{"dead/1"}, f.consume("audit", "%DLQ%workers", nil))

	require.NoError(t, admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: "deleted"}))
	time.Sleep(10 * time.Minute)
	assert.ElementsMatch(t, []string{"retried/1", "pending/0"}, f.consume("workers", "jobs", nil))
	assert.Empty(t, f.consume("late", "deleted", nil))

	if group.Config.Failover {
		require.NoError(t, f.Elect(ctx, "broker-a", 2))
	}
	const total = fixtureOrders + 100
	for i := fixtureOrders; i < total; i++ {
		f.send(fixtureOrder(i))
	}
	require.NoError(t, f.Close())
	openFixture(t, dir, group).verifyOrders(total)
}

func fixtureQueue(topic string) pocketmq.MessageQueue {
	return pocketmq.MessageQueue{Topic: topic, BrokerName: "broker-a"}
}

func fixtureOrder(i int) pocketmq.Message {
	body := fmt.Sprint("order ", i)
	if i%100 == 7 {
		body = strings.Repeat(body, 1000) // stored compressed
	}
	return pocketmq.Message{
		Topic: "orders", Tag: fmt.Sprint("tag", i%3), Keys: []string{fmt.Sprint("key", i)},
		Properties: map[string]string{"n": fmt.Sprint(i)}, Flag: int32(i), Body: []byte(body),
	}
}

// fixture is a cluster that runs on a fixture's directory.
type fixture struct {
	*pocketmq.Cluster
	t        *testing.T
	producer *pocketmq.Producer
	names    protocol.NameServerConn
}

func openFixture(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	return newFixture(t, mqtest.Run(t, fixtureConfig(t, dir, group)))
}

func fixtureConfig(t *testing.T, dir string, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Dir: dir, Groups: []pocketmq.BrokerGroup{group}, OnEvent: func(e pocketmq.Event) {
		switch e.(type) {
		case pocketmq.StoreFenced, pocketmq.StoreRepaired, pocketmq.DamageFound, pocketmq.MessagesDeleted, pocketmq.Truncated, pocketmq.LogRestarted:
			t.Errorf("unexpected event %v", e)
		}
	}}
}

func newFixture(t *testing.T, c *pocketmq.Cluster) fixture {
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{SendTimeout: 30 * time.Second})
	require.NoError(t, err)
	names, err := c.Transport().DialNameServer(t.Context(), protocol.Dial{Node: "probe", Addr: c.NameServerAddrs()[0]})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, names.Close()) })
	time.Sleep(2 * time.Second) // slaves learn the confirmed position
	return fixture{c, t, p, names}
}

func (f fixture) dial(b *pocketmq.Broker) protocol.BrokerConn {
	conn, err := f.Transport().DialBroker(f.t.Context(), protocol.Dial{Node: "probe", Addr: b.Addr()})
	require.NoError(f.t, err)
	f.t.Cleanup(func() { assert.NoError(f.t, conn.Close()) })
	return conn
}

func (f fixture) send(m pocketmq.Message) {
	_, err := f.producer.SendTo(f.t.Context(), fixtureQueue(m.Topic), &m)
	require.NoError(f.t, err)
}

// consume runs a consumer for 30 s and returns its deliveries as body/ReconsumeTimes.
// The handler returns results[body].
func (f fixture) consume(group, topic string, results map[string]error) (got []string) {
	parent := ""
	if strings.HasPrefix(topic, "%LMQ%") {
		parent = "chat"
	}
	co, err := f.StartConsumer(f.t.Context(), pocketmq.ConsumerConfig{
		LightParent: parent, Group: group, Subscriptions: map[string]pocketmq.Filter{topic: {}}, From: pocketmq.FromFirstOffset, Concurrency: 1,
		Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			got = append(got, fmt.Sprintf("%s/%d", msgs[0].Body, msgs[0].ReconsumeTimes))
			return results[string(msgs[0].Body)]
		},
	})
	require.NoError(f.t, err)
	time.Sleep(30 * time.Second)
	require.NoError(f.t, co.Close())
	return got
}

// verifyOrders reads n orders by offset and tag from every broker, and by key from the master.
func (f fixture) verifyOrders(n int) {
	t, codec := f.t, message.NewCodec()
	defer codec.Close()
	for b := range f.Brokers() {
		require.NoError(t, b.Check(t.Context()))
		conn := f.dial(b)
		for i := range n {
			want := fixtureOrder(i)
			resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
				Group: "probe", Topic: "orders", Offset: int64(i), MaxMessages: 1, HasExpression: true, Expression: want.Tag,
			})
			require.NoError(t, err)
			require.EqualValues(t, n, resp.MaxOffset)
			require.Len(t, resp.Records, 1)
			got, err := codec.DecodeExt(resp.Records[0], "broker-a", "orders")
			require.NoError(t, err)
			require.Equal(t, want, got.Message)
		}
	}
	for i := range n {
		found, err := f.Admin().MessagesByKey(t.Context(), "orders", fixtureOrder(i).Keys[0], time.Time{}, time.Now(), 2)
		require.NoError(t, err)
		require.Len(t, found, 1)
		require.EqualValues(t, i, found[0].QueueOffset)
	}
}
