package pocketmq_test

// The fixtures of format 6 hold moved transactions and delay levels, copies that light queues share,
// the deliveries of an ended run, and the replacements of a full broker.

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// The numbers of docs/internals/file-formats.md.
const (
	fixtureMessageMagic = 0xDAA320A7
	fixtureCopyMagic    = 0xDAA320F4
	fixtureCopyHeader   = 40
	fixturePrepared     = 4 // a transaction flag

	markOfTransaction = 0x00
	markOfDelayLevel  = 0xFE
	markOfReplacement = 0xFA
)

var fixtureInboxes = []string{"%LMQ%ann", "%LMQ%bob"}

// fixtureRecords returns the records in the log of a broker's directory.
func fixtureRecords(t *testing.T, brokerDir string) (records [][]byte) {
	const checksumBytes = 4
	segments, err := filepath.Glob(filepath.Join(brokerDir, "commitlog", "0*", "0*"))
	require.NoError(t, err)
	for _, name := range segments {
		data, err := os.ReadFile(name)
		require.NoError(t, err)
		for len(data) > 0 {
			length, n := binary.Uvarint(data)
			entry := data[n+checksumBytes : n+int(length)]
			_, distanceBytes := binary.Uvarint(entry)
			records = append(records, entry[distanceBytes:])
			data = data[n+int(length):]
		}
	}
	return records
}

func magicOfRecord(record []byte) uint32 { return binary.BigEndian.Uint32(record[4:]) }

// isMarked matches the state records of a kind that close an earlier record.
func isMarked(kind byte, isPrepared bool) func([]byte) bool {
	return func(record []byte) bool {
		if magicOfRecord(record) != fixtureMessageMagic {
			return false
		}
		v := message.View(record)
		mark := v.PreparedTransactionOffset()
		hasFlag := v.SysFlag()&12 == fixturePrepared
		return mark != 0 && byte(mark>>56) == kind && hasFlag == isPrepared
	}
}

// isSharedCopy matches a copy that lists further light queues after its message.
func isSharedCopy(record []byte) bool {
	if magicOfRecord(record) != fixtureCopyMagic {
		return false
	}
	copied := record[fixtureCopyHeader:]
	return len(copied) > int(binary.BigEndian.Uint32(copied))
}

// writeCarried lets the files of a transaction, a delay level and a message of two light queues expire.
func writeCarried(f fixture, phase string) {
	ctx := f.t.Context()
	for _, topic := range []string{"payments", "timers", "chat"} {
		require.NoError(f.t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: topic, ReadQueues: 1}))
	}
	require.NoError(f.t, f.Admin().CreateSubscription(ctx, "archive", "chat"))
	for _, inbox := range fixtureInboxes {
		require.NoError(f.t, f.Admin().CreateSubscription(ctx, "readers", inbox))
	}
	f.send(pocketmq.Message{Topic: "chat", LightQueues: fixtureInboxes, Body: []byte(phase)})
	f.send(pocketmq.Message{Topic: "timers", Body: []byte(phase + " level"), DelayLevel: fixtureDelay})
	p := f.payer(pocketmq.TransactionUnknown)
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	_, err := p.SendInTransaction(ctx, &pocketmq.Message{Topic: "payments", Body: []byte(phase + " open")}, undecided)
	require.NoError(f.t, err)
	require.NoError(f.t, p.Close())
	f.expireFiles()
}

func verifyCarried(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	want := loadFixtureContents(t, dir)
	for _, brokerDir := range inspectFixture(t, dir, group) {
		records := fixtureRecords(t, brokerDir)
		require.True(t, slices.ContainsFunc(records, isMarked(markOfTransaction, true)), "a moved transaction")
		require.True(t, slices.ContainsFunc(records, isMarked(markOfDelayLevel, true)), "a moved delay level")
		require.True(t, slices.ContainsFunc(records, isSharedCopy), "a shared copy")
	}
	f := openFixture(t, dir, group)
	require.Len(t, want.Scheduled, len(pendingPhases))
	assert.Equal(t, want, f.contents([]string{"chat"}, nil))

	if group.Config.Failover { // a slave has the same state
		_, err := f.WaitInSync(t.Context(), "broker-a")
		require.NoError(t, err)
		require.NoError(t, f.Elect(t.Context(), "broker-a", (f.Master("broker-a").ID()+1)%3))
	}
	f.sendNoise(30)
	f.expireFiles() // this version moves them again
	f = f.reopenAfter(0, dir, group)
	assert.Equal(t, eachPhase("/0"), f.consume("archive", "chat", nil))
	for _, inbox := range fixtureInboxes {
		assert.Equal(t, eachPhase("/0"), f.consume("readers", inbox, nil), inbox)
	}

	assert.Empty(t, f.consume("cashiers", "payments", nil), "the transactions are open")
	f.payer(pocketmq.TransactionCommit)
	time.Sleep(90 * time.Second)
	assert.ElementsMatch(t, eachPhase(" open/0"), f.consume("cashiers", "payments", nil))

	assert.Empty(t, f.consume("audit", "timers", nil), "no delay level is early")
	require.NoError(t, f.FastForward(t.Context(), time.Hour))
	assert.Equal(t, eachPhase(" level/0"), f.consume("audit", "timers", nil))
}

// writeOrphans leaves two messages invisible for an hour. Only the receiver of the second has requested that time.
func writeOrphans(t *testing.T, dir string, group pocketmq.BrokerGroup) fixture {
	f, ctx := startFixture(t, dir, group), t.Context()
	require.NoError(t, f.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "jobs", ReadQueues: 1}))
	co, err := f.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{
		Group: "workers", Subscriptions: map[string]pocketmq.Filter{"jobs": {}}, From: pocketmq.FromFirstOffset,
	})
	require.NoError(t, err)
	conn, err := f.Transport().DialBroker(ctx, protocol.Dial{Node: "probe", Addr: f.Master("broker-a").Addr()})
	require.NoError(t, err)
	defer conn.Close()
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("orphaned")})
	pop := &protocol.PopMessageRequest{Group: "workers", Topic: "jobs", MaxMessages: 1, Invisible: time.Hour, Expression: "*"}
	popped, err := protocol.Call(ctx, protocol.FromBrokerConn(conn), pop) // a consumer's hour would be a requested one
	require.NoError(t, err)
	require.Len(t, popped.Records, 1)
	f.send(pocketmq.Message{Topic: "jobs", Body: []byte("lasting")})
	got, err := co.Receive(ctx, 1, time.Hour)
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.NoError(t, co.Close())
	return f
}

func verifyOrphans(t *testing.T, dir string, group pocketmq.BrokerGroup) {
	time.Sleep(time.Minute) // beyond the end of the fixture
	for _, brokerDir := range inspectFixture(t, dir, group) {
		require.FileExists(t, filepath.Join(brokerDir, "config", "inProcess.json"))
	}
	f := openFixture(t, dir, group)
	assert.Equal(t, []string{"orphaned/1"}, f.pop())
	f = f.reopenAfter(time.Hour, dir, group)
	assert.Equal(t, []string{"lasting/1"}, f.pop())
}

// fixtureSendBacks returns a request for each kind of replacement.
func fixtureSendBacks() map[string]protocol.ConsumerSendMsgBackRequest {
	return map[string]protocol.ConsumerSendMsgBackRequest{
		"timer": {Delay: time.Hour},
		"level": {DelayLevel: fixtureDelay},
		"dead":  {DelayLevel: -1},
	}
}

// replacementConfig is one durable broker with the smallest limit, and one subscribed queue.
func replacementConfig(t *testing.T, dir string, group pocketmq.BrokerGroup) pocketmq.ClusterConfig {
	cfg := outageConfig(t, dir, group)
	cfg.Topics = map[string]int{"jobs": 1}
	cfg.Subscriptions = map[string][]string{"workers": {"jobs"}}
	return cfg
}

// fixtureReplacement is stored as JSON, so its fields never change.
type fixtureReplacement struct {
	Position int64 // of the replaced message
	Outcomes int64 // the retries and dead letters, with the replacement
	Time     int64 // of the end, in Unix milliseconds
}

func (f fixture) sendBack(conn protocol.BrokerConn, request protocol.ConsumerSendMsgBackRequest, position int64) error {
	request.Group = "workers"
	request.Position = position
	_, err := conn.ConsumerSendMsgBack(f.t.Context(), &request)
	return err
}

func (f fixture) outcomes() int64 {
	synctest.Wait()
	counts, err := f.Admin().JobCounts(f.t.Context(), "workers")
	require.NoError(f.t, err)
	return counts.Retrying + counts.Dead
}

func (f fixture) untilFull(call func() error) {
	for range 3 {
		var err error
		for err == nil {
			err = call()
			synctest.Wait() // an unmeasured burst can cause a small deficit, in which a first outcome waits
		}
		require.ErrorIs(f.t, err, pocketmq.ErrDiskFull)
		time.Sleep(time.Second)
	}
}

// writeReplacement uses up the share of outcomes, and then sends the first message back without a commit.
func writeReplacement(request protocol.ConsumerSendMsgBackRequest, end func(fixture, string)) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		ctx := t.Context()
		c, err := pocketmq.StartCluster(ctx, replacementConfig(t, dir, group))
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, c.Close()) })
		f := newFixture(t, c)
		conn := f.dial(f.Master("broker-a"))
		p, err := c.StartProducer(ctx, pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(t, err)
		// The first blocks of the offsets' files would cause a deficit if they followed the sends.
		_, err = conn.UpdateConsumerOffset(ctx, &protocol.UpdateConsumerOffsetRequest{Group: "workers", Topic: "jobs"})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		f.untilFull(func() error {
			_, err := p.Send(ctx, &pocketmq.Message{Topic: "jobs", Body: make([]byte, 8<<10)})
			return err
		})
		backlog := mqtest.Messages(t, c, "jobs")
		first, last := backlog[0].CommitLogOffset, backlog[len(backlog)-1].CommitLogOffset
		f.untilFull(func() error { return f.sendBack(conn, request, last) })
		require.NoError(t, f.sendBack(conn, request, first))

		stored := fixtureReplacement{Position: first, Outcomes: f.outcomes()}
		end(f, dir)
		stored.Time = time.Now().UnixMilli()
		saveFixtureJSON(t, filepath.Join(dir, "replacement.json"), stored)
	}
}

func verifyReplacement(request protocol.ConsumerSendMsgBackRequest) fixtureStep {
	return func(t *testing.T, dir string, group pocketmq.BrokerGroup) {
		var want fixtureReplacement
		loadFixtureJSON(t, filepath.Join(dir, "replacement.json"), &want)
		time.Sleep(time.Until(time.UnixMilli(want.Time)))
		records := fixtureRecords(t, inspectFixture(t, dir, group)[0])
		isTimer := request.Delay > 0
		require.True(t, slices.ContainsFunc(records, isMarked(markOfReplacement, isTimer)), "a replacement")

		f := newFixture(t, mqtest.Run(t, replacementConfig(t, dir, group)))
		assert.Equal(t, want.Outcomes, f.outcomes())
		require.NoError(t, f.sendBack(f.dial(f.Master("broker-a")), request, want.Position))
		assert.Equal(t, want.Outcomes, f.outcomes(), "a repeated send-back stores no copy")
	}
}
