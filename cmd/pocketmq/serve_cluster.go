package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
)

// fitsCluster explains why a ClusterConfig cannot express the settings, or returns nil.
func (s *settings) fitsCluster(ctx context.Context) error {
	switch {
	case len(s.nameServers) == 0:
		return errors.New("it runs no name server: add -namesrv with the address of namesrvAddr, or a name server's file")
	case len(s.brokers) == 0:
		return errors.New("it runs no broker: add -group, or a broker's file")
	}
	for _, n := range s.nameServers {
		switch first := s.nameServers[0]; {
		case n.kvConfig != "":
			return fmt.Errorf("%s sets kvConfigPath: remove it and use -dir", n.origin)
		case !n.notify:
			return fmt.Errorf("%s sets notifyMinBrokerIdChanged=false: remove it", n.origin)
		case cmp.Or(n.scan, pocketmq.DefaultTimings().BrokerScan) != cmp.Or(first.scan, pocketmq.DefaultTimings().BrokerScan):
			return fmt.Errorf("%s and %s differ in scanNotActiveBrokerInterval", first.origin, n.origin)
		}
	}
	for _, g := range s.groups() {
		for id, b := range g {
			switch first := s.brokers[0]; {
			case b.cfg.Cluster != first.cfg.Cluster:
				return fmt.Errorf("%s and %s differ in brokerClusterName", first.origin, b.origin)
			case b.cfg.Strict != first.cfg.Strict:
				return fmt.Errorf("%s and %s differ in pocketmq.strict", first.origin, b.origin)
			case b.cfg.ID != int64(id):
				return fmt.Errorf("%s has no broker %d: add its file, or number the members from 0", b.cfg.Name, id)
			case b.cfg.NameServers != nil && !s.namesOwnServers(ctx, b.cfg.NameServers):
				return fmt.Errorf("%s: namesrvAddr=%s is not the list of this process's name servers", b.origin, strings.Join(b.cfg.NameServers, ";"))
			case len(g) == 1 && (b.haPort > 0 || b.cfg.Failover || b.cfg.Replication == pocketmq.SyncReplication):
				return fmt.Errorf("%s expects a slave (brokerRole, haListenPort or enableControllerMode): add its file", b.origin)
			}
			if name := differingKey(ctx, g[0], b); name != "" {
				return fmt.Errorf("%s and %s differ in %s, which the members of a group must share", g[0].origin, b.origin, name)
			}
		}
	}
	return nil
}

// namesOwnServers reports whether addrs names all name servers of the process, and no other.
func (s *settings) namesOwnServers(ctx context.Context, addrs []string) bool {
	named := make(map[int]bool)
	for _, text := range addrs {
		addr, err := parseAddr(ctx, text)
		i := slices.IndexFunc(s.nameServers, func(n *nameServerSpec) bool {
			return n.addr() == addr || n.host.IsUnspecified() && n.port == int(addr.Port()) && (addr.Addr().IsLoopback() || addr.Addr() == s.advertise)
		})
		if err != nil || i < 0 {
			return false
		}
		named[i] = true
	}
	return len(named) == len(s.nameServers)
}

// differingKey returns a key that a Cluster sets for a whole group and in which a and b
// differ, or "".
func differingKey(ctx context.Context, a, b *brokerSpec) string {
	own := []string{"brokerId", "brokerRole", "namesrvAddr", "bindAddress", "listenPort", "haListenPort", "storePathRootDir"}
	others := b.keys(ctx)
	for i, k := range a.keys(ctx) {
		if k.get != nil && others[i].get != nil && k.get() != others[i].get() && !slices.Contains(own, k.name) {
			return k.name
		}
	}
	return ""
}

// clusterConfig expresses settings that fit a Cluster.
func (s *settings) clusterConfig(dir string, t pocketmq.Transport) pocketmq.ClusterConfig {
	cfg := pocketmq.ClusterConfig{Name: s.brokers[0].cfg.Cluster, Dir: dir, Transport: t, Timings: pocketmq.Timings{BrokerScan: s.nameServers[0].scan}}
	cfg.ACL, cfg.Credentials, cfg.Strict = s.acl, s.process.credentials, s.brokers[0].cfg.Strict
	for _, n := range s.nameServers {
		cfg.NameServerAddrs = append(cfg.NameServerAddrs, n.addr().String())
	}
	for _, members := range s.groups() {
		g := pocketmq.BrokerGroup{Name: members[0].cfg.Name, Slaves: len(members) - 1, Config: members[0].sharedConfig()}
		for _, b := range members {
			g.Addrs, g.Dirs, g.HAAddrs = append(g.Addrs, b.addr().String()), append(g.Dirs, b.cfg.Dir), append(g.HAAddrs, "")
			if b.haPort > 0 {
				g.HAAddrs[b.cfg.ID] = b.haAddr()
			}
		}
		if s.allTemporary() {
			g.Dirs = nil
		}
		if g.Slaves == 0 { // a Cluster accepts none from other processes
			g.HAAddrs, g.Config.HATransferBytes, g.Config.SyncFromLastFile, g.Config.SlaveReadBytes = nil, 0, false, 0
		}
		cfg.Groups = append(cfg.Groups, g)
	}
	return cfg
}

// canBeEphemeral reports whether a Cluster without a Dir, which neither syncs nor watches
// the disk, honours the settings.
func (s *settings) canBeEphemeral() bool {
	return s.asCluster && s.allTemporary() && !slices.ContainsFunc(s.brokers, func(b *brokerSpec) bool {
		return b.cfg.Flush == pocketmq.SyncFlush || b.cfg.MinFreeBytes != none
	})
}
