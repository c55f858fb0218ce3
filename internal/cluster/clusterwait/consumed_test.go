package clusterwait

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/transport/memnet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// noEvents panics on any event.
type noEvents struct{ broker.Events }

// startMasters starts sibling brokers with the topic T, in which group g has committed offset 0.
func startMasters(t *testing.T, names ...string) (masters []*broker.Broker) {
	t.Helper()
	var started atomic.Pointer[[]*broker.Broker]
	started.Store(new([]*broker.Broker))
	network := memnet.New()
	for _, name := range names {
		dir := t.TempDir()
		cfg := broker.Config{
			Store: store.Config{
				Dir: dir, Cluster: "c", Broker: name, Throwaway: true, Logger: slog.New(slog.DiscardHandler),
				DelayLevels: []time.Duration{time.Second}, FlushTimeout: time.Second,
			},
			Metadata:       metadata.Config{Dir: filepath.Join(dir, "config"), NoSync: true, Topics: map[string]int{"T": 1}, DefaultQueues: 1, DelayLevels: 1},
			CatchUp:        catchup.Config{Dir: filepath.Join(dir, "config"), NoSync: true},
			Replication:    replication.Config{GroupSize: 1},
			MaxMessageSize: 1 << 20, Transport: network, Events: noEvents{}, Siblings: func() []*broker.Broker { return *started.Load() },
			RegisterInterval: time.Minute, PersistInterval: time.Minute, ClientScan: time.Minute, ClientExpire: time.Hour, TransactionScan: time.Minute, CompactionInterval: time.Minute,
		}
		b, err := broker.Start(t.Context(), cfg)
		require.NoError(t, err)
		t.Cleanup(func() { assert.NoError(t, b.Close()) })
		masters = append(masters, b)
	}
	started.Store(new(masters))
	for _, b := range masters {
		conn := b.Connect(protocol.Session{})
		_, err := conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("g")})
		require.NoError(t, err)
		_, err = conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T"})
		require.NoError(t, err)
	}
	return masters
}

func TestWaitConsumedChecksAMasterThatStartsDuringACheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		masters := startMasters(t, "broker-a", "broker-b")
		_, err := masters[1].Connect(protocol.Session{}).SendMessage(t.Context(), &protocol.SendMessageRequest{Topic: "T", Body: []byte("x"), BornTime: time.Now()})
		require.NoError(t, err)
		synctest.Wait()

		listed := false
		current := func() ([]*broker.Broker, error) {
			if !listed { // broker-b gets its master just after this call
				listed = true
				return masters[:1], protocol.ErrNotMaster
			}
			return masters, nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		assert.ErrorContains(t, WaitConsumed(ctx, current, nil, "g"), "queue T@broker-b:0: lag 1 of 1")
	})
}
