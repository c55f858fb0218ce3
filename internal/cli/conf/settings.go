package conf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/cli/format"
	"github.com/pocketmq/pocketmq/message"
)

// Settings are the servers of a process: its config files, its flags and the defaults.
type Settings struct {
	Process     ProcessSpec
	NameServers []*nameServerSpec
	Brokers     []*BrokerSpec // by group, then by ID
	Advertise   netip.Addr    // for name servers that listen on all interfaces; invalid = none
	Port        PortFlags
	TCP         pocketmq.TCPConfig
	ACL         *acl.Config // nil = no access control

	// AsCluster runs the servers as a pocketmq.Cluster. Otherwise each starts on its own,
	// and can work with the servers of other processes.
	AsCluster bool
	OnEvent   func(pocketmq.Event) // of the Cluster

	Listens listens
	shared  map[string]sharedValue // the process-wide keys of the files
	Ignored []string               // unknown keys of the files

	AdvertiseFlag bool // -advertise replaces each brokerIP1

	Local            bool              // -local
	localNameServers []*nameServerSpec // at the ports of namesrvAddr, for a process without others
	Notes            []string          // what -local has changed, and keys without effect
}

// Resolve combines the files and flags, and checks the result. It starts nothing.
func (f *Flags) Resolve(ctx context.Context) (*Settings, error) {
	s := &Settings{Listens: f.listens, Advertise: f.advertise, shared: make(map[string]sharedValue), Local: f.local, AdvertiseFlag: f.advertise.IsValid()}
	s.Port, s.Notes = f.port, f.notes
	if err := cmp.Or(f.checkPortFlags(), f.checkLocal()); err != nil {
		return nil, err
	}
	if err := s.loadFiles(ctx, f); err != nil {
		return nil, err
	}
	inFiles := len(s.NameServers) + len(s.Brokers)
	s.NameServers, s.Brokers = append(s.NameServers, f.nameServers...), append(s.Brokers, f.brokers...)
	if len(s.NameServers) == 0 {
		s.NameServers = s.localNameServers
	}
	defaultBroker := (inFiles == 0 || f.local || f.port.Listen.IsValid()) && len(s.Brokers) == 0
	if defaultBroker {
		b := NewBrokerSpec("-group broker-a@127.0.0.1:10911 (the default)")
		b.Host, b.port = format.Loopback(), defaultBrokerPort
		s.Brokers = append(s.Brokers, b)
	}
	for _, step := range []func() error{
		func() error { return f.applyVariables(s) },
		func() error { return f.override(ctx, s) },
		func() error { return f.checkOneBroker(s) },
		func() error { return f.sharePort(s) },
		s.sortGroups,
		func() error { return f.completeGroups(s) },
		s.placeNameServers,
		func() error { return s.placeBrokers(defaultBroker) },
		func() error { return f.overrideReplication(s) },
		func() error { return f.withChaosOrigin(f.checkChaos(s)) },
		s.checkDirs,
		func() error { return f.checkListens(s) },
		func() error { return f.checkTopics(s) },
		func() error { return f.loadTLS(s) },
		s.loadACL,
		func() error { return f.withChaosOrigin(s.chooseMode(ctx, f, inFiles > 0)) },
		func() error { return s.validate(ctx) },
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *Settings) loadFiles(ctx context.Context, f *Flags) error {
	const maxProblems = 20 // sections with errors
	var problems []error
	for _, sec := range f.sections {
		problems = append(problems, s.load(ctx, f, sec))
	}
	for _, path := range f.files {
		files, err := ConfigFiles(format.ExpandHome(path))
		if err != nil {
			return err
		}
		for _, file := range files {
			sections, err := readConfig(file)
			if err != nil {
				return err
			}
			for _, sec := range sections {
				if err := s.load(ctx, f, sec); err != nil {
					if problems = append(problems, err); len(problems) == maxProblems {
						return errors.Join(problems...)
					}
				}
			}
		}
	}
	return errors.Join(problems...)
}

// override applies the flags that stand for keys.
func (f *Flags) override(ctx context.Context, s *Settings) error {
	if len(s.Brokers) == 0 && len(f.ofBrokers)+len(f.topics) > 0 {
		return errors.New("the flags configure brokers, but the files describe only name servers: add -group or a broker's file")
	}
	apply := func(keys []Key, list []assignment) (err error) {
		for _, a := range list {
			k, _ := findKey(keys, a.key)
			err = cmp.Or(err, k.set(a.value))
		}
		return err
	}
	for _, b := range s.Brokers {
		b.Advertise = cmp.Or(f.advertise, b.Advertise)
		b.addTopics(f.topics)
		if err := cmp.Or(apply(b.Keys(ctx), f.ofBrokers), b.resolve(), s.checkFeatures(b)); err != nil {
			return fmt.Errorf("%s: %w", b.Origin, err)
		}
		s.Advertise = cmp.Or(s.Advertise, b.Advertise)
	}
	if err := apply(s.Process.Keys(), f.ofProcess); err != nil {
		return err
	}
	for _, b := range s.Brokers {
		if err := s.checkDurable(b); err != nil {
			return fmt.Errorf("%s: %w", b.Origin, err)
		}
	}
	return nil
}

// groups returns the brokers by group, in the order of the groups' first mention.
func (s *Settings) groups() (groups [][]*BrokerSpec) {
	for _, b := range s.Brokers {
		i := slices.IndexFunc(groups, func(g []*BrokerSpec) bool { return g[0].Config.Name == b.Config.Name })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], b)
	}
	return groups
}

func (s *Settings) sortGroups() error {
	groups := s.groups()
	for _, g := range groups {
		slices.SortStableFunc(g, func(a, b *BrokerSpec) int { return cmp.Compare(a.Config.ID, b.Config.ID) })
		for i, b := range g[1:] {
			switch prev := g[i]; {
			case b.Config.ID == prev.Config.ID:
				return fmt.Errorf("%s and %s both describe broker %d of %s: change brokerName or brokerId", prev.Origin, b.Origin, b.Config.ID, b.Config.Name)
			case b.Config.Cluster != prev.Config.Cluster:
				return fmt.Errorf("%s and %s give %s different values of brokerClusterName", prev.Origin, b.Origin, b.Config.Name)
			}
		}
	}
	s.Brokers = slices.Concat(groups...)
	return nil
}

// claim reserves the port of a server from a file. Without a listenPort it gets def, or a
// free port if that is taken.
func (s *Settings) claim(e *endpoint, def int) error {
	isDefault := e.port == format.None
	if isDefault {
		e.port = def
	}
	origin := fmt.Sprintf("%s: listenPort=%d", e.Origin, e.port)
	err := s.Listens.add(origin, e.Addr())
	if err != nil && !isDefault {
		return s.yieldPort(origin, &e.port, err)
	} else if err != nil {
		e.port = 0
	}
	return nil
}

// explicitFirst returns the endpoints of files, those with a listenPort first.
func explicitFirst(all []*endpoint) []*endpoint {
	all = slices.DeleteFunc(all, func(e *endpoint) bool { return !e.FromFile })
	slices.SortStableFunc(all, func(a, b *endpoint) int { return min(b.port, 0) - min(a.port, 0) })
	return all
}

// placeNameServers resolves their addresses. It adds the default one if a broker has no other.
func (s *Settings) placeNameServers() error {
	var all []*endpoint
	for _, n := range s.NameServers {
		n.Host = cmp.Or(n.Host, hostFor(s.Advertise))
		all = append(all, &n.endpoint)
	}
	for _, e := range explicitFirst(all) {
		if err := s.claim(e, defaultNameServerPort); err != nil {
			return err
		}
	}
	i := slices.IndexFunc(s.Brokers, func(b *BrokerSpec) bool { return b.Config.NameServers == nil })
	if len(s.NameServers) > 0 || i < 0 {
		return nil
	}
	n := NewNameServerSpec("")
	n.Host = format.Loopback()
	n.port = defaultNameServerPort
	n.FromFile = s.Brokers[i].FromFile
	if n.FromFile {
		n.Host = hostFor(s.Advertise)
	}
	n.Origin = fmt.Sprintf("-namesrv %v (the default)", n.Addr())
	s.NameServers = append(s.NameServers, n)
	if err := s.Listens.add(n.Origin, n.Addr()); err != nil {
		return fmt.Errorf("-namesrv is %v: %w", n.Addr(), err)
	}
	return nil
}

func (s *Settings) placeBrokers(defaultBroker bool) error {
	var all []*endpoint
	for _, b := range s.Brokers {
		all = append(all, &b.endpoint)
		if defaultBroker {
			if err := s.Listens.add(b.Origin, b.Addr()); err != nil {
				return fmt.Errorf("-group is broker-a@127.0.0.1:10911: %w", err)
			}
		}
		if origin := fmt.Sprintf("%s: haListenPort=%d", b.Origin, b.haPort); b.haPort > 0 {
			if err := s.Listens.add(origin, netip.AddrPortFrom(b.Host, uint16(b.haPort))); err != nil {
				if err := s.yieldPort(origin, &b.haPort, err); err != nil {
					return err
				}
			}
		}
	}
	for _, e := range explicitFirst(all) {
		if err := s.claim(e, defaultBrokerPort); err != nil {
			return err
		}
	}
	return nil
}

// overrideReplication applies -replication, -failover and -elect-unclean, and gives slaves
// their master's mode. A -group without slaves has no slave to wait for or to elect.
func (f *Flags) overrideReplication(s *Settings) error {
	replicated, elects := false, f.failover != nil && *f.failover
	for _, g := range s.groups() {
		if len(g) == 1 && !g[0].FromFile {
			continue
		}
		replicated = true
		for _, b := range g {
			c, master := &b.Config, &g[0].Config
			c.Replication = *cmp.Or(f.replication, &master.Replication)
			c.Failover, c.ElectUncleanMaster = *cmp.Or(f.failover, &c.Failover), *cmp.Or(f.unclean, &c.ElectUncleanMaster)
			elects = elects || c.Failover
			switch {
			case !b.isMaster() && !g[0].isMaster(): // the master's process decides
				c.Replication = pocketmq.AsyncReplication
				c.InSyncReplicas = 0
				c.MinInSyncReplicas = 0
			case !b.isMaster():
				c.InSyncReplicas, c.MinInSyncReplicas = master.InSyncReplicas, master.MinInSyncReplicas
			case c.Replication == pocketmq.AsyncReplication && max(c.InSyncReplicas, c.MinInSyncReplicas) > 1:
				return fmt.Errorf("%s: inSyncReplicas and minInSyncReplicas above 1 need brokerRole=SYNC_MASTER", b.Origin)
			case c.Replication == pocketmq.AsyncReplication:
				c.InSyncReplicas, c.MinInSyncReplicas = 0, 0
			}
		}
	}
	switch {
	case f.unclean != nil && *f.unclean && !elects:
		return errors.New("-elect-unclean requires -failover")
	case replicated:
	case elects:
		return errors.New("-failover requires a group with slaves, such as -group NAME:2")
	case f.replication != nil && *f.replication == pocketmq.SyncReplication:
		return errors.New("-replication sync requires a group with slaves, such as -group NAME:1")
	}
	return nil
}

// AllTemporary reports whether no broker keeps its data.
func (s *Settings) AllTemporary() bool {
	return s.Process.Dir == "" && !slices.ContainsFunc(s.Brokers, func(b *BrokerSpec) bool { return b.Config.Dir != "" })
}

// checkChaos keeps injected duplicates out of data that outlives the process.
func (f *Flags) checkChaos(s *Settings) error {
	switch i := slices.IndexFunc(s.Brokers, func(b *BrokerSpec) bool { return b.Config.Dir != "" }); {
	case !f.Chaos.On():
	case s.Process.Dir != "":
		return fmt.Errorf("-chaos would store duplicates in %s: remove -dir or pocketmq.dir to use a temporary directory", s.Process.Dir)
	case i >= 0:
		return fmt.Errorf("%s: -chaos would store duplicates in storePathRootDir=%s: remove the key, or add -local",
			s.Brokers[i].Origin, s.Brokers[i].Config.Dir)
	case f.PrintConfig:
		s.Notes = append(s.Notes, fmt.Sprintf("config files have no key for chaos: add -chaos %v when you serve this one", f.Chaos))
	}
	return nil
}

func (s *Settings) checkDirs() error {
	isFile := func(path string) bool {
		info, err := os.Stat(path)
		return err == nil && !info.IsDir()
	}
	if isFile(s.Process.Dir) {
		return fmt.Errorf("-dir %s: want a directory, found a file", s.Process.Dir)
	}
	for i, b := range s.Brokers {
		dir := b.Config.Dir
		if dir == "" {
			if s.AllTemporary() && b.Config.MinFreeBytes == 0 {
				b.Config.MinFreeBytes = format.None // as in an ephemeral Cluster
			}
			continue
		}
		if isFile(dir) {
			return fmt.Errorf("%s: storePathRootDir=%s: want a directory, found a file", b.Origin, dir)
		}
		if j := slices.IndexFunc(s.Brokers[:i], func(o *BrokerSpec) bool { return o.Config.Dir == dir }); j >= 0 {
			return fmt.Errorf("%s and %s both have storePathRootDir=%s: each broker needs its own; -local without -dir ignores the key",
				s.Brokers[j].Origin, b.Origin, dir)
		}
		if b.Config.Failover && s.Process.Dir == "" {
			return fmt.Errorf("%s: enableControllerMode needs a directory for the controller's state: add -dir", b.Origin)
		}
	}
	return nil
}

// checkListens refuses to send clients to a host where a server of the flags does not listen.
func (f *Flags) checkListens(s *Settings) error {
	if f.port != (PortFlags{}) {
		return f.checkForwarding(s)
	}
	var all []*endpoint
	for _, n := range s.NameServers {
		all = append(all, &n.endpoint)
	}
	for _, b := range s.Brokers {
		all = append(all, &b.endpoint)
	}
	for _, e := range all {
		switch {
		case e.FromFile:
		case e.Host.IsUnspecified() && !f.advertise.IsValid() && (!s.Advertise.IsValid() || !strings.HasPrefix(e.Origin, "-namesrv")):
			return fmt.Errorf("%s listens on all interfaces: set the host for clients with -advertise HOST", e.Origin)
		case f.advertise.IsValid() && !e.Host.IsUnspecified() && e.Host != f.advertise:
			return fmt.Errorf("%s listens only on %v, so clients cannot reach it at -advertise %v: "+
				"listen on all interfaces, as in -namesrv :9876 or -group NAME@:10911", e.Origin, e.Host, f.advertise)
		}
	}
	return nil
}

func (f *Flags) checkTopics(s *Settings) error {
	for _, topic := range slices.Sorted(maps.Keys(f.topics)) {
		for _, b := range s.Brokers {
			if topic != message.TraceTopic && message.IsSystemTopic(topic, b.Config.Cluster, b.Config.Name) {
				return fmt.Errorf("-topic %s:%d: the name is reserved: choose another", topic, f.topics[topic])
			}
		}
	}
	return nil
}

// chooseMode sets asCluster. Failover, chaos, a shared port and the console need a Cluster.
// Otherwise files and -n mean that other processes may take part.
func (s *Settings) chooseMode(ctx context.Context, f *Flags, hasFiles bool) error {
	needsCluster := ""
	if f.port.Listen.IsValid() {
		needsCluster = "-listen"
	} else if f.Chaos.On() && !f.isScript {
		needsCluster = "-chaos"
	} else if f.HTTP.Addr.IsValid() {
		needsCluster = "-http"
	}
	for _, b := range s.Brokers {
		if b.Config.Failover {
			needsCluster = cmp.Or(needsCluster, "failover")
		}
		hasFiles = hasFiles || b.Config.NameServers != nil
	}
	if s.AsCluster = needsCluster != "" || !hasFiles; !s.AsCluster {
		return nil
	}
	if err := s.FitsCluster(ctx); err != nil {
		return fmt.Errorf("%s needs a whole cluster in this process, but %w", needsCluster, err)
	}
	return nil
}

// validate lets the library check the settings, and words its errors with the keys.
func (s *Settings) validate(ctx context.Context) error {
	const anyNameServer = "127.0.0.1:9876" // never dialled
	transport := pocketmq.TCPWith(s.TCP)
	if !s.AsCluster {
		if s.ACL != nil && s.Process.Credentials.IsZero() && !slices.ContainsFunc(s.ACL.Accounts, func(a acl.Account) bool { return a.Admin }) {
			return fmt.Errorf("the servers sign their requests with the first admin account, but %s has none: "+
				"add one, or set innerClientAuthenticationCredentials", s.Process.aclFile)
		}
		for _, b := range s.Brokers {
			if _, err := pocketmq.NewBroker(b.OwnConfig(".", []string{anyNameServer}, transport)); err != nil {
				return b.inKeys(ctx, err)
			}
		}
		return nil
	}
	checkOnly, cancel := context.WithCancel(ctx) // StartCluster checks its config first
	cancel()
	cfg := s.ClusterConfig(".", transport)
	groups := cfg.Groups
	for i, g := range s.groups() {
		cfg.Groups = groups[i : i+1]
		if _, err := pocketmq.StartCluster(checkOnly, cfg); errors.Is(err, pocketmq.ErrInvalidConfig) {
			return g[0].inKeys(ctx, err)
		}
		// A Cluster checks these only when it starts a member.
		if _, err := pocketmq.NewBroker(pocketmq.BrokerConfig{
			Name: defaultGroup, Dir: ".", NameServers: []string{anyNameServer}, Transport: transport, UpdatableKeys: g[0].Config.UpdatableKeys,
		}); err != nil {
			return g[0].inKeys(ctx, err)
		}
	}
	return nil
}

// inKeys rewrites an ErrInvalidConfig with the broker's origin and the names of its keys.
func (b *BrokerSpec) inKeys(ctx context.Context, err error) error {
	names := map[string]string{"SyncReplication": "SYNC_MASTER", "AsyncReplication": "ASYNC_MASTER", "Slaves": "slaves"}
	for _, k := range b.Keys(ctx) {
		names[k.field] = k.Name
	}
	text := regexp.MustCompile(`invalid \w+Config: |Groups\["[^"]*"\]: |\bConfig\.|,? (or 0 )?\(= \d+\)`).ReplaceAllString(err.Error(), "")
	text = strings.NewReplacer("leave it 0", "remove the key", "leave it false", "remove the key").Replace(text)
	text = regexp.MustCompile(`"[^"]*"|[A-Z][\w.]*\w`).ReplaceAllStringFunc(text, func(word string) string { return cmp.Or(names[word], word) })
	return fmt.Errorf("%s: %s", b.Origin, text)
}
