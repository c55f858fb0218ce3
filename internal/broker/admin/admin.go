package admin

import (
	"context"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/node"
)

// Handlers holds the broker parts that the admin commands use.
type Handlers struct {
	Env     node.Env
	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Members *groups.Registry
	Stats   *stats.Stats
	Delays  func() *delay.Service // returns nil unless the broker delivers delayed messages

	// ForgetPopped ends the POP state of the matching queues and then runs move, with no pop
	// in between. Every administrative change of offsets goes through it.
	ForgetPopped func(ctx context.Context, match func(group, topic string, queue int) bool, move func()) error
	// PopProgress counts a group's invisible and finished messages from an offset on.
	PopProgress func(group, topic string, queue int, from int64) (inFlight, finished int64)
}

// Register registers the handlers with mux.
func Register(mux node.Mux, h Handlers) {
	node.Handle(mux, h.getBrokerConfig, access.Account, node.NoLease)
	h.handleTopics(mux)
	h.handleGroups(mux)
	h.handleOffsets(mux)
	h.handleQueries(mux)
	h.handleReplication(mux)
}
