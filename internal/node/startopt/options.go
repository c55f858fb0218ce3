package startopt

import (
	"context"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/dropin"
	"github.com/pocketmq/pocketmq/protocol"
)

// Options change how a cluster, a server or a service starts. The zero value changes nothing.
type Options struct {
	// Accounts makes the servers share one store of accounts.
	Accounts *access.Process
	// Locks holds the directories of the servers. Without it, each cluster or broker takes its own locks.
	Locks *datadir.Locks
	// TemporaryDir says that the program deletes the cluster's directory on exit. It allows Reset and
	// SetChaos, which read it from their own contexts.
	TemporaryDir bool
	// DropIn makes a server behave as in Apache RocketMQ's container.
	DropIn *dropin.Server

	// Warnings gets a copy of the cluster's warnings, which outlasts a reset.
	Warnings *apache.Recorder
	// ChaosSet becomes true when the cluster accepts a chaos setting, also "off".
	ChaosSet *atomic.Bool

	// MayHaveFault tells a service whether an injected fault may act on some request with a code.
	// Without it, any request may have a fault.
	MayHaveFault func(protocol.Code) bool
}

type key struct{}

// With returns a context that has the options of ctx, as change has modified them.
func With(ctx context.Context, change func(*Options)) context.Context {
	options := Of(ctx)
	change(&options)
	return context.WithValue(ctx, key{}, options)
}

// Of returns the options of ctx.
func Of(ctx context.Context) Options {
	options, _ := ctx.Value(key{}).(Options)
	return options
}
