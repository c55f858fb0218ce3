package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

// FitsCluster explains why a ClusterConfig cannot express the settings, or returns nil.
func (s *Settings) FitsCluster(ctx context.Context) error {
	switch {
	case len(s.NameServers) == 0:
		return errors.New("it runs no name server: add -namesrv with the address of namesrvAddr, or a name server's file")
	case len(s.Brokers) == 0:
		return errors.New("it runs no broker: add -group, or a broker's file")
	}
	for _, n := range s.NameServers {
		switch first := s.NameServers[0]; {
		case n.KVConfig != "":
			return fmt.Errorf("%s sets kvConfigPath: remove it and use -dir", n.Origin)
		case !n.Notify:
			return fmt.Errorf("%s sets notifyMinBrokerIdChanged=false: remove it", n.Origin)
		case cmp.Or(n.Scan, pocketmq.DefaultTimings().BrokerScan) != cmp.Or(first.Scan, pocketmq.DefaultTimings().BrokerScan):
			return fmt.Errorf("%s and %s differ in scanNotActiveBrokerInterval", first.Origin, n.Origin)
		}
	}
	for _, g := range s.groups() {
		for id, b := range g {
			switch first := s.Brokers[0]; {
			case b.Config.Cluster != first.Config.Cluster:
				return fmt.Errorf("%s and %s differ in brokerClusterName", first.Origin, b.Origin)
			case b.Config.Strict != first.Config.Strict:
				return fmt.Errorf("%s and %s differ in pocketmq.strict", first.Origin, b.Origin)
			case b.Config.Durable != first.Config.Durable:
				return fmt.Errorf("%s and %s differ in pocketmq.durable", first.Origin, b.Origin)
			case b.Config.ID != int64(id):
				return fmt.Errorf("%s has no broker %d: add its file, or number the members from 0", b.Config.Name, id)
			case b.Config.NameServers != nil && !s.namesOwnServers(ctx, b.Config.NameServers):
				return fmt.Errorf("%s: namesrvAddr=%s is not the list of this process's name servers", b.Origin, strings.Join(b.Config.NameServers, ";"))
			case len(g) == 1 && (b.haPort > 0 || b.Config.Failover || b.Config.Replication == pocketmq.SyncReplication):
				return fmt.Errorf("%s expects a slave (brokerRole, haListenPort or enableControllerMode): add its file", b.Origin)
			}
			if name := differingKey(ctx, g[0], b); name != "" {
				return fmt.Errorf("%s and %s differ in %s, which the members of a group must share", g[0].Origin, b.Origin, name)
			}
		}
	}
	return nil
}

// namesOwnServers reports whether addrs names all name servers of the process, and no other.
func (s *Settings) namesOwnServers(ctx context.Context, addrs []string) bool {
	named := make(map[int]bool)
	for _, text := range addrs {
		addr, err := format.ParseAddr(ctx, text)
		i := slices.IndexFunc(s.NameServers, func(n *nameServerSpec) bool {
			isThisHost := addr.Addr().IsLoopback() || addr.Addr() == s.Advertise
			return n.Addr() == addr || n.Host.IsUnspecified() && n.port == int(addr.Port()) && isThisHost
		})
		if err != nil || i < 0 {
			return false
		}
		named[i] = true
	}
	return len(named) == len(s.NameServers)
}

// differingKey returns a key that a Cluster sets for a whole group and in which a and b
// differ, or "".
func differingKey(ctx context.Context, a, b *BrokerSpec) string {
	own := []string{"brokerId", "brokerRole", "namesrvAddr", "bindAddress", "listenPort", "haListenPort", "storePathRootDir"}
	others := b.Keys(ctx)
	for i, k := range a.Keys(ctx) {
		if k.get != nil && others[i].get != nil && k.get() != others[i].get() && !slices.Contains(own, k.Name) {
			return k.Name
		}
	}
	return ""
}

// ClusterConfig expresses settings that fit a Cluster.
func (s *Settings) ClusterConfig(dir string, t pocketmq.Transport) pocketmq.ClusterConfig {
	cfg := pocketmq.ClusterConfig{Name: s.Brokers[0].Config.Cluster, Dir: dir, Transport: t, Timings: pocketmq.Timings{BrokerScan: s.NameServers[0].Scan}}
	cfg.ACL = s.ACL
	cfg.Credentials = s.Process.Credentials
	cfg.Strict = s.Brokers[0].Config.Strict
	cfg.Durable = s.Brokers[0].Config.Durable
	for _, n := range s.NameServers {
		cfg.NameServerAddrs = append(cfg.NameServerAddrs, n.Addr().String())
	}
	for _, members := range s.groups() {
		g := pocketmq.BrokerGroup{Name: members[0].Config.Name, Slaves: len(members) - 1, Config: members[0].sharedConfig()}
		for _, b := range members {
			g.Addrs, g.Dirs, g.HAAddrs = append(g.Addrs, b.Addr().String()), append(g.Dirs, b.Config.Dir), append(g.HAAddrs, "")
			if b.haPort > 0 {
				g.HAAddrs[b.Config.ID] = b.haAddr()
			}
		}
		if s.AllTemporary() {
			g.Dirs = nil
		}
		if g.Slaves == 0 { // a Cluster accepts none from other processes
			g.HAAddrs = nil
			g.Config.HATransferBytes = 0
			g.Config.SyncFromLastFile = false
			g.Config.SlaveReadBytes = 0
		}
		cfg.Groups = append(cfg.Groups, g)
	}
	return cfg
}

// CanBeEphemeral reports whether a Cluster without a Dir, which neither syncs nor watches
// the disk, honours the settings.
func (s *Settings) CanBeEphemeral() bool {
	return s.AsCluster && s.AllTemporary() && !slices.ContainsFunc(s.Brokers, func(b *BrokerSpec) bool {
		return b.Config.Flush == pocketmq.SyncFlush || b.Config.MinFreeBytes != format.None
	})
}
