package pocketmq_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

var formatOpeners = flag.String("format.openers", "", "a directory with testdata/opener of each release, named by its newest format")

// openWithReleases gives each release a copy of a crashed broker's directory.
func openWithReleases(t *testing.T, r *retentionRig, format int) {
	require.NoError(t, r.c.Kill("broker-a", 0))
	for newest := 1; newest <= len(fixtureReleases(t)); newest++ {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(filepath.Join(dir, "broker-a-0"), os.DirFS(r.c.Broker("broker-a", 0).Dir())))
		out, err := exec.Command(filepath.Join(*formatOpeners, strconv.Itoa(newest)), dir).CombinedOutput()
		if newest >= format {
			assert.NoError(t, err, "%s", out)
		} else {
			assert.Contains(t, string(out), fmt.Sprintf("has format %d, this build reads %d; upgrade pocketmq", format, newest))
		}
	}
}

func storageFormat(t *testing.T, b *pocketmq.Broker) int {
	data, err := os.ReadFile(filepath.Join(b.Dir(), "FORMAT"))
	require.NoError(t, err)
	var file struct{ Format int }
	require.NoError(t, json.Unmarshal(data, &file))
	return file.Format
}

func TestADirectoryGetsTheFormatOfItsSettingsAtOnce(t *testing.T) {
	t.Parallel()
	create := func(topics ...pocketmq.TopicConfig) func(*retentionRig) {
		return func(r *retentionRig) {
			for _, topic := range topics {
				require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), topic))
			}
		}
	}
	var many []pocketmq.TopicConfig
	for i := range 150 {
		many = append(many, pocketmq.TopicConfig{Name: fmt.Sprintf("topic-%d", i), ReadQueues: 1})
	}
	for name, tc := range map[string]struct {
		keep   bool
		use    func(*retentionRig)
		format int
	}{
		"a consumer":      {false, func(r *retentionRig) { r.send("T", 0, 3, 0); r.receive("T") }, 1},
		"a journal":       {false, create(many...), 2},
		"compaction":      {false, create(pocketmq.TopicConfig{Name: "KV", Compacted: true}), 2},
		"topic retention": {false, create(pocketmq.TopicConfig{Name: "audit", Retention: -1}), 3},
		"a declaration":   {false, func(r *retentionRig) { require.NoError(r.t, r.c.Admin().CreateSubscription(r.t.Context(), "g", "T")) }, 4},
		"KeepUnconsumed":  {true, create(), 4},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: tc.keep}, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
				tc.use(r)
				assert.Equal(t, tc.format, storageFormat(t, r.c.Broker("broker-a", 0)))
				if time.Sleep(15 * time.Second); name != "a journal" { // a slave rewrites its files
					assert.Equal(t, tc.format, storageFormat(t, r.c.Broker("broker-a", 1)), "slave")
				}
				if *formatOpeners != "" {
					openWithReleases(t, r, tc.format)
				}
			})
		})
	}
}
