package pocketmq

import (
	"errors"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker"
	"github.com/pocketmq/pocketmq/internal/broker/catchup"
	"github.com/pocketmq/pocketmq/internal/disk/datadir"
	"github.com/pocketmq/pocketmq/internal/disk/vfs"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
)

// dropper returns a function that removes a group which fails to start. A new group without messages
// leaves no files, which would miss later changes of settings.
func (c *Cluster) dropper(g BrokerGroup) func() error {
	var undo []func() error
	for _, file := range []string{datadir.Controller(c.dir, g.Name), c.joiningFile(g.Name)} {
		undo = append(undo, vfs.Undo(file), vfs.Undo(file+".bak"))
	}
	isNew := true
	for id := range int64(1 + g.Slaves) {
		dir := c.memberDir(g, id)
		undo, isNew = append(undo, vfs.Undo(dir)), isNew && !datadir.HasLog(dir)
	}
	return func() error {
		members, err := c.stopGroup(g.Name)
		hasMessages := func(m *member) bool { return m.started != nil && m.started.run.Load().Stats().In.Total().Count > 0 }
		if isNew && !slices.ContainsFunc(members, hasMessages) {
			return errors.Join(err, node.Each(undo, func(f func() error) error { return f() }))
		}
		for _, m := range members {
			if datadir.HasLog(m.cfg.Dir) {
				c.addStored(datadir.Member{Group: g.Name, ID: m.id, Dir: m.cfg.Dir})
			}
		}
		return err
	}
}

func (c *Cluster) joiningFile(group string) string {
	return catchup.JoiningFile(datadir.BrokerList(c.dir), group)
}

// stopGroup closes a group's brokers and its controller, and removes its members.
func (c *Cluster) stopGroup(name string) ([]*member, error) {
	started := slices.DeleteFunc(slices.Collect(c.Brokers()), func(b *Broker) bool { return b.Name() != name })
	c.mu.Lock()
	members := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m.group != name })
	c.members = slices.DeleteFunc(c.members, func(m *member) bool { return m.group == name })
	ctl := c.controllers[name]
	delete(c.controllers, name)
	c.mu.Unlock()
	if ctl != nil {
		ctl.Stop()
	}
	return members, node.Each(started, (*Broker).Close)
}

// listGroups tells the running name servers the cluster's own broker groups: those with members or directories.
func (c *Cluster) listGroups() (err error) {
	var names []string
	c.mu.Lock()
	for _, m := range c.members {
		if m.broker != nil { // an added group must not count as stopped while it starts
			names = append(names, m.group)
		}
	}
	for _, g := range c.cfg.Groups {
		names = append(names, g.Name)
	}
	dirs := make(map[string][]string) // of the unconfigured groups
	for _, m := range c.stored {
		if !slices.Contains(names, m.Group) {
			dirs[m.Group] = append(dirs[m.Group], m.Dir)
		}
	}
	c.mu.Unlock()
	c.readUnconfigured(dirs)
	unconfigured := slices.Collect(maps.Keys(dirs))
	compacted := slices.Collect(maps.Keys(c.cfg.CompactedTopics))
	for i := range c.NameServerAddrs() {
		if s := c.NameServer(i); s.life.Check() == nil {
			err = errors.Join(err, s.run.Load().SetEmbedded(c.cfg.Name, names, unconfigured, compacted))
		}
	}
	return err
}

// readUnconfigured reads the settings of broker groups from their directories.
func (c *Cluster) readUnconfigured(dirs map[string][]string) {
	var groups []broker.Unconfigured
	for _, name := range slices.Sorted(maps.Keys(dirs)) {
		group, err := broker.ReadUnconfigured(name, dirs[name])
		if err != nil {
			c.nodeLog(c.cfg.Name).Warn("the settings of an unconfigured broker group are unreadable: check the retention of topics, and the subscriptions",
				"broker", name, "err", err, risk.Unprotected())
		}
		groups = append(groups, group)
	}
	c.unconfigured.Store(&groups)
}

// isConsumed reports whether a directory belongs to an unconfigured group without unconsumed messages.
func (c *Cluster) isConsumed(dir UnconfiguredBroker) bool {
	return slices.ContainsFunc(*c.unconfigured.Load(), func(u broker.Unconfigured) bool { return u.Name() == dir.Group && u.Consumed() })
}

// listsOnly reports whether the name servers know no broker groups besides these.
func (c *Cluster) listsOnly(groups []string) bool {
	for i := range c.NameServerAddrs() {
		if !c.NameServer(i).run.Load().List().HasOnly(groups) {
			return false
		}
	}
	return true
}

// recordGroups precedes the start of broker groups. It saves the directories that are outside the cluster's, and lists the groups.
func (c *Cluster) recordGroups() error {
	var dirs []datadir.Member
	c.mu.Lock()
	for _, m := range c.members {
		dirs = append(dirs, datadir.Member{Group: m.group, ID: m.id, Dir: m.cfg.Dir})
	}
	c.mu.Unlock()
	others, err := datadir.Elsewhere(c.dir, c.wire.ephemeral, dirs)
	if err != nil {
		return err
	}
	c.addStored(others...)
	return c.listGroups()
}

func (c *Cluster) addStored(dirs ...datadir.Member) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, dir := range dirs {
		if !slices.Contains(c.stored, dir) {
			c.stored = append(c.stored, dir)
		}
	}
}

// isRemoved reports whether a broker has stopped, and an operator has removed its group.
func (c *Cluster) isRemoved(b *Broker) (removed bool) {
	if b.life.Check() == nil {
		return false
	}
	var newest int64
	for i := range c.NameServerAddrs() {
		if s := c.NameServer(i); s != nil {
			if e := s.run.Load().List()[b.Name()]; e.Version > newest {
				newest, removed = e.Version, e.Removed
			}
		}
	}
	return removed
}

// listedInstances is instances without the removed broker groups.
func (c *Cluster) listedInstances() (listed []*broker.Broker) {
	for b := range c.Brokers() {
		if !c.isRemoved(b) {
			listed = append(listed, b.run.Load())
		}
	}
	return listed
}
