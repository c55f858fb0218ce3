package pocketmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
)

// Reset returns the cluster to its state after StartCluster, for the next test. It replaces all
// servers, also stopped and paused ones, with empty ones at the same addresses. It removes added
// members, runtime accounts, injected faults and all link rules of the Transport.
//
// Clients and services keep running, and reconnect as after a restart. A running consumer resumes
// at the start of its queues; docs/reference/testkits.md has the limits for official clients and light
// queues. Messages that consumers have already fetched still reach their handlers. Warnings names
// a running consumer once a newer one joins its consumer group.
//
// A cluster with ClusterConfig.Dir keeps its data and returns ErrNotSupported. After other errors
// servers may be down: call Reset again.
func (c *Cluster) Reset(ctx context.Context) error {
	return c.change(ctx, func(ctx context.Context) error {
		if !c.wire.ephemeral && !startopt.Of(ctx).TemporaryDir {
			return fmt.Errorf("reset cluster %s: it would delete the data in %s; "+
				"leave ClusterConfig.Dir unset, or run pocketmq serve without -dir and store paths: %w", c.cfg.Name, c.dir, ErrNotSupported)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if c.network != nil {
			c.network.HealAll() // first: a rule would delay the closing of connections
			c.network.rules.Unmatched(true)
		}
		c.warnOfUnknownNames()
		readers := broker.Readers(c.instances())
		if err := c.discardServers(); err != nil {
			return err
		}
		c.wire.faults.Reset()
		c.wire.accounts.Reset()
		c.warnings.Clear()
		c.wire.events.risks.Clear()
		c.wire.chaos.Reset(ctx)
		for _, cl := range c.startedClients() {
			if s, ok := cl.service.(*runningService); ok {
				s.forget()
			}
		}
		for i, addr := range c.NameServerAddrs() {
			if _, err := c.startNameServer(ctx, i, addr); err != nil {
				return err
			}
		}
		if err := c.startGroups(ctx, c.cfg.Groups, readers); err != nil {
			return err
		}
		for i := range c.cfg.NameServers {
			c.publishNameServer(c.NameServer(i))
		}
		return nil
	})
}

// discardServers stops all servers and deletes their files. Configured name servers stay listed, for their addresses.
func (c *Cluster) discardServers() error {
	c.mu.Lock()
	members := slices.Clone(c.members)
	servers := slices.Clone(c.servers)
	controllers := maps.Clone(c.controllers)
	c.mu.Unlock()
	for _, m := range members {
		m.disk.Slow(0)
	}
	for _, ctl := range controllers {
		ctl.Stop()
	}
	// Name servers go first, or they would warn of each broker.
	errs := []error{node.Each(servers, (*NameServer).Close), node.Each(slices.Collect(c.Brokers()), c.closeBroker)}
	c.mu.Lock()
	c.members = nil
	c.stored = nil
	c.servers = servers[:c.cfg.NameServers]
	clear(c.controllers)
	c.mu.Unlock()
	return errors.Join(append(errs, vfs.RemoveContent(c.dir, datadir.LockName))...)
}
