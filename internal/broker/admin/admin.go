package admin

import (
	"context"
	"crypto/rand"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/settings"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// Handlers holds the broker parts that the admin commands use.
type Handlers struct {
	Env       node.Env
	Addr      string // that clients dial
	Dir       string // of the store
	MaxBytes  int64  // the limit of Dir; 0 or less = none
	Access    *access.Policy
	Accounts  access.Editor
	Settings  *settings.Table
	Scanner   *scan.Scanner
	Storage   *storage.Storage
	Meta      *metadata.Metadata
	Replica   *replication.Replica
	Members   *groups.Registry
	Stats     *stats.Stats
	Progress  *progress.Tracker
	Remotes   *progress.Remotes
	Snapshots *node.Streams
	Delays    func() *delay.Service // returns nil unless the broker delivers delayed messages

	// AwaitTimers is timer.Service.AwaitRound.
	AwaitTimers func(context.Context) error
	// SkipParent is litetopics.Service.SkipParent.
	SkipParent func(ctx context.Context, group, parent string) error
	// ResetFloors is retain.Policy.ResetFloors.
	ResetFloors func(group, topic string) map[int]int64
	// ForgetPopped ends the POP state of the matching queues and then runs move, with no pop
	// in between. Every administrative change of offsets goes through it.
	ForgetPopped   func(ctx context.Context, match func(group, topic string, queue int) bool, move func()) error
	PrepareBinding func(ctx context.Context, by *node.Session, group, parent string) (done func(), _ error) // see litetopics.Service
	KeepsDurableIn func(func(store.QueueID) bool) bool                                                      // see retain.Policy
	Backlog        func() stats.Backlog
	IsDeleted      func(record []byte) bool            // see pop.Deleted
	FirstUndeleted func(topic string, queue int) int64 // likewise
	Kept           func() string                       // what KeepUnconsumed spares; "" = nothing
	Registered     func() *protocol.DataVersion        // see registrar.Registrar.Registered

	processID string // random; tells this start of the broker from every other broker
}

// Register registers the handlers with mux.
func Register(mux node.Mux, h Handlers) {
	h.processID = rand.Text()
	h.handleConfig(mux)
	h.handleTopics(mux)
	h.handleGroups(mux)
	h.handleSubscriptions(mux)
	h.handleOffsets(mux)
	h.handleProgress(mux)
	h.handleQueries(mux)
	h.handleInspection(mux)
	h.handleAccounts(mux)
	h.handleStats(mux)
	h.handleCleanup(mux)
	h.handleReplication(mux)
}
