package pocketmq_test

import (
	"encoding/json"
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
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/migrate"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// manyOffsets returns a cluster's directory in which broker-a/0 has n offsets with the longest names. About 50,000 fill a frame.
func manyOffsets(t *testing.T, n int) string {
	table, group := make(map[string]map[int]int64, n), strings.Repeat("g", 240)
	for i := range n {
		table[fmt.Sprintf("%%LMQ%%%0120d@%s", i, group)] = map[int]int64{0: 0}
	}
	data, err := json.Marshal(map[string]any{"offsetTable": table})
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, os.MkdirAll(filepath.Join(dir, "broker-a-0", "config"), 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "broker-a-0", "config", "consumerOffset.json"), statefile.Seal(data), 0o644))
	return dir
}

// useManyOffsets replicates, hands over, backs up, clones and migrates with n offsets beside those of group g. It passes each step to measure.
func useManyOffsets(t *testing.T, n int, over pocketmq.Transport, timings pocketmq.Timings, measure func(step string, do func())) {
	ctx, dir := t.Context(), manyOffsets(t, n)
	broker := pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication, CommitLogFileSize: 4 << 10, RetentionBytes: 16 << 10}
	var c *pocketmq.Cluster
	hasAll := func(c *pocketmq.Cluster, id int64) bool {
		last := &protocol.QueryConsumerOffsetRequest{Group: strings.Repeat("g", 240), Topic: fmt.Sprintf("%%LMQ%%%0120d", n-1), CommittedOnly: true}
		conn := rig.DialMember(t, c, "broker-a", id)
		defer conn.Close()
		return rig.ErrorOf(conn.QueryConsumerOffset(ctx, last)) == nil
	}
	measure("replication", func() {
		c = rig.Run(t, pocketmq.ClusterConfig{Dir: dir, Transport: over, Timings: timings, Groups: rig.Pair(1, broker), Topics: map[string]int{"T": 1, "filler": 1}})
		require.Eventually(t, func() bool { return hasAll(c, 1) }, time.Minute, 10*time.Millisecond)
	})
	rig.FillLog(t, c)
	rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
	require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
	require.Eventually(t, func() bool { return c.Broker("broker-a", 1).Status().MinPosition > 1 }, time.Minute, 100*time.Millisecond, "the slave deletes files")
	rig.CommitAtMember(t, c, 0, 1)
	rig.CommitAtMember(t, c, 0, 9)
	measure("handover", func() { require.NoError(t, c.Elect(ctx, "broker-a", 1)) })
	assert.EqualValues(t, 9, rig.CommittedOn(c, 1, "g"))

	backup := filepath.Join(t.TempDir(), "backup")
	measure("backup", func() {
		_, _, err := c.Admin().Backup(ctx, backup, pocketmq.BackupOptions{})
		require.NoError(t, err)
	})
	require.NoError(t, c.Admin().CloneOffsets(ctx, "g", "h", ""))
	assert.EqualValues(t, 9, rig.CommittedOn(c, 1, "h"))
	target := rig.Run(t, pocketmq.ClusterConfig{})
	measure("migrate", func() {
		_, err := migrate.Run(ctx, migrate.Endpoint(c), migrate.Endpoint(target), migrate.Options{Topics: []string{"T"}})
		require.NoError(t, err)
	})
	assert.EqualValues(t, 9, rig.CommittedOn(target, 0, "g"))
	rig.Stop(t, c)
	restored := rig.Run(t, pocketmq.ClusterConfig{Dir: backup})
	assert.True(t, hasAll(restored, 0))
	assert.EqualValues(t, 9, rig.CommittedOn(restored, 0, "g"))
}

func TestOffsetsNeedNotFitInOneFrame(t *testing.T) {
	rig.SkipUnlessLong(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		useManyOffsets(t, 50_000, remoting.NewTransport("127.0.0.1", pipenet.New()), pocketmq.Timings{}, func(_ string, do func()) { do() })
	})
}

// The times are only logged.
func TestGrowthOfOffsetsOverTCP(t *testing.T) {
	if !*growthLarge {
		t.Skip("needs -growth.large")
	}
	tenth, timings := make(map[string]uint64), pocketmq.DefaultTimings()
	timings.OffsetPersist = time.Hour // periodic saves would count only in the steps of the longer run
	for _, n := range []int{50_000, 500_000} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			useManyOffsets(t, n, overTCP(), timings, func(step string, do func()) {
				began := time.Now()
				bytes := bytesAllocatedBy(do)
				t.Logf("%s: %v, %d MiB allocated", step, time.Since(began).Round(time.Millisecond), bytes>>20)
				if tenth[step] == 0 {
					tenth[step] = bytes
				} else {
					assertLinear(t, step, tenth[step], bytes)
				}
			})
		})
	}
}
