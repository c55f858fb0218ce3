package pocketmq_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestClusterMaxBytesIsTheDefaultOfEveryBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := mqtest.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, MaxBytes: 4 << 20, Topics: map[string]int{"T": 1},
			Groups: []pocketmq.BrokerGroup{
				{Name: "default"},
				{Name: "own", Config: pocketmq.BrokerConfig{MaxBytes: 64 << 20}},
				{Name: "none", Config: pocketmq.BrokerConfig{MaxBytes: -1}},
			},
		})
		require.NoError(t, c.AddGroup(t.Context(), pocketmq.BrokerGroup{Name: "added"}))
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(t, err)

		refuses := map[string]bool{}
		for b := range c.Brokers() {
			queue := pocketmq.MessageQueue{Topic: "T", BrokerName: b.Name()}
			for range 150 {
				if _, err = p.SendTo(t.Context(), queue, &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)}); err != nil {
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
					break
				}
			}
			refuses[b.Name()] = err != nil
		}
		assert.Equal(t, map[string]bool{"default": true, "added": true, "own": false, "none": false}, refuses)
	})
}

func TestClusterMaxBytesErrorsNameTheFieldThatWasSet(t *testing.T) {
	t.Parallel()
	largeFiles := []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{CommitLogFileSize: 4 << 20}}}
	ownLimit := []pocketmq.BrokerGroup{{Name: "a", Config: pocketmq.BrokerConfig{MaxBytes: 1 << 20}}}
	for want, cfg := range map[string]pocketmq.ClusterConfig{
		"MaxBytes is 1048576 bytes, at least 4194304 are needed":         {MaxBytes: 1 << 20},
		"MaxBytes is -2, must be positive, -1 (none) or 0 (the default)": {MaxBytes: -2},

		`Groups["a"]: MaxBytes is 1048576 bytes, at least 4194304 are needed`: {MaxBytes: 32 << 20, Groups: ownLimit},
		`Groups["a"]: ClusterConfig.MaxBytes is 33554432 bytes, less than 16 times CommitLogFileSize: leave that 0`: {
			MaxBytes: 32 << 20, Groups: largeFiles,
		},
	} {
		_, err := pocketmq.StartCluster(t.Context(), cfg)
		require.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		assert.EqualError(t, err, "invalid ClusterConfig: "+want)
	}
}

func TestAFullBrokerReportsItsSpaceAndItsReason(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const limit = 4 << 20
		c := mqtest.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: limit, Topics: map[string]int{"T": 1}})
		b := c.Master("broker-a")
		empty := b.Metrics().Store
		assert.EqualValues(t, limit, empty.MaxBytes)
		assert.Greater(t, empty.RoomBytes, int64(limit/2))
		assert.LessOrEqual(t, empty.DirBytes+empty.RoomBytes, int64(limit))

		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{CompressOver: -1})
		require.NoError(t, err)
		for err == nil {
			time.Sleep(time.Second)
			_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)})
		}
		synctest.Wait() // a refusal starts a measurement, which may change the figures
		_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: make([]byte, 32<<10)})
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)

		full, reason := b.Metrics().Store, b.Status().Reason
		assert.Greater(t, full.DirBytes, int64(limit/2))
		assert.Zero(t, full.RoomBytes)
		assert.Contains(t, reason, "topic T")
		assert.ErrorContains(t, err, reason)
	})
}

func TestABrokerWithoutALimitReportsNone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := mqtest.Run(t, pocketmq.ClusterConfig{MaxBytes: -1}).Master("broker-a").Metrics().Store
		assert.Equal(t, []int64{0, -1}, []int64{s.MaxBytes, s.RoomBytes})
	})
}
