package catchup

import (
	"cmp"
	"context"
	"errors"
	"strings"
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

func (b *Broker) role() role {
	master, routable := b.Role()
	return role{master: master, routable: routable}
}

// Service holds a broker's copy of the list. Safe for concurrent use.
type Service struct {
	env    node.Env
	cfg    Config
	mux    node.Mux
	broker Broker
	began  time.Time
	joiner *joiner

	// Only the task uses these.
	copied []int64        // what copyApplied has saved
	saved  []recentChange // from the files, while it applies changes

	caughtUp  atomic.Bool    // state.caughtUp, so that requests need no lock
	warned    atomic.Value   // the last operatorWait that was logged
	wake      chan struct{}  // 1 slot: the task may have work
	unsaved   chan struct{}  // 1 slot: recent has grown
	deferring slowlock.Mutex // keeps the IDs of this broker's changes in their order

	mu           sync.Mutex // guards the fields below; leaf
	list         brokerlist.List
	data         []byte         // the encoded list
	state        state          // changed only through update
	failure      error          // of the last attempt at a change
	recent       []recentChange // in the order of their arrival
	added        int            // to recent, since the last save
	changed      chan struct{}  // closed and replaced by each update
	configuredAt time.Time      // the config counts as a change of this time
}

// New returns a Service with an empty list.
func New(env node.Env, cfg Config) *Service {
	s := &Service{
		env: env, cfg: cfg, began: time.Now(),
		wake: make(chan struct{}, 1), unsaved: make(chan struct{}, 1), deferring: slowlock.New(), changed: make(chan struct{}),
	}
	s.configuredAt = s.began
	s.joiner = newJoiner(env, cfg, &s.broker, s)
	todo := s.joiner.remaining()
	s.list = todo.list(env.Cluster)
	if todo.Groups {
		s.state.membership = newGroup
	}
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
func (s *Service) Wake() { s.update(s.joiner.rescanTopics) }

// AwaitEntry is Await for a write, after the broker has taken another copy of its group's entry.
func (s *Service) AwaitEntry(ctx context.Context, e brokerlist.Entry) error {
	if len(e.Changes) > 0 {
		s.merge(brokerlist.List{s.env.Name: e})
	}
	return s.Await(ctx, "", node.MasterOnly)
}

// Registered follows each registration, whether it has succeeded or not.
// A cancelled start serves nothing, because its new directory is removed.
func (s *Service) Registered(ctx context.Context) {
	if !s.caughtUp.Load() && ctx.Err() == nil {
		s.update(func() {
			if last := time.Unix(0, s.list[s.env.Name].LastID()); !s.state.registration.attemptEnded() && last.After(s.configuredAt) { // clocks differ
				s.configuredAt = last
			}
			s.state.registration = s.state.registration.afterAttempt()
		})
	}
}

// Await holds back a request from a node until the broker has caught up. The group's own slaves do not wait
// for deferred changes, which may need them.
func (s *Service) Await(ctx context.Context, from string, traits node.Traits) error {
	if s.caughtUp.Load() || traits&node.NoLease != 0 {
		return nil
	}
	kind := requestKind{
		writes:       traits&node.MasterOnly != 0,
		ownSlaveSync: traits&node.ExportsTables != 0 && brokerlist.GroupOf(from) == s.env.Name,
	}
	limit := time.NewTimer(maxHold)
	defer limit.Stop()
	for {
		role := s.broker.role()
		state, changed := s.currentState()
		if !state.behind(role, kind) {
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

// LookUp returns what the other broker groups know of topics that are about to be created. One that does
// not respond prevents no creation.
func (s *Service) LookUp(topics []string) map[string]brokerlist.Origin {
	return s.joiner.lookUp(topics)
}

// GroupsNotCopied lists the broker groups whose settings of consumer groups the master lacks, separated by ";".
func (s *Service) GroupsNotCopied() string {
	if !s.joiner.remaining().Groups {
		return ""
	}
	return strings.Join(s.joiner.uncopied(groupSettings()), ";")
}

// BackupFiles returns, by name, what a backup of the broker needs in Config.RestoredDir.
func (s *Service) BackupFiles() map[string][]byte { return s.joiner.backupFiles() }

// currentState also returns a channel that the next update closes.
func (s *Service) currentState() (state, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state, s.changed
}

// establish releases the requests that wait for a new broker group's first copy.
func (s *Service) establish() { s.update(func() { s.state.membership = established }) }

// update runs f under the lock, and wakes the task and the waiting requests.
func (s *Service) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.state.groupChanges = len(s.list[s.env.Name].Changes)
	s.state.accountChanges = len(s.list[s.env.Node()].Changes)
	s.caughtUp.Store(s.state.caughtUp())
	close(s.changed)
	s.changed = make(chan struct{})
	node.Signal(s.wake)
}
