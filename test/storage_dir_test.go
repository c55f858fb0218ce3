package pocketmq_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestRelativeDirsSurviveChdir(t *testing.T) {
	topics := map[string]int{"T": 1}
	// Each case configures the directory "data", calls chdir and then writes a file
	// that matches want.
	for name, tc := range map[string]struct {
		want string
		use  func(t *testing.T, chdir func())
	}{
		"cluster": {"broker-b-0/FORMAT", func(t *testing.T, chdir func()) {
			abs, err := filepath.Abs("data")
			require.NoError(t, err)
			cfg := pocketmq.ClusterConfig{Dir: "data", Topics: topics, Groups: rig.Pair(0, pocketmq.BrokerConfig{CommitLogFileSize: 4 << 10})}
			c := rig.Run(t, cfg)
			chdir()
			rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 200)
			require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "broker-b"}))
			rig.Stop(t, c)
			cfg.Dir = abs
			assert.Equal(t, rig.NumbersInOrder(200), rig.ContentAt(t, rig.Run(t, cfg), 0))
		}},
		"broker": {"config/topics.json", func(t *testing.T, chdir func()) {
			c := rig.Run(t, pocketmq.ClusterConfig{})
			b, err := pocketmq.NewBroker(pocketmq.BrokerConfig{Name: "b", Dir: "data", Topics: topics, NameServers: c.NameServerAddrs(), Transport: c.Transport()})
			require.NoError(t, err)
			chdir()
			require.NoError(t, b.Start(t.Context()))
			require.NoError(t, b.Close())
		}},
		"name server": {"kvConfig.json", func(t *testing.T, chdir func()) {
			tr := pocketmq.InMemory()
			s, err := pocketmq.NewNameServer(pocketmq.NameServerConfig{Dir: "data", Transport: tr})
			require.NoError(t, err)
			chdir()
			require.NoError(t, s.Start(t.Context()))
			defer s.Close()
			conn, err := tr.DialNameServer(t.Context(), protocol.Dial{Node: "probe", Addr: s.Addr()})
			require.NoError(t, err)
			defer conn.Close()
			_, err = conn.PutKVConfig(t.Context(), &protocol.PutKVConfigRequest{Namespace: "n", Key: "k", Value: "v"})
			require.NoError(t, err)
		}},
		"consumer": {"*/g/offsets.json", func(t *testing.T, chdir func()) {
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: topics})
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Model: pocketmq.Broadcasting, OffsetDir: "data", Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("c")})
			chdir()
			rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
			time.Sleep(time.Second)
			require.NoError(t, co.Close())
		}},
		"pull consumer": {"*/g/offsets.json", func(t *testing.T, chdir func()) {
			c := rig.Run(t, pocketmq.ClusterConfig{Topics: topics})
			co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", Model: pocketmq.Broadcasting, OffsetDir: "data", Subscriptions: rig.All("T")})
			require.NoError(t, err)
			chdir()
			rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 1)
			_, err = co.Poll(t.Context())
			require.NoError(t, err)
			require.NoError(t, co.Commit(t.Context()))
			require.NoError(t, co.Close())
		}},
	} {
		t.Run(name, func(t *testing.T) {
			before, after := t.TempDir(), t.TempDir()
			t.Chdir(before)
			synctest.Test(t, func(t *testing.T) {
				tc.use(t, func() { t.Chdir(after) })
				stray, err := os.ReadDir(after)
				require.NoError(t, err)
				assert.Empty(t, stray, "files in the new working directory")
				found, err := filepath.Glob(filepath.Join(before, "data", tc.want))
				require.NoError(t, err)
				assert.NotEmpty(t, found, tc.want)
			})
		})
	}
}
