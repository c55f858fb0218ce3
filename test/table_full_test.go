package pocketmq_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// putSoon writes a value of table KV, or a tombstone, and repeats a refused send for a minute.
func putSoon(r *rig.LimitedBroker, key int, value []byte) (err error) {
	m := &pocketmq.Message{Topic: "KV", Keys: []string{fmt.Sprint(key)}, Body: value}
	if value == nil {
		m.Body, m.Tombstone = []byte("-"), true // as Table.Delete sends it
	}
	for range 60 {
		if _, err = r.Producer.Send(r.T.Context(), m); err == nil {
			break
		}
		time.Sleep(time.Second)
	}
	return err
}

func TestAFullBrokerFreesSupersededAndDeletedValues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.CompactedTopics, cfg.Subscriptions = map[string]int{"KV": 1}, map[string][]string{"G": {"T"}}
		r := rig.NewLimitedBroker(t, cfg)
		for range 90 { // a backlog keeps the oldest files
			require.NoError(t, r.Send(1000))
		}
		value := make([]byte, 20_000)
		_, _ = rand.Read(value) // it must not compress
		for i := range 200 {
			require.NoError(t, putSoon(r, i%10, value), "overwrite %d", i)
		}
		keys := 0
		for putSoon(r, keys, value) == nil {
			keys++
		}
		for key := range keys / 2 {
			require.NoError(t, putSoon(r, key, nil))
		}
		require.NoError(t, putSoon(r, 0, value))
	})
}

// longKeyed returns a value or a tombstone of table KV. Its key is so long that both have about the same size.
func longKeyed(key int, deletes bool) *pocketmq.Message {
	return &pocketmq.Message{Topic: "KV", Keys: []string{fmt.Sprintf("%020000d", key)}, ShardingKey: fmt.Sprint(key), Body: []byte("-"), Tombstone: deletes}
}

func TestATableAboveItsLimitCanBeEmptiedAndFreed(t *testing.T) {
	rig.SkipUnlessLong(t)
	rig.Bubble(t, func(t *testing.T) {
		cfg := pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: 6 << 20, CompactedTopics: map[string]int{"KV": 2}}
		var c *pocketmq.Cluster
		var p *pocketmq.Producer
		startAfter := func(downtime time.Duration) {
			if c != nil {
				require.NoError(t, c.Close())
			}
			time.Sleep(downtime)
			var err error
			c, err = rig.StartCluster(t.Context(), t, cfg)
			require.NoError(t, err)
			p = rig.Producer(t, c, pocketmq.ProducerConfig{})
		}
		write := func(key int, deletes bool) error {
			return rig.ErrorOf(p.Send(t.Context(), longKeyed(key, deletes)))
		}
		startAfter(0)
		defer func() { require.NoError(t, c.Close()) }()
		keys := 0
		for !errors.Is(write(keys, false), pocketmq.ErrDiskFull) {
			keys++
			require.Less(t, keys, 1000)
		}

		cfg.MaxBytes = rig.SmallLimit
		startAfter(0)
		require.ErrorIs(t, write(keys, true), pocketmq.ErrDiskFull, "it would release no value")
		for key := range keys {
			rig.RequireWithin(t, time.Minute, "a deletion is refused", func() error { return write(key, true) })
		}
		startAfter(2 * time.Hour)
		time.Sleep(5 * time.Minute)
		require.ErrorContains(t, write(0, false), "TombstoneRetention")
		startAfter(25 * time.Hour)
		rig.RequireWithin(t, 5*time.Minute, "expired tombstones fill the broker", func() error { return write(0, false) })
	})
}

func TestAFullBrokerHonoursAShortTombstoneRetention(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Dir: t.TempDir(), Durable: true, MaxBytes: rig.SmallLimit, CompactedTopics: map[string]int{"KV": 1},
			Groups: rig.Pair(0, pocketmq.BrokerConfig{TombstoneRetention: time.Second}),
		})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		write := func(key int, deletes bool) error {
			return rig.ErrorOf(p.Send(t.Context(), longKeyed(key, deletes)))
		}
		keys := 0
		for !errors.Is(write(keys, false), pocketmq.ErrDiskFull) {
			keys++
			require.Less(t, keys, 1000)
		}
		for key := range keys {
			rig.RequireWithin(t, time.Minute, "a deletion is refused", func() error { return write(key, true) })
		}
		for key := range keys * 3 / 4 {
			rig.RequireWithin(t, 3*time.Minute, "expired tombstones fill the broker", func() error { return write(keys+key, false) })
		}
	})
}

// The broker is not full, and only the keys show that it could make room.
func TestDeletedValuesYieldToALargeMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.CompactedTopics = map[string]int{"KV": 1}
		cfg.Groups[0].Config.RetentionBytes = rig.SmallLimit / 4 // so the files are wanted for their size
		r := rig.NewLimitedBroker(t, cfg)
		value := make([]byte, 100_000)
		_, _ = rand.Read(value) // it must not compress
		for key := range 12 {
			require.NoError(t, putSoon(r, key, value))
		}
		require.NoError(t, r.Cluster.Admin().Compact(t.Context(), "KV"))
		time.Sleep(time.Minute)
		for key := range 12 {
			require.NoError(t, putSoon(r, key, nil))
		}
		rig.RequireWithin(t, time.Minute, "the message is refused", func() error { return r.Send(700_000) })
	})
}

func TestAFullTableNamesTheGroupThatKeepsItsOldValues(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		cfg := rig.KeepingConfig(0)
		cfg.CompactedTopics, cfg.Subscriptions = map[string]int{"KV": 1}, map[string][]string{"audit": {"KV"}}
		r := rig.NewLimitedBroker(t, cfg)
		value := make([]byte, 100_000)
		_, _ = rand.Read(value) // it must not compress
		var err error
		for err == nil {
			err = putSoon(r, 0, value)
		}
		require.ErrorContains(t, err, "consumer group audit")
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "audit", "KV"))
		require.NoError(t, putSoon(r, 0, value))
	})
}
