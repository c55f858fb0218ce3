package catchup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxHold limits a request's wait for the broker to catch up.
const maxHold = 2 * time.Second

// Config configures a Service.
type Config struct {
	Dir         string // for recent changes and the IDs of applied ones; the members of a group with failover share it
	RestoredDir string // where a backup of the broker has its BackupFiles
	NoSync      bool
	// InCluster means that the name servers have the broker's own access rules, so changes need no signature.
	InCluster bool
	// IsNew makes a master copy the settings of consumer groups from the other broker groups.
	IsNew       bool
	NewGroups   []string       // of its Cluster; they start with it, and have nothing to copy
	Access      *access.Policy // nil = no access control
	Credentials acl.Credentials
}

// Broker is what a Service needs of its broker.
type Broker struct {
	Addr      string
	Transport protocol.Transport
	// NameServers calls f for all name servers concurrently, and joins the errors.
	NameServers func(ctx context.Context, f func(context.Context, protocol.Handler) error) error
	Register    func(context.Context, time.Time) // sends all topics to them
	// Role reports whether the broker is the master, and whether it belongs in the routes.
	Role           func() (master, routable bool)
	AwaitsLog      func() error                  // not nil while a master lacks the tables that it is about to restore
	AwaitsTables   func(needs node.Traits) error // likewise while a broker has lost tables that another replica may have
	Pauses         func() []protocol.Period      // from each restored backup to its restore
	Heard          func(group string) bool       // it has read the subscriptions of that broker group
	KeepUnconsumed bool
	Provisional    func() []protocol.TopicConfig // returns the topics that have yet to copy their attributes
	// Reconfigure applies the config to a topic again, or to a consumer group's subscription of it; "" = all of those.
	Reconfigure func(topic, group string) error
	// Siblings returns the settings of the other groups in its Cluster, sorted by name, with the unconfigured ones last.
	Siblings func(known brokerlist.List, want Wanted) []Source
	// Inherit takes the settings that it lacks. The first ones of a consumer group win.
	Inherit func(context.Context, []protocol.GroupConfig, map[string]brokerlist.Origin) error
	// Serve passes a request to the broker's handlers, with every permission.
	Serve func(context.Context, protocol.Request) (any, error)
}

// Service holds a broker's copy of the list. Safe for concurrent use.
type Service struct {
	env    node.Env
	cfg    Config
	mux    node.Mux
	broker Broker
	began  time.Time
	copied []int64        // what copyApplied has saved; only the task uses it
	saved  []recentChange // likewise; from the files, while it applies changes

	joiningSaved    []byte        // likewise; the content of JoiningFile
	joiningUnsaved  bool          // likewise; the file lacks joiningSaved
	warnedOfJoining bool          // likewise
	wasSlave        bool          // likewise
	missing         []string      // likewise; the groups that the last attempt at a copy has left
	listedFor       map[item]bool // likewise; the provisional topics that are older than the list

	current   atomic.Bool    // the broker has tried to register, and has nothing to apply
	rescan    atomic.Bool    // the broker may have provisional topics
	warned    atomic.Value   // the last operatorWait that was logged
	wake      chan struct{}  // 1 slot: the task may have work
	unsaved   chan struct{}  // 1 slot: recent has grown
	deferring slowlock.Mutex // keeps the IDs of this broker's changes in their order

	mu       sync.Mutex // guards the fields below; leaf
	list     brokerlist.List
	data     []byte         // the encoded list
	tried    bool           // a registration has ended
	informed bool           // a name server has responded to one
	isNew    bool           // until the first attempt to copy the settings of consumer groups has ended
	applying bool           // until the routes show the result
	stuck    bool           // the disk refuses the group's next change
	failure  error          // of the last attempt at a change
	recent   []recentChange // in the order of their arrival
	added    int            // to recent, since the last save
	changed  chan struct{}  // closed and replaced by each update

	joining      joining
	copiedFrom   map[item][]string // broker groups
	configuredAt time.Time         // the config counts as a change of this time
}

// New returns a Service with an empty list.
func New(env node.Env, cfg Config) *Service {
	s := &Service{
		env: env, cfg: cfg, began: time.Now(),
		wake: make(chan struct{}, 1), unsaved: make(chan struct{}, 1), deferring: slowlock.New(), changed: make(chan struct{}),
	}
	s.rescan.Store(true)
	s.joining = s.loadJoining()
	for _, name := range slices.Concat(s.joining.From, s.joining.Unconfigured) { // version 0, so that any other copy of the entry wins
		state := brokerlist.State{Cluster: env.Cluster, CatchesUp: true, Unconfigured: slices.Contains(s.joining.Unconfigured, name)}
		s.list = s.list.Merge(brokerlist.List{name: {State: state}})
	}
	s.joining.Groups = s.joining.Groups || cfg.IsNew
	s.isNew, s.configuredAt = s.joining.Groups, s.began
	return s
}

// Attach registers the commands, and makes those about accounts defer their changes. Call it after
// all other handlers are registered.
func (s *Service) Attach(mux node.Mux, b Broker) {
	s.mux, s.broker = mux, b
	node.Handle(mux, s.deferChange, s.mayDefer)
	node.Handle(mux, s.catchUp, access.Admin, node.NoLease)
	for _, code := range accountCodes() {
		route := mux[code]
		route.Serve = s.deferringAccounts(route.Serve)
		mux[code] = route
	}
	for _, code := range append(settingCodes(), accountCodes()...) {
		route := mux[code]
		route.Serve = s.remembering(route.Serve)
		mux[code] = route
	}
}

// Start starts the task that applies changes, and waits briefly for it. Call it after the first registration.
func (s *Service) Start(ctx context.Context) {
	s.env.Tasks.Go(s.run)
	s.env.Tasks.Go(s.saveRecent)
	_ = s.Await(ctx, "", node.MasterOnly) // requests wait too
}

// Wake follows a change of the broker's role, or the creation of a provisional topic. It does not block.
func (s *Service) Wake() { s.update(func() { s.rescan.Store(true) }) }

// List returns the broker's copy, also after the broker has stopped.
func (s *Service) List() brokerlist.List {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list
}

// Refresh reads the list of the name servers.
func (s *Service) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return s.publish(ctx, &protocol.MergeBrokerListRequest{})
}

// HadSlave reports whether a name server has seen a slave beside the group's master. It is for a master with an empty log.
func (s *Service) HadSlave(ctx context.Context) bool {
	return s.Refresh(ctx) == nil && s.List()[s.env.Name].HadSlave
}

// AwaitEntry is Await for a write, after the broker has taken another copy of its group's entry.
func (s *Service) AwaitEntry(ctx context.Context, e brokerlist.Entry) error {
	if len(e.Changes) > 0 {
		s.merge(brokerlist.List{s.env.Name: e})
	}
	return s.Await(ctx, "", node.MasterOnly)
}

// Digest returns that of the broker's copy, for a registration.
func (s *Service) Digest() string { return brokerlist.Digest(s.merge(nil)) }

// Receive merges a name server's list, if it has sent one. It returns the result to it if that has more.
func (s *Service) Receive(ctx context.Context, server protocol.Handler, data []byte) {
	defer s.update(func() { s.informed = true })
	theirs, err := brokerlist.Decode(data)
	if own := s.merge(theirs); err == nil && len(data) > 0 && string(own) != string(data) {
		err = s.exchange(ctx, server, &protocol.MergeBrokerListRequest{List: own})
	}
	if err != nil && ctx.Err() == nil {
		s.env.Log.Warn("a name server may lack stopped broker groups or their changes until the next registration", "err", err)
	}
}

// Registered follows each registration, whether it has succeeded or not.
// A cancelled start serves nothing, because its new directory is removed.
func (s *Service) Registered(ctx context.Context) {
	if !s.current.Load() && ctx.Err() == nil {
		s.update(func() {
			if last := time.Unix(0, s.list[s.env.Name].LastID()); !s.tried && last.After(s.configuredAt) { // clocks differ
				s.configuredAt = last
			}
			s.tried = true
		})
	}
}

// Await holds back a request from a node until the broker has caught up. The group's own slaves do not wait
// for deferred changes, which may need them.
func (s *Service) Await(ctx context.Context, from string, traits node.Traits) error {
	if s.current.Load() || traits&node.NoLease != 0 {
		return nil
	}
	ownSlave := traits&node.ExportsTables != 0 && brokerlist.GroupOf(from) == s.env.Name
	limit := time.NewTimer(maxHold)
	defer limit.Stop()
	for {
		behind, isNew, changed := s.behind(traits&node.MasterOnly != 0)
		if !behind || ownSlave && !isNew {
			return nil
		}
		select {
		case <-changed:
		case <-limit.C:
			s.mu.Lock()
			defer s.mu.Unlock()
			return protocol.Errorf(protocol.ServiceNotAvailable, "%s is applying the changes that it has missed: %v",
				s.env.Node(), cmp.Or(s.failure, errors.New("repeat the request")))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// behind lets a broker with a failing disk serve reads, so that consumers can drain it.
func (s *Service) behind(writes bool) (behind, isNew bool, changed <-chan struct{}) {
	master, routable := s.broker.Role()
	s.mu.Lock()
	defer s.mu.Unlock()
	settings := s.isNew && s.informed || (s.applying || len(s.list[s.env.Name].Changes) > 0) && (writes || !s.stuck)
	return !s.tried && routable || master && settings || len(s.list[s.env.Node()].Changes) > 0, s.isNew, s.changed
}

func (s *Service) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.current.Store(s.tried && !s.isNew && !s.applying && len(s.list[s.env.Name].Changes)+len(s.list[s.env.Node()].Changes) == 0)
	close(s.changed)
	s.changed = make(chan struct{})
	node.Signal(s.wake)
}

// merge adds a list and the broker's own entry to its copy, and returns that encoded.
func (s *Service) merge(theirs brokerlist.List) (data []byte) {
	s.mu.Lock()
	data = s.data
	s.mu.Unlock()
	if len(theirs) == 0 && data != nil {
		return data
	}
	s.update(func() {
		next := s.list.Merge(theirs)
		if own := (brokerlist.State{Cluster: s.env.Cluster, Addr: s.broker.Addr, CatchesUp: true}); s.cfg.Access != nil {
			if !s.cfg.InCluster {
				own.AccessKey = s.cfg.Credentials.AccessKey
			}
			next = next.Merge(next.Set(s.env.Node(), own))
		}
		var err error
		if data, err = next.Encode(); err != nil { // two lists that fit may not fit together
			next = theirs
			data, _ = next.Encode() // it was decoded, or is one entry
		}
		s.list, s.data = next, data
	})
	return data
}

// exchange sends a list to a name server, and merges the response.
func (s *Service) exchange(ctx context.Context, server protocol.Handler, q *protocol.MergeBrokerListRequest) error {
	resp, err := protocol.Call(ctx, server, q)
	if err != nil || bytes.Equal(resp.List, s.merge(nil)) {
		return err
	}
	theirs, err := brokerlist.Decode(resp.List)
	s.merge(theirs)
	return err
}

// publish is exchange with all name servers. It fails unless one has responded.
func (s *Service) publish(ctx context.Context, q *protocol.MergeBrokerListRequest) error {
	var accepted atomic.Bool
	err := s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		err := s.exchange(ctx, server, q)
		accepted.CompareAndSwap(false, err == nil)
		return err
	})
	if accepted.Load() {
		return nil
	}
	return cmp.Or(err, errors.New("the broker has no name server"))
}

// catchUp prefers the broker's own name servers to the list in the request. The sender has dialed a stored
// address, so it may belong to a copy of the cluster.
func (s *Service) catchUp(ctx context.Context, _ *node.Session, q *protocol.CatchUpRequest) (*protocol.CatchUpResponse, error) {
	if len(q.List) == 0 {
		return &protocol.CatchUpResponse{}, s.Refresh(ctx)
	}
	theirs, err := brokerlist.Decode(q.List)
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout/2) // the sender waits for peerTimeout
	defer cancel()
	err = s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		return s.exchange(ctx, server, &protocol.MergeBrokerListRequest{})
	})
	if err != nil && s.knowsAddrs(theirs) {
		s.merge(theirs)
	}
	return &protocol.CatchUpResponse{}, nil
}

// knowsAddrs reports whether a list has every master at the address that the broker knows. A copy's run elsewhere.
func (s *Service) knowsAddrs(theirs brokerlist.List) bool {
	own := s.List()
	for key, e := range theirs {
		if s.isOther(key, e) && e.Addr != own[key].Addr {
			return false
		}
	}
	return true
}
