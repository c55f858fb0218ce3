package pocketmq_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// readerKinds start each kind of consumer of a config, and put what it gets into in.
var readerKinds = map[string]func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *inbox){
	"concurrent": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *inbox) {
		cfg.Handler, cfg.BatchSize = in.handler(""), 3
		consumer(t, c, cfg)
	},
	"orderly": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *inbox) {
		cfg.Handler, cfg.BatchSize, cfg.Orderly = in.handler(""), 3, true
		consumer(t, c, cfg)
	},
	"broadcasting": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *inbox) {
		cfg.Handler, cfg.Model = in.handler(""), pocketmq.Broadcasting
		consumer(t, c, cfg)
	},
	"polled": func(t *testing.T, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, in *inbox) {
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: cfg.Group, InstanceName: cfg.InstanceName, Subscriptions: cfg.Subscriptions, From: cfg.From, InflateLimit: cfg.InflateLimit})
		require.NoError(t, err)
		go func() {
			for t.Context().Err() == nil {
				msgs, err := co.Poll(t.Context())
				in.put("", msgs)
				if err != nil {
					select {
					case <-t.Context().Done():
					case <-time.After(time.Second):
					}
				}
			}
		}()
	},
}

// unreadableAt lists the MessageUnreadable events as "offset deadLetter".
func unreadableAt(t *testing.T, events *eventLog) (list []string) {
	for _, e := range eventsOf[pocketmq.MessageUnreadable](events) {
		assert.Equal(t, queue("T", "broker-a", 0), e.Queue)
		assert.ErrorIs(t, e.Err, pocketmq.ErrUnreadable)
		list = append(list, fmt.Sprint(e.Offset, e.DeadLetter))
	}
	return list
}

// withLargeBody starts a cluster whose queue holds "0", 64 KiB compressed, and "1".
func withLargeBody(t *testing.T, events *eventLog) *pocketmq.Cluster {
	c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, OnEvent: events.add})
	p := producer(t, c, pocketmq.ProducerConfig{})
	for _, body := range [][]byte{[]byte("0"), make([]byte, 64<<10), []byte("1")} {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: body})
		require.NoError(t, err)
	}
	return c
}

func TestUndecodableMessageIsADeadLetterBeforeTheCommit(t *testing.T) {
	t.Parallel()
	for kind, start := range readerKinds {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var events eventLog
				var in inbox
				c := withLargeBody(t, &events)
				committed := func() int64 {
					resp, err := dial(t, c, "broker-a").QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T"})
					require.NoError(t, err)
					return resp.Offset
				}
				back := c.Inject(pocketmq.Fault{Code: protocol.CodeConsumerSendMsgBack, Err: errFails})
				send := c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: errFails})
				start(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), From: pocketmq.FromFirstOffset, InflateLimit: 1 << 10}, &in)
				time.Sleep(20 * time.Second)
				if kind == "broadcasting" {
					assert.Equal(t, numbers(2), in.bodies())
					assert.Equal(t, []string{"1 false"}, unreadableAt(t, &events))
					return
				}
				assert.LessOrEqual(t, committed(), int64(1), "no broker has the dead letter yet")
				assert.Empty(t, unreadableAt(t, &events))

				back.Remove()
				send.Remove()
				time.Sleep(time.Minute)
				assert.Equal(t, numbers(2), in.bodies())
				assert.Equal(t, []string{"1 true"}, unreadableAt(t, &events))
				assert.Equal(t, int64(3), committed())
				dead := queueContent(t, c, queue("%DLQ%g", "broker-a", 0))
				require.Len(t, dead, 1)
				assert.Len(t, dead[0].body, 64<<10)
			})
		})
	}
}

func TestUndecodableDeadLetterIsNotStoredAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		c := withLargeBody(t, &events)
		co := consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T", "%DLQ%g"), InflateLimit: 1 << 10, Handler: new(inbox).handler("")})
		time.Sleep(time.Minute)
		assert.Len(t, queueContent(t, c, queue("%DLQ%g", "broker-a", 0)), 1)
		assert.Equal(t, int64(2), co.Status().Undecodable)
	})
}

// pullAround reads queue 0 of T with Pull. It returns the number of messages and the
// offsets that were ErrUnreadable.
func pullAround(t *testing.T, c *pocketmq.Cluster, inflateLimit int) (n int, unreadable []int64) {
	co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "reader", InflateLimit: inflateLimit})
	require.NoError(t, err)
	for offset := int64(0); ; {
		res, err := co.Pull(t.Context(), queue("T", "broker-a", 0), offset, 32)
		if err != nil {
			require.ErrorIs(t, err, pocketmq.ErrUnreadable)
			assert.ErrorContains(t, err, fmt.Sprintf("offset %d of T@broker-a:0", offset))
			unreadable = append(unreadable, offset)
			offset++
			continue
		}
		if res.Status == pocketmq.PullNoNewMessage {
			return n, unreadable
		}
		n, offset = n+len(res.Messages), res.NextOffset
	}
}

func TestPullNamesAnUndecodableMessage(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := withLargeBody(t, new(eventLog))
		n, unreadable := pullAround(t, c, 1<<10)
		assert.Equal(t, []any{2, []int64{1}}, []any{n, unreadable})
		n, unreadable = pullAround(t, c, 64<<10)
		assert.Equal(t, []any{3, []int64(nil)}, []any{n, unreadable})
	})
}

// withCorruptRecords starts a broker group with 100 messages tagged x, and flips a bit of
// those that corrupt lists by broker ID.
func withCorruptRecords(t *testing.T, events *eventLog, group pocketmq.BrokerGroup, corrupt map[int64][]int) *pocketmq.Cluster {
	group.Name, group.Config.CommitLogFileSize, group.Config.CacheBytes = "broker-a", 4<<10, -1
	// mqtest would report the corruption.
	c, err := startCluster(context.Background(), t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{group}, OnEvent: events.add})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	p := producer(t, c, pocketmq.ProducerConfig{})
	for _, body := range numbered(0, 100) {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: "x", Body: []byte(body)})
		require.NoError(t, err)
		synctest.Wait() // slaves then end their files where the master does; the last file is read from memory
	}
	time.Sleep(30 * time.Second)
	for id, offsets := range corrupt {
		if id < 0 {
			id = c.Master("broker-a").ID()
		}
		corruptBodies(t, c.Broker("broker-a", id), offsets...)
	}
	return c
}

// corruptBodies flips a bit in the stored messages with these numbers.
func corruptBodies(t *testing.T, b *pocketmq.Broker, numbers ...int) {
	for _, path := range logFiles(t, b.Dir()) {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, n := range numbers {
			if at := bytes.Index(data, []byte(numbered(n, 1)[0])); at >= 0 {
				data[at] ^= 1
				require.NoError(t, os.WriteFile(path, data, 0o640))
			}
		}
	}
}

func TestCorruptRecordIsReportedAndSkipped(t *testing.T) {
	t.Parallel()
	filters := map[string]pocketmq.Filter{"concurrent": pocketmq.Tags("x"), "orderly": pocketmq.SQL("TAGS = 'x'")}
	for kind, start := range readerKinds {
		t.Run(kind, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var events eventLog
				var in inbox
				c := withCorruptRecords(t, &events, pocketmq.BrokerGroup{}, map[int64][]int{0: {10, 11}})
				start(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": filters[kind]}, From: pocketmq.FromFirstOffset}, &in)
				time.Sleep(time.Second)
				assert.Equal(t, slices.Delete(numbered(0, 100), 10, 12), in.bodies())
				assert.Equal(t, []string{"10 false", "11 false"}, unreadableAt(t, &events))
				n, unreadable := pullAround(t, c, 0)
				assert.Equal(t, []any{98, []int64{10, 11}}, []any{n, unreadable})
			})
		})
	}
}

func TestCorruptRecordIsReadFromAnotherReplica(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		group   pocketmq.BrokerGroup
		corrupt map[int64][]int // -1 is the elected master
	}{
		"failover":      {pocketmq.BrokerGroup{Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}, map[int64][]int{-1: {10, 50}}},
		"other records": {pocketmq.BrokerGroup{Slaves: 2}, map[int64][]int{0: {10, 11}, 1: {10, 12}, 2: {11, 12}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				var events eventLog
				var in inbox
				cluster := withCorruptRecords(t, &events, c.group, c.corrupt)
				readerKinds["orderly"](t, cluster, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T")}, &in)
				time.Sleep(time.Second)
				assert.Equal(t, numbered(0, 100), in.bodies())
				assert.Empty(t, unreadableAt(t, &events))
				assert.NotEmpty(t, eventsOf[pocketmq.DamageFound](&events))
				n, unreadable := pullAround(t, cluster, 0)
				assert.Equal(t, []any{100, []int64(nil)}, []any{n, unreadable})
			})
		})
	}
}

func TestSearchReadsCorruptRecordsFromASlaveOrSkipsThem(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := withCorruptRecords(t, new(eventLog), pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10, 11}, 1: {11}}).Admin()
		for _, tags := range []string{"", "x"} {
			found, err := a.Search(t.Context(), "T", pocketmq.Query{Tags: tags, OldestFirst: true, Max: -1})
			assert.ErrorIs(t, err, pocketmq.ErrUnreadable)
			var got []string
			for _, m := range found {
				got = append(got, string(m.Body))
			}
			assert.Equal(t, slices.Delete(numbered(0, 100), 11, 12), got)
		}
		m, err := a.MessageAt(t.Context(), queue("T", "broker-a", 0), 10)
		require.NoError(t, err)
		assert.Equal(t, numbered(10, 1)[0], string(m.Body))
		_, err = a.MessageAt(t.Context(), queue("T", "broker-a", 0), 11)
		assert.ErrorIs(t, err, pocketmq.ErrUnreadable)
	})
}

func TestCorruptRecordWaitsForAReplicaThatIsDown(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		var in inbox
		c := withCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10}})
		require.NoError(t, c.Kill("broker-a", 1))
		readerKinds["concurrent"](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T")}, &in)
		time.Sleep(5 * time.Minute)
		assert.Equal(t, numbered(0, 10), in.bodies())
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(10 * time.Second)
		assert.Equal(t, numbered(0, 100), in.bodies())
		assert.Empty(t, unreadableAt(t, &events))
	})
}

func TestRecordThatIsCorruptOnEveryReplicaIsSkippedAtOnce(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var events eventLog
		var in inbox
		c := withCorruptRecords(t, &events, pocketmq.BrokerGroup{Slaves: 1}, map[int64][]int{0: {10}, 1: {10}})
		readerKinds["concurrent"](t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T")}, &in)
		time.Sleep(time.Second)
		assert.Equal(t, slices.Delete(numbered(0, 100), 10, 11), in.bodies())
		assert.Equal(t, []string{"10 false"}, unreadableAt(t, &events))
	})
}
