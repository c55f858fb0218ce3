package broker

import (
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/transport/memnet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// startBroker starts a lone broker with the topic T and connects to it.
func startBroker(t *testing.T) (*Broker, protocol.BrokerConn) {
	t.Helper()
	dir, network := t.TempDir(), memnet.New()
	b, err := Start(t.Context(), Config{
		Store: store.Config{
			Dir: dir, Cluster: "c", Broker: "broker-a", Throwaway: true, Logger: slog.New(slog.DiscardHandler),
			DelayLevels: []time.Duration{time.Second}, FlushTimeout: time.Second,
		},
		Metadata:       metadata.Config{Dir: filepath.Join(dir, "config"), NoSync: true, Topics: map[string]int{"T": 1}, AutoCreate: true, DefaultQueues: 8, DelayLevels: 1},
		CatchUp:        catchup.Config{Dir: filepath.Join(dir, "config"), NoSync: true},
		Replication:    replication.Config{GroupSize: 1},
		MaxMessageSize: 1 << 20, MaxPullMessages: 32, Policy: apache.PolicyOf(false, nil), Transport: network, Events: memberEvents{},
		RegisterInterval: time.Minute, PersistInterval: time.Minute, ClientScan: time.Minute, ClientExpire: time.Hour, TransactionScan: time.Minute, CompactionInterval: time.Minute,
	})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, b.Close()) })
	conn, err := network.DialBroker(t.Context(), protocol.Dial{Node: "probe", Addr: b.Addr()})
	require.NoError(t, err)
	return b, conn
}

// memberEvents ignores membership events and panics on any other.
type memberEvents struct{ Events }

func (memberEvents) MemberJoined(_, _ string)  {}
func (memberEvents) MemberLeft(_, _, _ string) {}

// A wrong trait lets a slave write, or a deposed master respond for its group.
func TestCommandsKeepTheirTraits(t *testing.T) {
	b, _ := startBroker(t)
	for traits, codes := range map[node.Traits][]protocol.Code{
		node.MasterOnly: {
			protocol.CodeSendMessage, protocol.CodeConsumerSendMsgBack, protocol.CodeLockQueues, protocol.CodeUnlockQueues,
		},
		node.MasterOnly | node.Replicated | node.NeedsSettings: {
			protocol.CodeCreateTopic, protocol.CodeCreateTopicList, protocol.CodeUpdateGroup, protocol.CodeUpdateGroupList, protocol.CodeSetRequestMode,
		},
		node.MasterOnly | node.Replicated | node.NeedsSettings | node.NeedsOffsets: {protocol.CodeCloneGroupOffset},
		node.MasterOnly | node.Replicated | node.NeedsSettings | node.GivesUp:      {protocol.CodeUpdateSubscription},
		node.MasterOnly | node.Replicated | node.GivesUp: {
			protocol.CodeDeleteTopic, protocol.CodeResetOffset, protocol.CodeDeleteGroup,
		},
		node.ExportsTables | node.NeedsSettings | node.NeedsOffsets: {protocol.CodeReadSnapshot},
		node.MasterOnlyAtShutdown | node.Replicated:                 {protocol.CodeUpdateConsumerOffset},
		node.ExportsTables | node.WholeLog:                          {protocol.CodeGetAllTopicConfig},
		node.ExportsTables: {
			protocol.CodeGetAllGroupConfig, protocol.CodeGetAllConsumerOffset,
		},
		node.NoLease: {
			protocol.CodeHeartbeat, protocol.CodeUnregisterClient, protocol.CodeGetConsumerList, protocol.CodeGetConsumerConnection,
			protocol.CodeGetConsumerRunningInfo, protocol.CodeGetConsumerStatus, protocol.CodeCheckClientConfig,
			protocol.CodeNotifyMinBrokerID, protocol.CodeGetHAStatus, protocol.CodeGetEpochCache, protocol.CodeReadReplica, protocol.CodeReadBackup,
		},
		0: {protocol.CodePullMessage, protocol.CodeQueryConsumerOffset, protocol.CodeGetMaxOffset},
	} {
		for _, code := range codes {
			assert.Equal(t, traits, b.mux[code].Traits, "code %d", code)
		}
	}
}
