package pocketmq

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/cluster/controller"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/store"
)

// member is one broker across restarts.
type member struct {
	group     string
	id        int64
	groupSize int // members of its group
	cfg       BrokerConfig
	disk      store.Disk // injected disk faults
	broker    *Broker    // the latest instance
	started   *Broker    // likewise, even if it did not become routable; only changes of membership use it
	first     firstStart
}

// firstStart is what only the first instance of a member gets.
type firstStart struct {
	inherited  metadata.Inherited
	newGroups  []string // the broker groups that start with it in empty directories
	newCluster bool     // no other broker group is listed
}

// AddGroup starts another broker group. It returns when the group is routable
// at every running name server. A name already in use is ErrInvalidConfig. After an
// error no member of the group runs, and the call may be repeated. If the group already
// has messages, it counts as stopped until then.
//
// The group gets the cluster's configured topics with their attributes, and all settings of
// consumer groups. Extend other topics to it with Admin.UpdateTopic and TopicUpdate.Brokers. If
// g.Config.EnabledKeys is nil, the group gets those of all ClusterConfig.Groups.
//
// A group that a restart adds through ClusterConfig.Groups gets the same topics and settings,
// including the consume modes. Other topics stay where they are, because more queues move their
// sharding keys.
func (c *Cluster) AddGroup(ctx context.Context, g BrokerGroup) error {
	p := configErrors{what: "BrokerGroup"}
	if g.Config.EnabledKeys == nil {
		for _, other := range c.cfg.Groups {
			g.Config.EnabledKeys = append(g.Config.EnabledKeys, other.Config.EnabledKeys...)
		}
	}
	g = c.cfg.checkGroup(&p, g)
	if c.hasGroup(g.Name) {
		p.add("the cluster already has a broker group %q", g.Name)
	}
	if err := p.err(); err != nil {
		return err
	}
	return c.change(ctx, func(ctx context.Context) error {
		if c.hasGroup(g.Name) {
			return fmt.Errorf("%w: the cluster already has a broker group %q", ErrInvalidConfig, g.Name)
		}
		drop := c.dropper(g)
		if err := c.startGroups(ctx, []BrokerGroup{g}, metadata.Inherited{}); err != nil {
			return errors.Join(err, drop(), c.listGroups())
		}
		return nil
	})
}

// AddNameServer starts another name server. It returns when every running
// broker has registered there and every client of the cluster knows it. If a
// broker cannot register, nothing is added.
func (c *Cluster) AddNameServer(ctx context.Context) error {
	return c.change(ctx, func(ctx context.Context) error {
		c.mu.Lock()
		i := len(c.servers)
		c.mu.Unlock()
		s, err := c.startNameServer(ctx, i, "")
		if err != nil {
			return err
		}
		c.mu.Lock()
		members := slices.Clone(c.members)
		for _, m := range members {
			m.cfg.NameServers = append(slices.Clone(m.cfg.NameServers), s.Addr())
		}
		c.mu.Unlock()
		var errs []error
		for _, m := range members {
			if b := c.Broker(m.group, m.id); b != nil && b.life.Check() == nil {
				errs = append(errs, b.run.Load().Registrar().Add(ctx, s.Addr()))
			}
		}
		if err := errors.Join(errs...); err != nil {
			return errors.Join(err, c.dropNameServer(s, members))
		}
		c.publishNameServer(s)
		return nil
	})
}

// publishNameServer lets a name server serve routes, and the cluster's clients use it at once.
func (c *Cluster) publishNameServer(s *NameServer) {
	s.run.Load().Ready()
	for _, cl := range c.startedClients() {
		if cl.life.Check() == nil {
			c.addNameServers(cl, s.Addr())
		}
	}
	c.admin.impl.Client().AddNameServer(s.Addr())
}

// dropNameServer removes a name server at which some broker could not register.
func (c *Cluster) dropNameServer(s *NameServer, members []*member) error {
	c.mu.Lock()
	c.servers = slices.DeleteFunc(c.servers, func(o *NameServer) bool { return o == s })
	for _, m := range members {
		m.cfg.NameServers = slices.DeleteFunc(slices.Clone(m.cfg.NameServers), func(a string) bool { return a == s.Addr() })
	}
	c.mu.Unlock()
	for _, m := range members {
		if b := c.Broker(m.group, m.id); b != nil && b.life.Check() == nil {
			b.run.Load().Registrar().Remove(s.Addr())
		}
	}
	return s.Close()
}

func (c *Cluster) startNameServer(ctx context.Context, i int, addr string) (*NameServer, error) {
	name := fmt.Sprintf("ns-%d", i)
	s, err := newNameServer(NameServerConfig{
		Name: name, Addr: addr, Dir: datadir.NameServer(c.dir, name), NotifyMinBrokerID: true, UpdatableKeys: c.cfg.NameServerUpdatableKeys,
		Transport: c.transport, ACL: c.cfg.ACL, Credentials: c.cfg.Credentials, Timings: c.cfg.Timings, Logger: c.cfg.Logger,
	}, c.wire)
	if err != nil {
		return nil, err
	}
	if err := s.Start(ctx); err != nil {
		return nil, err
	}
	if err := c.inheritOrders(s, i); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if i < len(c.servers) {
		c.servers[i] = s
	} else {
		c.servers = append(c.servers, s)
	}
	return s, nil
}

// inheritOrders keeps keys on their queues at a name server that is added as number i.
func (c *Cluster) inheritOrders(s *NameServer, i int) error {
	c.mu.Lock()
	others := slices.Clone(c.servers)
	c.mu.Unlock()
	if i == 0 || i < len(others) {
		return nil
	}
	running := slices.IndexFunc(others, func(other *NameServer) bool { return other.life.Check() == nil })
	return s.run.Load().InheritOrders(others[max(running, 0)].run.Load())
}

// startGroups starts the stored broker groups, and then the new ones, which copy their settings.
func (c *Cluster) startGroups(ctx context.Context, gs []BrokerGroup, inherited metadata.Inherited) error {
	var newGroups []string
	var stored, added [][]*member
	for _, g := range gs {
		members := make([]*member, 0, 1+g.Slaves)
		for id := range int64(1 + g.Slaves) {
			members = append(members, &member{group: g.Name, id: id, groupSize: 1 + g.Slaves, cfg: c.memberConfig(g, id)})
		}
		c.mu.Lock()
		if g.Config.Failover {
			c.controllers[g.Name] = c.newController(g)
		}
		c.members = append(c.members, members...)
		c.mu.Unlock()
		hasLog := slices.ContainsFunc(members, func(m *member) bool { return datadir.HasLog(m.cfg.Dir) })
		if !hasLog {
			newGroups = append(newGroups, g.Name)
		}
		if _, err := os.Stat(c.joiningFile(g.Name)); hasLog && err != nil {
			stored = append(stored, members)
		} else {
			added = append(added, members)
		}
	}
	if err := c.recordGroups(); err != nil {
		return err
	}
	first := firstStart{inherited: inherited, newGroups: newGroups, newCluster: c.listsOnly(newGroups)}
	for _, groups := range [][][]*member{stored, added} {
		eg, ctx := errgroup.WithContext(ctx)
		for _, members := range groups {
			for _, m := range members {
				m.first = first
			}
			eg.Go(func() error { return c.startGroup(ctx, c.brokerGroup(members[0].group), members) })
		}
		if err := eg.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// startGroup starts the controller or else the master first, so that the other members find
// it at once.
func (c *Cluster) startGroup(ctx context.Context, group *controller.Group, members []*member) error {
	start := func(m *member) error { return c.startMember(ctx, m, true) }
	var err error
	if group.Controller != nil {
		err = group.Controller.FirstStart(ctx)
	} else {
		err, members = start(members[0]), members[1:]
	}
	if err != nil {
		return err
	}
	if err := node.Each(members, start); err != nil {
		return err
	}
	return group.AwaitStart(ctx)
}

// startMember starts a new instance of m. It must become routable at every running
// name server or, unless everywhere is set, at one of them.
func (c *Cluster) startMember(ctx context.Context, m *member, everywhere bool) error {
	m.disk.Release() // the previous instance may have stopped while paused
	w := c.wire
	w.firstStart, m.first = m.first, firstStart{}
	w.groupSize = m.groupSize
	w.disk = &m.disk
	w.siblings = c.listedInstances
	for id := int64(1); id < int64(m.groupSize) && !slices.Contains(w.newGroups, m.group); id++ {
		w.slaveHasLog = w.slaveHasLog || datadir.HasLog(c.member(m.group, id).cfg.Dir)
	}
	if m.cfg.Failover {
		w.controller = c.controllerOf(m.group)
	}
	w.mustRegister = !m.cfg.Failover && (everywhere || len(m.cfg.NameServers) == 1)
	b, err := newBroker(m.cfg, w)
	if err != nil {
		return err
	}
	if err := b.Start(ctx); err != nil {
		return err
	}
	m.started = b
	missing, running := c.notRoutable(b)
	if !m.cfg.Failover && len(missing) > 0 && (everywhere || len(missing) == running) {
		_ = b.Close() // the start's error matters more
		return fmt.Errorf("%s could not register with %s: %w", b.life.Name, strings.Join(missing, ", "), ErrUnreachable)
	}
	defer c.wire.watch.Changed(node.Roles)
	c.mu.Lock()
	defer c.mu.Unlock()
	m.broker = b
	return nil
}

// notRoutable names the running name servers that do not know b.
func (c *Cluster) notRoutable(b *Broker) (missing []string, running int) {
	c.mu.Lock()
	servers := slices.Clone(c.servers)
	c.mu.Unlock()
	for _, s := range servers {
		if s.life.Check() != nil {
			continue
		}
		running++
		if !slices.ContainsFunc(s.Status().Brokers, func(l BrokerLive) bool { return l.Addr == b.Addr() && l.Name == b.Name() }) {
			missing = append(missing, s.Name())
		}
	}
	return missing, running
}
