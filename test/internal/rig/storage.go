package rig

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
)

// LogFiles are the segment files of a broker's commit log, oldest first.
func LogFiles(t testing.TB, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "commitlog", "[0-9]*", "*"))
	require.NoError(t, err)
	slices.Sort(files)
	return files
}

// MemberDir returns a member's directory.
func MemberDir(cfg pocketmq.ClusterConfig, id int) string {
	return filepath.Join(cfg.Dir, "broker-a-"+strconv.Itoa(id))
}

// RemoveAtMember removes the files that match a pattern in the directory of a member of broker-a.
func RemoveAtMember(t *testing.T, c *pocketmq.Cluster, id int64, pattern string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(c.Broker("broker-a", id).Dir(), pattern))
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		require.NoError(t, os.RemoveAll(file))
	}
}

// CorruptFile corrupts a file.
func CorruptFile(t *testing.T, path string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte("{"), 0o600))
}

// DiskUsage returns the size of a directory in whole blocks, as a disk counts it.
func DiskUsage(dir string) (bytes int64) {
	const block = 4 << 10
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil { // retention has removed it
			return nil
		}
		if e.IsDir() {
			bytes += block
		} else if info, err := e.Info(); err == nil {
			bytes += (info.Size() + block - 1) / block * block
		}
		return nil
	})
	return bytes
}

func NoSpace() error {
	return protocol.Errorf(protocol.SystemError, "SERVICE_NOT_AVAILABLE: %s no space", protocol.RemarkDiskFull)
}

// FillLog writes about eight log files of 4 KiB.
func FillLog(t *testing.T, c *pocketmq.Cluster) {
	p := Producer(t, c, pocketmq.ProducerConfig{})
	for range 16 {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "filler", Body: make([]byte, 2000)})
		require.NoError(t, err)
	}
}

// JournaledTopics adds topics until a broker journals its changes of topics.
func JournaledTopics(topics map[string]int) map[string]int {
	for i := range 50 {
		topics[fmt.Sprintf("%0120d", i)] = 1
	}
	return topics
}

const (
	ShortRetention = time.Minute
	// PastRetention is long enough for retention to delete and carry what is older.
	PastRetention = ShortRetention + 45*time.Second
	SmallFile     = 4 << 10
)

// CorruptBodies flips a bit in the stored messages with these numbers.
func CorruptBodies(t *testing.T, b *pocketmq.Broker, numbers ...int) {
	for _, path := range LogFiles(t, b.Dir()) {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		for _, n := range numbers {
			if at := bytes.Index(data, []byte(NumberedBodies(n, 1)[0])); at >= 0 {
				data[at] ^= 1
				require.NoError(t, os.WriteFile(path, data, 0o640))
			}
		}
	}
}

// WithCorruptRecords starts a broker group with 100 messages tagged x, and flips a bit of
// those that corrupt lists by broker ID.
func WithCorruptRecords(t *testing.T, events *EventLog, group pocketmq.BrokerGroup, corrupt map[int64][]int) *pocketmq.Cluster {
	group.Name, group.Config.CommitLogFileSize, group.Config.CacheBytes = "broker-a", 4<<10, -1
	// mqtest would report the corruption.
	c, err := StartCluster(context.Background(), t, pocketmq.ClusterConfig{
		Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: []pocketmq.BrokerGroup{group}, OnEvent: events.Add,
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	p := Producer(t, c, pocketmq.ProducerConfig{})
	for _, body := range NumberedBodies(0, 100) {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Tag: "x", Body: []byte(body)})
		require.NoError(t, err)
		synctest.Wait() // slaves then end their files where the master does; the last file is read from memory
	}
	time.Sleep(30 * time.Second)
	for id, offsets := range corrupt {
		if id < 0 {
			id = c.Master("broker-a").ID()
		}
		CorruptBodies(t, c.Broker("broker-a", id), offsets...)
	}
	return c
}

// UnreadableAt lists the MessageUnreadable events as "offset deadLetter".
func UnreadableAt(t *testing.T, events *EventLog) (list []string) {
	for _, e := range EventsOf[pocketmq.MessageUnreadable](events) {
		assert.Equal(t, Queue("T", "broker-a", 0), e.Queue)
		assert.ErrorIs(t, e.Err, pocketmq.ErrUnreadable)
		list = append(list, fmt.Sprint(e.Offset, e.DeadLetter))
	}
	return list
}

// PullAround reads queue 0 of T with Pull. It returns the number of messages and the
// offsets that were ErrUnreadable.
func PullAround(t *testing.T, c *pocketmq.Cluster, inflateLimit int) (n int, unreadable []int64) {
	co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "reader", InflateLimit: inflateLimit})
	require.NoError(t, err)
	for offset := int64(0); ; {
		res, err := co.Pull(t.Context(), Queue("T", "broker-a", 0), offset, 32)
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
