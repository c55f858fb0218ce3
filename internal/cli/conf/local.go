package conf

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/format"
)

const LocalRemedy = "add -local to run the files as a whole cluster on this machine"

// isHostKey reports whether a key places a server, or its controller, on a host.
func isHostKey(name string) bool {
	return slices.Contains([]string{"brokerIP1", "brokerIP2", "bindAddress", "namesrvAddr", "haMasterAddress", "controllerAddr",
		"enableControllerInNamesrv", "fetchNamesrvAddrByAddressServer"}, name)
}

func isStorePathKey(name string) bool {
	return slices.Contains([]string{"storePathRootDir", "storePathCommitLog", "kvConfigPath", "pocketmq.dir"}, name)
}

// localIgnores reports whether -local drops a key of the files.
func (f *Flags) localIgnores(name string) bool {
	return f.local && (isHostKey(name) || isStorePathKey(name) && !f.sets("pocketmq.dir"))
}

// sets reports whether a flag replaces a key of the files.
func (f *Flags) sets(name string) bool {
	advertises := f.advertise.IsValid() || f.port.File != ""
	isAddress := name == "brokerIP1" || name == "brokerIP2"
	return advertises && isAddress ||
		slices.ContainsFunc(slices.Concat(f.ofProcess, f.ofBrokers), func(a assignment) bool { return a.key == name })
}

// remedyFor names the flags that make a refused key of the files unnecessary, or returns "".
func remedyFor(name, value string) string {
	switch {
	case name == "brokerIP1":
		return "; or set -advertise HOST, or " + LocalRemedy
	case isHostKey(name) || isStorePathKey(name) || name == "brokerId" && value == "-1":
		return "; or " + LocalRemedy
	}
	return ""
}

func (f *Flags) checkLocal() error {
	switch {
	case !f.local:
	case len(f.files) == 0:
		return errors.New("-local applies to config files: add -c FILE, or remove the flag")
	case f.sets("brokerIP1") || f.sets("namesrvAddr"):
		return errors.New("-local runs a whole cluster on 127.0.0.1: remove -advertise and -n")
	}
	return nil
}

// value returns the value of a key, or "".
func (sec section) value(name string) (value string) {
	for _, a := range sec.settings {
		if strings.EqualFold(a.key, name) {
			value = a.value
		}
	}
	return value
}

// numberMember gives a broker that leaves its ID and role to the controller the next ID of its group.
func (s *Settings) numberMember(b *BrokerSpec, sec section) {
	for slices.ContainsFunc(s.Brokers, func(o *BrokerSpec) bool { return o.Config.Name == b.Config.Name && o.Config.ID == b.Config.ID }) {
		b.Config.ID++
	}
	if b.isMaster() && strings.EqualFold(sec.value("allAckInSyncStateSet"), "true") {
		b.role = roleSyncMaster
	}
}

// keepNameServerPorts notes the ports of a namesrvAddr. It skips entries without one, such as variables.
func (s *Settings) keepNameServerPorts(sec section) {
	for _, addr := range format.SplitList(sec.value("namesrvAddr")) {
		_, text, _ := net.SplitHostPort(addr) // ParsePort refuses ""
		port, err := format.ParsePort(text)
		if err == nil && !slices.ContainsFunc(s.localNameServers, func(n *nameServerSpec) bool { return n.port == int(port) }) {
			n := NewNameServerSpec(sec.origin + ": namesrvAddr")
			n.FromFile, n.port = true, int(port)
			s.localNameServers = append(s.localNameServers, n)
		}
	}
}

// completeGroups adds, for -local, the masters and slaves without which a group refuses sends.
func (f *Flags) completeGroups(s *Settings) error {
	for _, g := range s.groups() {
		first := g[0]
		if !f.local || !first.FromFile {
			continue
		}
		want := 1
		if c := first.Config; *cmp.Or(f.replication, &c.Replication) == pocketmq.SyncReplication {
			want = min(max(2, c.InSyncReplicas, c.MinInSyncReplicas), 1+maxSlaves)
		} else if *cmp.Or(f.failover, &c.Failover) {
			want = 2
		}
		for id := int64(0); id == 0 || len(g) < want; id++ {
			if slices.ContainsFunc(g, func(b *BrokerSpec) bool { return b.Config.ID == id }) {
				continue
			}
			b := *first
			b.Config.ID = id
			b.Config.Dir = ""
			b.Config.Topics = maps.Clone(first.Config.Topics)
			b.port = 0
			b.haPort = 0
			g, s.Brokers = append(g, &b), append(s.Brokers, &b)
			s.Notes = append(s.Notes, fmt.Sprintf("%s: -local adds broker %d of %s, which the group needs", first.Origin, id, b.Config.Name))
		}
	}
	return s.sortGroups()
}

// yieldPort moves a server to a free port if -local has put it on the port of another.
// Without -local it returns the conflict.
func (s *Settings) yieldPort(origin string, port *int, conflict error) error {
	if !s.Local {
		return fmt.Errorf("%s: %w", origin, conflict)
	}
	*port, s.Notes = 0, append(s.Notes, origin+" is taken by another server: -local uses a free port")
	return nil
}
