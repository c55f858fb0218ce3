package pocketmq_test

import (
	"encoding/json"
	"errors"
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
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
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

func TestADirectoryGetsTheCurrentFormatAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{}, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = 1 })
		for b := range r.c.Brokers() {
			assert.Equal(t, 6, storageFormat(t, b))
		}
		if *formatOpeners != "" {
			openWithReleases(t, r, 6)
		}
	})
}

func TestASlaveFollowsTheMasterOfEachRelease(t *testing.T) {
	if *formatOpeners == "" {
		t.Skip("needs -format.openers")
	}
	for i := range fixtureReleases(t) {
		t.Run(fmt.Sprint("format ", i+1), func(t *testing.T) {
			ctx, q := t.Context(), rig.Queue("T", "broker-a", 0)
			master := exec.Command(filepath.Join(*formatOpeners, fmt.Sprint("master", i+1)), t.TempDir())
			input, err := master.StdinPipe()
			require.NoError(t, err)
			output, err := master.StdoutPipe()
			require.NoError(t, err)
			require.NoError(t, master.Start())
			defer func() { assert.NoError(t, errors.Join(input.Close(), master.Wait())) }()
			names := []string{""}
			require.NoError(t, rig.ErrorOf(fmt.Fscan(output, &names[0])))

			slave, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
				Name: "broker-a", ID: 1, Dir: t.TempDir(), NameServers: names, Transport: overTCP(), Timings: pocketmq.Timings{SlaveSync: 100 * time.Millisecond},
			})
			require.NoError(t, err)
			require.NoError(t, slave.Start(ctx))
			defer func() { assert.NoError(t, slave.Close()) }()
			conn, err := overTCP().DialBroker(ctx, protocol.Dial{Addr: slave.Addr()})
			require.NoError(t, err)
			defer conn.Close()
			a := rig.StartAdmin(t, pocketmq.AdminConfig{NameServers: names, Transport: overTCP()})
			p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: names, Transport: overTCP()})
			require.NoError(t, err)
			require.NoError(t, p.Start(ctx))
			defer p.Close()

			for _, queues := range []int{3, 2} {
				require.NoError(t, a.DeleteTopic(ctx, "T"))
				require.NoError(t, a.CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: queues}))
				require.NoError(t, a.CreateGroup(ctx, pocketmq.GroupConfig{Name: "g", RetryQueues: queues}))
				for range queues {
					require.NoError(t, rig.ErrorOf(p.SendTo(ctx, q, rig.Text("T", "x"))))
				}
				require.NoError(t, a.SetOffset(ctx, "g", q, int64(queues)))
				require.EventuallyWithT(t, func(t *assert.CollectT) {
					topic, err := conn.GetTopicConfig(ctx, &protocol.GetTopicConfigRequest{Topic: "T"})
					require.NoError(t, err)
					group, err := protocol.Call(ctx, conn.(protocol.Handler), &protocol.GetGroupConfigRequest{Group: "g"})
					require.NoError(t, err)
					offset, err := conn.QueryConsumerOffset(ctx, &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T"})
					require.NoError(t, err)
					end, err := conn.GetMaxOffset(ctx, &protocol.GetMaxOffsetRequest{Topic: "T"})
					require.NoError(t, err)
					assert.Equal(t, []int{queues, queues, queues, queues}, []int{topic.Config.ReadQueues, group.Config.RetryQueues, int(offset.Offset), int(end.Offset)})
				}, time.Minute, 20*time.Millisecond)
			}
		})
	}
}
