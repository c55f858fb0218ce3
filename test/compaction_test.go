package pocketmq_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// compactedCluster has a compacted topic T and an ordinary topic filler, of one queue each.
func compactedCluster(t *testing.T, cfg pocketmq.ClusterConfig, slaves int, broker pocketmq.BrokerConfig) *pocketmq.Cluster {
	broker.CommitLogFileSize = 4 << 10
	cfg.CompactedTopics, cfg.Topics, cfg.Groups = map[string]int{"T": 1}, map[string]int{"filler": 1}, rig.Pair(slaves, broker)
	return rig.Run(t, cfg)
}

// keyedMessage turns "key=value" into a message to T whose tag is its key. "key=" is a tombstone.
func keyedMessage(pair string) *pocketmq.Message {
	key, value, _ := strings.Cut(pair, "=")
	return &pocketmq.Message{Topic: "T", Keys: []string{key}, Tag: key, Body: []byte(value), Tombstone: value == ""}
}

func sendUpdates(t *testing.T, c *pocketmq.Cluster, pairs ...string) (last *pocketmq.SendResult) {
	t.Helper()
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	for _, pair := range pairs {
		var err error
		last, err = p.Send(t.Context(), keyedMessage(pair))
		require.NoError(t, err)
	}
	require.NoError(t, p.Close())
	return last
}

func describeUpdate(m *pocketmq.MessageExt) string {
	return fmt.Sprintf("%d:%s=%s", m.QueueOffset, m.Property(message.PropKeys), m.Body)
}

func updatesIn(in *rig.Inbox) (list []string) {
	for _, a := range in.Arrivals() {
		list = append(list, describeUpdate(a.Msg))
	}
	return list
}

// readCompacted pulls a queue of T from offset 0 to its end.
func readCompacted(t testing.TB, conn protocol.BrokerConn, queueID int) (list []*pocketmq.MessageExt) {
	t.Helper()
	var codec message.Codec
	for offset := int64(0); ; {
		resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "probe", Topic: "T", QueueID: queueID, Offset: offset, MaxMessages: 32, HasExpression: true, Expression: "*"})
		require.NoError(t, err)
		if resp.Code == protocol.PullNotFound {
			return list
		}
		require.Contains(t, []protocol.Code{protocol.Success, protocol.PullRetryImmediately}, resp.Code, "at offset %d", offset)
		require.Greater(t, resp.NextBeginOffset, offset)
		for _, rec := range resp.Records {
			m, err := codec.DecodeExt(rec, "broker-a", "T")
			require.NoError(t, err)
			list = append(list, m)
		}
		offset = resp.NextBeginOffset
	}
}

// updatesAt returns T at a member as "offset:key=value".
func updatesAt(t *testing.T, c *pocketmq.Cluster, id int64) (list []string) {
	t.Helper()
	for _, m := range readCompacted(t, rig.DialMember(t, c, "broker-a", id), 0) {
		list = append(list, describeUpdate(m))
	}
	return list
}

func TestConsumersOfACompactedTopicGetTheLatestMessages(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Compacted: true}))
		sendUpdates(t, c, "a=1", "b=1", "a=2", "c=1", "b=", "c=2")
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		sendUpdates(t, c, "c=3")

		for i, test := range []struct {
			filter pocketmq.Filter
			want   []string
		}{
			{pocketmq.Filter{}, []string{"2:a=2", "4:b=", "5:c=2", "6:c=3"}},
			{pocketmq.Tags("c"), []string{"5:c=2", "6:c=3"}},
			{pocketmq.SQL("TAGS <> 'c'"), []string{"2:a=2", "4:b="}},
		} {
			in, group := new(rig.Inbox), fmt.Sprint("g", i)
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: group, Subscriptions: map[string]pocketmq.Filter{"T": test.filter}, From: pocketmq.FromFirstOffset, Orderly: true, Handler: in.Handler("c")})
			time.Sleep(30 * time.Second)
			assert.Equal(t, test.want, updatesIn(in))
			for _, a := range in.Arrivals() {
				assert.Equal(t, a.Msg.Tag == "b", a.Msg.Tombstone)
			}
			lag, err := c.Admin().Lag(t.Context(), group)
			require.NoError(t, err)
			for _, q := range lag {
				assert.Zero(t, q.Lag)
			}
		}
	})
}

func TestACompactedTopicRefusesAMessageWithoutAKey(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := compactedCluster(t, pocketmq.ClusterConfig{}, 0, pocketmq.BrokerConfig{})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		_, err := p.Send(t.Context(), rig.Text("T", "keyless"))
		assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		assert.ErrorContains(t, err, "Message.Keys")
		_, err = p.SendBatch(t.Context(), []*pocketmq.Message{keyedMessage("a=1"), rig.Text("T", "keyless")})
		assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		assert.Empty(t, updatesAt(t, c, 0))

		assert.ErrorIs(t, c.Admin().Compact(t.Context(), "filler"), pocketmq.ErrIllegalOperation)
		assert.ErrorIs(t, c.Admin().Compact(t.Context(), "missing"), pocketmq.ErrNoRoute)
		assert.ErrorContains(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "filler", Compacted: true}), "cannot be changed")
		assert.ErrorContains(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "%DLQ%g", Compacted: true}), "cannot be compacted")
	})
}

func TestAnEmptyMessageOfABatchIsATombstone(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := compactedCluster(t, pocketmq.ClusterConfig{}, 0, pocketmq.BrokerConfig{})
		conn := rig.Dial(t, c, "broker-a")
		_, err := conn.SendMessage(t.Context(), &protocol.SendMessageRequest{Topic: "T", Batch: true, Body: message.AppendBatch(nil, 0, nil, []byte("KEYS\x01a\x02"))})
		require.NoError(t, err)
		assert.True(t, readCompacted(t, conn, 0)[0].Tombstone)
	})
}

func TestConfiguredCompactedTopicsAreChecked(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		one := map[string]int{"T": 1}
		for _, cfg := range []pocketmq.ClusterConfig{
			{Topics: one, CompactedTopics: one}, {CompactedTopics: map[string]int{"T": 0}}, {CompactedTopics: map[string]int{"%RETRY%g": 1}},
			{Groups: rig.Pair(0, pocketmq.BrokerConfig{TombstoneRetention: -1})},
		} {
			_, err := pocketmq.StartCluster(t.Context(), cfg)
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		}
		dir := t.TempDir()
		rig.Stop(t, rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Topics: one}))
		_, err := pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{Dir: dir, CompactedTopics: one})
		assert.ErrorContains(t, err, "exists and is not compacted")
	})
}

func TestTheLatestMessagesOutliveRetention(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"age": {Retention: time.Minute}, "size": {RetentionBytes: 12 << 10}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				cfg.TombstoneRetention, cfg.SyncFromLastFile = time.Minute, true
				c := compactedCluster(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, 1, cfg)
				require.NoError(t, c.Kill("broker-a", 1))
				require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
				sent := sendUpdates(t, c, "a=1", "b=1", "b=", "a=2")
				for range 3 {
					rig.FillLog(t, c)
					time.Sleep(2 * time.Minute)
					require.NoError(t, c.PowerOff("broker-a", 0))
					require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				}
				assert.Greater(t, c.Master("broker-a").Status().MinPosition, int64(30))
				assert.Equal(t, []string{"3:a=2"}, updatesAt(t, c, 0))

				byID, err := c.Admin().MessageByUniqueKey(t.Context(), "T", sent.MsgID)
				require.NoError(t, err)
				assert.Equal(t, "3:a=2", describeUpdate(byID))
				moved, err := c.Admin().MessageByID(t.Context(), byID.OffsetMsgID)
				require.NoError(t, err)
				assert.Equal(t, byID, moved)

				rig.FillLog(t, c)
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(10 * time.Second)
				assert.Equal(t, []string{"3:a=2"}, updatesAt(t, c, 1), "at a new slave")
			})
		})
	}
}

func TestPeriodicCompactionSparesRecentMessagesAndFreesTheLog(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var events rig.EventLog
		c := compactedCluster(t, pocketmq.ClusterConfig{OnEvent: events.Add, Timings: pocketmq.Timings{Compaction: time.Minute}}, 0, pocketmq.BrokerConfig{})
		for range 4 {
			sendUpdates(t, c, "a="+strings.Repeat("x", 3000))
		}
		sendUpdates(t, c, "a=1")
		time.Sleep(90 * time.Second)
		sendUpdates(t, c, "b=1", "b=2")
		assert.Len(t, updatesAt(t, c, 0), 7)
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"4:a=1", "5:b=1", "6:b=2"}, updatesAt(t, c, 0))
		assert.EqualValues(t, 5, c.Master("broker-a").Status().MinPosition)
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"4:a=1", "6:b=2"}, updatesAt(t, c, 0))
		written := c.Master("broker-a").Status().WrittenPosition
		time.Sleep(5 * time.Minute)
		assert.Equal(t, written, c.Master("broker-a").Status().WrittenPosition, "an idle topic is not copied again")
		assert.Empty(t, rig.EventsOf[pocketmq.MessagesDeleted](&events))
	})
}

func TestSurvivorsLargerThanRetentionBytesAreNotCopiedOverAndOver(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := compactedCluster(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, 0, pocketmq.BrokerConfig{RetentionBytes: 8 << 10})
		for i := range 20 {
			sendUpdates(t, c, fmt.Sprintf("%d=%s", i, strings.Repeat("x", 2000)))
		}
		time.Sleep(2 * time.Minute)
		written := c.Master("broker-a").Status().WrittenPosition
		time.Sleep(5 * time.Minute)
		assert.Equal(t, written, c.Master("broker-a").Status().WrittenPosition)
		assert.Less(t, written, int64(200))
		assert.Len(t, updatesAt(t, c, 0), 20)
	})
}

func TestAMessageIsRetriedAfterCompactionHasMovedIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := compactedCluster(t, pocketmq.ClusterConfig{}, 0, pocketmq.BrokerConfig{Retention: time.Minute})
		sendUpdates(t, c, "a=1", "b=", "c=1")
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		in, moved := new(rig.Inbox), make(chan struct{})
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			switch m := msgs[0]; {
			case m.ReconsumeTimes > 0:
				in.Put("c", msgs)
				return nil
			case m.Tag != "c": // its position is gone when it is sent back
				<-moved
			}
			return errors.New("failed")
		}})
		time.Sleep(2 * time.Minute)
		require.Greater(t, c.Master("broker-a").Status().MinPosition, int64(7))
		close(moved)
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"", "1", "1"}, in.Bodies())
	})
}

func TestPendingMessagesEnterACompactedTopicWhenDelivered(t *testing.T) {
	eachPendingKind(t, func(t *testing.T, k pendingKind) {
		c := compactedCluster(t, pocketmq.ClusterConfig{}, 0, pocketmq.BrokerConfig{Retention: time.Minute})
		if k.pinnedBy == "transaction" {
			checkedProducer(t, c, pocketmq.TransactionCommit)
			rig.PrepareRaw(t, c, "T", "late", message.PropKeys, "a")
		} else {
			k.send(t, c, keyedMessage("a=late"))
		}
		sendUpdates(t, c, "a=early")
		time.Sleep(35 * time.Minute)
		assert.Equal(t, []string{"1:a=late"}, updatesAt(t, c, 0))
		assert.Greater(t, c.Master("broker-a").Status().MinPosition, int64(3))
	})
}

func TestPopOfACompactedTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := compactedCluster(t, pocketmq.ClusterConfig{}, 0, pocketmq.BrokerConfig{})
		sendUpdates(t, c, "a=1", "a=2", "b=3", "c=4")
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		p := newRawPopper(t, c)
		assert.Equal(t, []string{"2", "3", "4"}, poppedBodies(p.next(32)))
		sendUpdates(t, c, "b=5")
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		time.Sleep(70 * time.Second)
		again := p.next(32)
		assert.ElementsMatch(t, []string{"2'", "4'", "5"}, poppedBodies(again))
		p.ackAll(again...)
	})
}

func TestACompactedTopicIsRestoredFromItsMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir()})
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, Compacted: true}))
		sendUpdates(t, c, "a=1", "a=2")
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, os.RemoveAll(filepath.Join(c.Broker("broker-a", 0).Dir(), "config")))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		synctest.Wait()
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		assert.Equal(t, []string{"1:a=2"}, updatesAt(t, c, 0))
	})
}

func TestCorruptRecordsOfCompactedAndLightQueuesComeFromAReplica(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		// mqtest would report the corruption.
		c, err := rig.StartCluster(t.Context(), t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), CompactedTopics: map[string]int{"T": 1}, Topics: map[string]int{"filler": 1},
			Groups: rig.Pair(1, pocketmq.BrokerConfig{CommitLogFileSize: 4 << 10, CacheBytes: -1}),
		})
		require.NoError(t, err)
		defer func() { assert.NoError(t, c.Close()) }()
		corruptLast := func(text string) {
			rig.FillLog(t, c)
			time.Sleep(time.Second)
			for _, path := range slices.Backward(rig.LogFiles(t, c.Master("broker-a").Dir())) {
				data, err := os.ReadFile(path)
				require.NoError(t, err)
				if at := bytes.LastIndex(data, []byte(text)); at >= 0 {
					data[at] ^= 1
					require.NoError(t, os.WriteFile(path, data, 0o600))
					return
				}
			}
			require.FailNow(t, "not in the log")
		}
		sendUpdates(t, c, "a=old")
		m := keyedMessage("a=latest")
		m.LightQueues = []string{lightA}
		sendPlain(t, c, m)
		corruptLast("latest")
		resp, err := rig.Dial(t, c, "broker-a").PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "g", Topic: lightA, HasExpression: true, Expression: "*"})
		require.NoError(t, err)
		assert.Zero(t, message.View(resp.Records[0]).QueueOffset())

		corruptLast("latest")
		require.NoError(t, c.Admin().Compact(t.Context(), "T"))
		corruptLast("latest") // the copy
		assert.Equal(t, []string{"1:a=latest"}, updatesAt(t, c, 0))
	})
}

func TestCompactOutlastsTheAdminTimeoutAndTheIdleLimit(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := compactedCluster(t, pocketmq.ClusterConfig{Transport: over}, 0, pocketmq.BrokerConfig{})
		c.Inject(pocketmq.Fault{Code: protocol.CodeCompactTopic, Delay: 5 * time.Minute})
		assert.NoError(t, c.Admin().Compact(t.Context(), "T"))
	})
}

func TestCompactionFreesAFullDisk(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		// Below 128 KiB the store would lend its file "reserve", which this simulated disk does not count.
		const capacity, minFree = 1200 << 10, 192 << 10
		free := func(dir string) (int64, error) {
			left := int64(capacity)
			files, err := filepath.Glob(filepath.Join(dir, "commitlog", "0*", "*"))
			for _, path := range files {
				if info, err := os.Stat(path); err == nil {
					left -= info.Size()
				}
			}
			return left, err
		}
		c := compactedCluster(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, 0, pocketmq.BrokerConfig{MinFreeBytes: minFree, FreeBytes: free})
		sendUpdates(t, c, "cold=1")
		for range 10 {
			sendUpdates(t, c, slices.Repeat([]string{"hot=" + strings.Repeat("x", 3000)}, 96)...)
			time.Sleep(30 * time.Second)
		}
		assert.Equal(t, "0:cold=1", updatesAt(t, c, 0)[0])
	})
}

func TestAReaderOfALostTailIsRewoundAfterCompactionDeletedTheEpochBoundary(t *testing.T) {
	t.Parallel()
	for slaves := range 2 { // only a pair has epochs
		t.Run(fmt.Sprint(slaves, " slaves"), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := tableCluster(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: rig.Pair(slaves, pocketmq.BrokerConfig{})}, 1)
				require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "G"}))
				put := func(from, to int) {
					for i := from; i < to; i++ {
						mqtest.Publish(t, c, &pocketmq.Message{Topic: "KV", Keys: []string{fmt.Sprint(i)}, Body: []byte("v")})
					}
				}
				pull := func(offset, epoch int64) *protocol.PullMessageResponse {
					resp, err := rig.Dial(t, c, "broker-a").PullMessage(t.Context(), &protocol.PullMessageRequest{
						Group: "G", Topic: "KV", Offset: offset, Epoch: epoch, MaxMessages: 32, HasExpression: true, Expression: "*",
					})
					require.NoError(t, err)
					return resp
				}
				put(0, 5)
				time.Sleep(10100 * time.Millisecond) // just after a flush
				put(5, 10)
				read := pull(0, protocol.AskEpoch)
				for id := range int64(slaves + 1) {
					require.NoError(t, c.PowerOff("broker-a", id))
				}
				for id := range int64(slaves + 1) {
					require.NoError(t, c.Restart(t.Context(), "broker-a", id))
				}
				put(10, 20)
				put(19, 20)
				require.NoError(t, c.Admin().Compact(t.Context(), "KV"))
				time.Sleep(time.Hour)

				resp := pull(read.NextBeginOffset, read.Epoch)
				assert.Equal(t, protocol.PullOffsetMoved, resp.Code)
				assert.LessOrEqual(t, resp.NextBeginOffset, int64(5))
			})
		})
	}
}
