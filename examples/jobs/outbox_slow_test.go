package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

func TestOutboxSendsARowOnceToASlowDisk(t *testing.T) {
	withOutbox(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true}, func(b *box) {
		b.commit(job("first")) // creating the files would take longer than SendTimeout
		require.NoError(b, b.flush())
		require.NoError(b, b.cluster.SlowDisk("broker-a", 0, 600*time.Millisecond))
		keyed := job("keyed")
		keyed.ShardingKey = "k"
		b.commit(job("plain"), keyed)
		time.Sleep(30 * time.Second)
		require.NoError(b, b.cluster.SlowDisk("broker-a", 0, 0))
		require.NoError(b, b.flush())
		assert.ElementsMatch(b, []string{"first", "plain", "keyed"}, b.sent())
	})
}
