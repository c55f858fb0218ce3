package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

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
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

var fixturesOut = flag.String("fixtures.out", "", "directory in which TestFixtureWriter keeps its fixtures")

// fixtureKind is a directory that each release writes, stored as <name>.zip.
type fixtureKind struct {
	name          string
	since         int // the first release that has it, counted from 1
	group         pocketmq.BrokerGroup
	write, verify fixtureStep
}

type (
	fixtureStep  func(t *testing.T, dir string, group pocketmq.BrokerGroup)
	fixtureStart func(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture // leaves the cluster running
)

func fixtureKinds() []fixtureKind {
	kinds := []fixtureKind{{"export", 3, pocketmq.BrokerGroup{Name: "broker-a"}, writeExport, verifyExport}}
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
			fixtureKind{name + "-pending-killed", 2, synced, writeKilledPending, verifyPending},
			fixtureKind{name + "-pending-backup", 3, group, writePendingBackup, verifyPending},
			fixtureKind{name + "-migration-killed", 3, synced, writeMigration(true), verifyMigration})
		if !group.Config.Failover { // three replicas of each would add size, and no other state
			kinds = append(kinds,
				fixtureKind{name + "-migration-closed", 3, group, writeMigration(false), verifyMigration},
				fixtureKind{name + "-import-closed", 3, group, writeImport(false), verifyImport},
				fixtureKind{name + "-import-killed", 3, synced, writeImport(true), verifyImport})
		}
		for ending, end := range map[string]func(fixture, string){"closed": closeFixture, "killed": killFixture, "backup": backUpFixture} {
			group := group
			if ending == "killed" {
				group = synced
			}
			if ending != "backup" {
				kinds = append(kinds, fixtureKind{name + "-lite-" + ending, 4, group, endedBy(writeLite, end), verifyLite})
			}
			if ending != "backup" && !group.Config.Failover { // a cluster has one file of accounts, and a backup none
				kinds = append(kinds, fixtureKind{name + "-accounts-" + ending, 4, group, endedBy(writeAccounts, end), verifyAccounts})
			}
			if ending != "backup" {
				kinds = append(kinds, fixtureKind{name + "-retries-" + ending, 5, group, withContents(writeTwice(writeRetries), nil, nil, end), verifyRetries})
			}
			if ending != "backup" && !group.Config.Failover {
				kinds = append(kinds,
					fixtureKind{name + "-deferred-" + ending, 5, group, endedBy(writeDeferred, end), verifyDeferred},
					fixtureKind{name + "-outage-" + ending, 5, pocketmq.BrokerGroup{Name: group.Name}, writeOutage(end), verifyOutage},
					fixtureKind{name + "-orphans-" + ending, 6, group, endedBy(writeOrphans, end), verifyOrphans})
				for outcome, request := range fixtureSendBacks() {
					kinds = append(kinds, fixtureKind{
						name + "-replacement-" + outcome + "-" + ending, 6, pocketmq.BrokerGroup{Name: group.Name},
						writeReplacement(request, end), verifyReplacement(request),
					})
				}
			}
			group.Config.Retention = movedRetention
			if !group.Config.Failover {
				kinds = append(kinds, fixtureKind{name + "-durable-" + ending, 6, group, endedBy(writeOnceDurable, end), verifyOnceDurable})
			}
			keeping := group
			keeping.Config.KeepUnconsumed = true
			kinds = append(kinds,
				fixtureKind{name + "-moved-" + ending, 3, keeping, withContents(writeMoved, movedTopics, movedGroups, end), verifyMoved},
				fixtureKind{name + "-retention-" + ending, 3, group, withContents(writeRetention, retentionTopics, nil, end), verifyRetention})
			if ending != "backup" {
				subscriptions := withContents(writeSubscriptions, subscribedTopics, []string{"billing", "mover"}, end)
				deadLetters := withContents(writeTwice(writeDeadLetters), []string{"%DLQ%workers"}, nil, end)
				carried := withContents(writeTwice(writeCarried), []string{"chat"}, nil, end)
				kinds = append(kinds,
					fixtureKind{name + "-carried-" + ending, 6, keeping, carried, verifyCarried},
					fixtureKind{name + "-deadletters-" + ending, 5, keeping, deadLetters, verifyDeadLetters},
					fixtureKind{name + "-subscriptions-" + ending, 4, keeping, subscriptions, verifySubscriptions},
					fixtureKind{name + "-restored-" + ending, 4, group, withContents(writeRestored, []string{"orders"}, nil, end), verifyRestored})
			}
		}
	}
	return kinds
}

const (
	fixtureOrders   = 300 // more than one consume-queue block
	fixtureConsumed = 290
	fixtureDelay    = 17 // the level of one hour
)

// fixtureReleases returns the short names of the releases in .ci/stages, oldest first.
func fixtureReleases(t *testing.T) (names []string) {
	script, err := os.ReadFile(filepath.Join("..", ".ci", "stages"))
	require.NoError(t, err)
	list := regexp.MustCompile(`(?m)^releases=\(([^)]+)\)`).FindSubmatch(script)
	require.NotNil(t, list, ".ci/stages lists no releases")
	for commit := range strings.FieldsSeq(string(list[1])) {
		names = append(names, commit[:7])
	}
	return names
}

// The comparison also fails for a record that no test reads.
func TestEveryReleaseIsRecorded(t *testing.T) {
	t.Parallel()
	data, interfaces := filepath.Join("testdata", "compat"), filepath.Join("..", "cmd", "pocketmq", "testdata", "releases")
	var want []string
	for i, release := range fixtureReleases(t) {
		want = append(want, filepath.Join(interfaces, release+".txt"))
		for _, kind := range fixtureKinds() {
			if kind.since <= i+1 {
				want = append(want, filepath.Join(data, release, kind.name+".zip"))
			}
		}
	}
	archives, err := filepath.Glob(filepath.Join(data, "*", "*.zip"))
	require.NoError(t, err)
	lists, err := filepath.Glob(filepath.Join(interfaces, "*.txt"))
	require.NoError(t, err)
	assert.ElementsMatch(t, want, append(archives, lists...), "run .ci/fixtures for each release in .ci/stages")
}

func TestDataOfEveryReleaseOpens(t *testing.T) {
	t.Parallel()
	for i, release := range fixtureReleases(t) {
		for _, kind := range fixtureKinds() {
			if kind.since > i+1 {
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
			if strings.Contains(kind.name, "-outage-") && *fixturesOut == "" && !testenv.Long() {
				t.Skip("an outage of a full broker is slow: set POCKETMQ_LONG=1")
			}
			t.Parallel()
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) { kind.write(t, dir, kind.group) })
			if *fixturesOut != "" {
				clearReserves(t, dir)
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

// clearReserves fills each broker's reserve with zeros. Its random bytes have no meaning, and do not compress.
func clearReserves(t *testing.T, dir string) {
	names, err := filepath.Glob(filepath.Join(dir, "*", "reserve"))
	require.NoError(t, err)
	for _, name := range names {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(name, make([]byte, info.Size()), 0o644))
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
		case pocketmq.StoreFenced, pocketmq.StoreRepaired, pocketmq.DamageFound, pocketmq.Truncated, pocketmq.UnconsumedDeleted:
			t.Errorf("unexpected event %v", e)
		case pocketmq.MessagesDeleted, pocketmq.LogRestarted: // a restored slave starts at its master's oldest file
			if group.Config.Retention == 0 {
				t.Errorf("unexpected event %v", e)
			}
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

// reopenAfter closes the cluster for a time, which is quicker than letting it run. It then waits for
// retention and due timers.
func (f fixture) reopenAfter(pause time.Duration, dir string, group pocketmq.BrokerGroup) fixture {
	require.NoError(f.t, f.Close())
	time.Sleep(pause)
	f = openFixture(f.t, dir, group)
	time.Sleep(20 * time.Second)
	return f
}

// kill stops all running brokers as a crash would.
func (f fixture) kill() {
	for b := range f.Brokers() {
		if b.Metrics().Running {
			require.NoError(f.t, f.Kill(b.Name(), b.ID()))
		}
	}
}

// endedBy returns a writer that also ends the cluster.
func endedBy(write fixtureStart, end func(f fixture, dir string)) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) { end(write(t, dir, group), dir) }
}

func closeFixture(f fixture, _ string) { require.NoError(f.t, f.Close()) }

func killFixture(f fixture, _ string) {
	f.kill()
	require.NoError(f.t, f.Close())
}

// backUpFixture replaces the cluster's directories in dir with a backup that was taken while it ran.
func backUpFixture(f fixture, dir string) {
	backup := f.t.TempDir()
	require.NoError(f.t, f.Backup(f.t.Context(), backup))
	require.NoError(f.t, f.Close())
	entries, err := os.ReadDir(dir)
	require.NoError(f.t, err)
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".json" { // those are the test's
			require.NoError(f.t, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	require.NoError(f.t, os.CopyFS(dir, os.DirFS(backup)))
}

// inspectFixture verifies the brokers' directories, and returns them. A backup has only that of broker 0.
func inspectFixture(t *testing.T, dir string, group pocketmq.BrokerGroup) (dirs []string) {
	if strings.HasSuffix(t.Name(), "-backup") {
		require.NoDirExists(t, filepath.Join(dir, "broker-a-1"))
		group.Slaves = 0
	}
	for id := range group.Slaves + 1 {
		dirs = append(dirs, filepath.Join(dir, fmt.Sprint("broker-a-", id)))
		found, err := store.Inspect(t.Context(), dirs[id])
		require.NoError(t, err)
		assert.Empty(t, found.Findings)
	}
	return dirs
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
