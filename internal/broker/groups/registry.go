package groups

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Why a member left, the values of Change.Reason.
const (
	Unregistered     = "unregistered"
	ConnectionClosed = "connection closed"
	Silent           = "silent"
)

// Change is what happened to one consumer group.
type Change struct {
	Group    string
	Joined   []string // client ids of new members, sorted
	Left     []string // client ids of former members, sorted
	Replaced []string // client ids that moved to a newer session, sorted
	// Resubscribed are the client ids whose subscriptions or model changed. A newer
	// version alone does not count.
	Resubscribed []string
	// Duplicate is set when two sessions are first seen to be live with one client ID.
	Duplicate *Duplicate
	Reason    string // the reason for Left; "" if it is empty
	// Notify lists all the group's sessions, including new ones, if they must rebalance:
	// after a join, a leave, a new session or a change of topics. It is empty for a
	// broadcasting group.
	Notify []protocol.Handler
}

// Duplicate is a client ID that two clients use.
type Duplicate struct {
	ClientID     string
	Older, Newer netip.AddrPort
}

// Addrs returns the older address, then the newer.
func (d *Duplicate) Addrs() []string { return []string{d.Older.String(), d.Newer.String()} }

// Group is a snapshot of a consumer group.
type Group struct {
	Name          string
	Model         protocol.MessageModel // Model, From and Passive are from the last heartbeat
	From          protocol.ConsumeFrom
	Passive       bool
	Members       []Member                // sorted by client id
	Subscriptions []protocol.Subscription // the group's view, sorted by topic
}

// Member is one client of a group.
type Member struct {
	ClientID      string
	Session       uint64 // its newest session
	Remote        netip.AddrPort
	Language      string // "" if not reported
	Version       int    // the client's RocketMQ version
	GRPC          bool   // it is a client of the gRPC endpoint
	Model         protocol.MessageModel
	LastHeartbeat time.Time
	Subscriptions []protocol.Subscription // its own, sorted by topic
	Untold        bool                    // it has not sent subscriptions yet; the broker requests them
	kind          kind                    // of Subscriptions; zero = not computed
}

// Registry holds the groups of one broker. It is safe for concurrent use and does not
// block. The caller owns returned slices, except Member.Subscriptions and those in a
// protocol.Subscription, which are read-only. Known, Broadcasts, Declared and
// Subscription, which pulls call, take no lock. Nor do Topics and Subscribers.
type Registry struct {
	views    sync.Map // group -> *view; written under mu
	declared sync.Map // memberKey -> Declared; written under mu
	limits   limits
	unknown  group // never written; see groupLocked

	mu           sync.RWMutex // guards everything below; a leaf, no callback runs under it
	consumers    map[string]*group
	sessions     map[uint64]*session
	order        uint64 // of the newest session
	chargedBytes int    // bytes of all sessions beyond limits.own of each
}

// session is a connection that has sent a heartbeat.
type session struct {
	order    uint64 // higher is newer
	peer     protocol.Handler
	last     time.Time
	remote   netip.AddrPort
	language string
	version  int
	grpc     bool
	bytes    int // charged for its registrations
	// The session is removed when both maps are empty.
	consumers map[string]struct{}
	producers map[string]string // group -> client id
}

// group is a consumer group. It has at least one registration.
// Java: ConsumerGroupInfo.
type group struct {
	from            protocol.ConsumeFrom
	passive         bool
	registrations   map[uint64]*registration // by session
	clients         map[string]int           // client id -> its registrations, at least 1
	ids             []string                 // the keys of clients, in the order of rebalance.SortMembers
	byAge           []*registration          // the values of registrations, oldest session first
	subscribedBytes int                      // bytes of the subscriptions of all registrations
	view            *view                    // never nil
}

// registration is a session's membership in a group. Java: ClientChannelInfo.
type registration struct {
	clientID      string
	order         uint64
	peer          protocol.Handler
	remote        netip.AddrPort
	language      string
	version       int
	grpc          bool
	model         protocol.MessageModel
	joined, last  time.Time
	subscriptions []protocol.Subscription // sorted by topic; immutable
	kind          kind                    // of subscriptions
	bytes         int                     // of subscriptions
	subscribed    bool                    // the client has sent its subscriptions
	fingerprint   int32                   // of the last heartbeat
	duplicate     bool                    // reported as the older session of a Duplicate
}

func New() *Registry {
	return &Registry{
		limits:    limits{session: SessionBytes, own: OwnBytes, shared: SharedBytes},
		consumers: make(map[string]*group),
		sessions:  make(map[uint64]*session),
	}
}

// Heartbeat registers a session in the groups that r lists, and leaves its other groups
// unchanged. peer and remote are the client's peer and address. r is not retained.
// Sessions are ordered by their first heartbeat.
//
// A heartbeat without subscriptions keeps the previous ones. wanted means that the client must
// send them, because this session has none or its fingerprint changed.
//
// skipped counts the groups not registered because of the session or shared memory limit.
// An existing member stays, with its previous subscriptions.
//
// In the group's view, the last heartbeat decides the topics, and the highest version
// decides each topic's filter. Java: ClientManageProcessor.heartBeat,
// ConsumerGroupInfo.updateSubscription.
//
// Differs: RocketMQ has no memory limits. It keeps one fingerprint per group, so it
// responds wrongly to members that differ elsewhere or that a restarted broker does not
// know.
func (g *Registry) Heartbeat(
	now time.Time, sessionID uint64, peer protocol.Handler, remote netip.AddrPort, r *protocol.HeartbeatRequest,
) (changes []Change, wanted bool, skipped int) {
	sets := make([]subscriptionSet, len(r.Consumers)) // copied outside the lock
	if !r.WithoutSubscriptions {
		for i := range r.Consumers {
			sets[i] = g.limits.copySubscriptions(&r.Consumers[i])
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sessions[sessionID]
	if s != nil {
		s.peer, s.last = peer, now
	} else if len(r.Consumers)+len(r.Producers) > 0 {
		s = &session{order: g.order + 1, peer: peer, last: now, consumers: make(map[string]struct{}), producers: make(map[string]string)}
	} else {
		return nil, false, 0
	}
	if s.grpc = r.GRPCAddr != ""; s.grpc {
		if own, err := netip.ParseAddrPort(r.GRPCAddr); err == nil { // else it has not connected over TCP
			remote = netip.AddrPortFrom(own.Addr().WithZone(""), own.Port())
		}
	}
	s.remote, s.language, s.version = remote, strings.Clone(r.Language), r.Version
	clientID := strings.Clone(r.ClientID)
	for _, name := range r.Producers {
		old, known := s.producers[name]
		more := producerBytes(name, clientID)
		if known {
			more -= producerBytes(name, old)
		}
		if !g.chargeLocked(s, more) {
			skipped++
			continue
		}
		if !known {
			name = strings.Clone(name)
		}
		s.producers[name] = clientID
	}
	for i := range r.Consumers {
		c, what := g.joinLocked(now, sessionID, s, clientID, remote, r, &r.Consumers[i], &sets[i])
		if what&joinChanged != 0 {
			changes = append(changes, c)
		}
		wanted = wanted || what&joinWanted != 0
		if what&joinSkipped != 0 {
			skipped++
		}
	}
	if g.sessions[sessionID] == nil && len(s.consumers)+len(s.producers) > 0 {
		g.order++
		g.sessions[sessionID] = s
	}
	return changes, wanted, skipped
}

// joined is the result of a heartbeat for one group.
type joined byte

const (
	joinChanged joined = 1 << iota // there is a change to announce
	joinWanted                     // request its subscriptions
	joinSkipped                    // over a memory limit
)

// joinLocked adds or renews a session's membership in one consumer group.
func (g *Registry) joinLocked(
	now time.Time, sessionID uint64, s *session, clientID string, remote netip.AddrPort,
	r *protocol.HeartbeatRequest, c *protocol.ConsumerData, t *subscriptionSet,
) (change Change, what joined) {
	gr := g.consumers[c.Group]
	var reg *registration
	if gr != nil {
		reg = gr.registrations[sessionID]
	}
	other := reg != nil && reg.clientID != clientID // the session's client ID changed
	more := joinBytes(reg, clientID, r, c, t)
	if t.tooLarge || !g.chargeLocked(s, more) {
		if reg != nil && !other {
			reg.last = now
		}
		return Change{}, joinSkipped
	}
	name := strings.Clone(c.Group)
	gr = g.updateGroupLocked(name, gr, c)
	change.Group = name
	if other {
		if gr.remove(sessionID) {
			change.Left, change.Reason = []string{reg.clientID}, Unregistered
		}
		g.declared.Delete(memberKey{name, sessionID})
		reg = nil
	}
	changed := reg == nil
	if reg == nil {
		if gr.clients[clientID] > 0 {
			change.Replaced = []string{clientID}
		} else {
			change.Joined = []string{clientID}
		}
		reg = &registration{clientID: clientID, order: s.order, joined: now}
		gr.add(sessionID, reg)
		s.consumers[name] = struct{}{}
	}
	known := len(change.Joined)+len(change.Replaced) == 0
	different := known && reg.model != c.Model
	reg.peer = s.peer
	reg.remote = remote
	reg.language = r.Language
	reg.version = r.Version
	reg.grpc = s.grpc
	reg.model = c.Model
	reg.last = now
	if reg.fingerprint != 0 && reg.fingerprint != r.Fingerprint {
		what |= joinWanted
	}
	reg.fingerprint = r.Fingerprint
	if r.WithoutSubscriptions {
		if !reg.subscribed {
			what |= joinWanted
		}
	} else {
		if !reg.subscribed || !slices.EqualFunc(reg.subscriptions, t.subscriptions, sameSubscription) {
			different = different || known && !(reg.subscribed && slices.EqualFunc(reg.subscriptions, t.subscriptions, sameFilter))
			gr.setSubscriptions(reg, t)
			g.declared.Store(memberKey{name, sessionID}, Declared(reg.subscriptions))
		}
		next, moved := gr.view.subscribe(reg.subscriptions)
		g.publishLocked(name, gr, next)
		changed = changed || moved
	}
	g.trimLocked(name, gr)
	if changed {
		change.Notify = gr.peers()
	}
	if different {
		change.Resubscribed = []string{clientID}
	}
	change.Duplicate = gr.newDuplicate(now, reg)
	if changed || different || change.Duplicate != nil {
		what |= joinChanged
	}
	return change, what
}

// joinBytes returns the additional memory that a heartbeat takes in one group. reg is nil for a new member.
func joinBytes(reg *registration, clientID string, r *protocol.HeartbeatRequest, c *protocol.ConsumerData, t *subscriptionSet) int {
	more := memberBytes(c.Group, clientID)
	if reg != nil {
		more -= memberBytes(c.Group, reg.clientID)
	}
	switch {
	case !r.WithoutSubscriptions:
		more += 2 * t.bytes
		if reg != nil {
			more -= 2 * reg.bytes
		}
	case reg != nil && reg.clientID != clientID: // the former client's subscriptions end
		more -= 2 * reg.bytes
	}
	return more
}

// updateGroupLocked gives a group the settings of its latest heartbeat. It creates the group if gr is nil.
func (g *Registry) updateGroupLocked(name string, gr *group, c *protocol.ConsumerData) *group {
	if gr == nil {
		gr = &group{registrations: make(map[uint64]*registration), clients: make(map[string]int), view: &view{model: c.Model}}
		g.consumers[name] = gr
		g.views.Store(name, gr.view)
	}
	gr.from, gr.passive = c.From, c.Passive
	if gr.view.model != c.Model {
		g.publishLocked(name, gr, gr.view.withModel(c.Model))
	}
	return gr
}

func (gr *group) setSubscriptions(reg *registration, t *subscriptionSet) {
	gr.subscribedBytes += t.bytes - reg.bytes
	reg.subscriptions = t.subscriptions
	reg.kind = t.kind
	reg.bytes = t.bytes
	reg.subscribed = true
}

// Unregister removes the session from r's producer and consumer groups, if it is in them.
// Java: ClientManageProcessor.unregisterClient.
func (g *Registry) Unregister(sessionID uint64, r *protocol.UnregisterClientRequest) []Change {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sessions[sessionID]
	if s == nil {
		return nil
	}
	g.leaveProducerLocked(s, r.ProducerGroup)
	var changes []Change
	if gr, id, left := g.leaveLocked(sessionID, s, r.ConsumerGroup); left {
		changes = append(changes, Change{Group: r.ConsumerGroup, Left: []string{id}, Reason: Unregistered, Notify: gr.peers()})
	}
	g.forgetLocked(sessionID, s)
	return changes
}

// ConnClosed removes a session from all its groups. A client with another session stays.
// The changes are sorted by group. Java: ConsumerManager.doChannelCloseEvent,
// ProducerManager.doChannelCloseEvent.
func (g *Registry) ConnClosed(sessionID uint64) []Change {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := g.sessions[sessionID]
	if s == nil {
		return nil
	}
	for name := range s.producers {
		g.leaveProducerLocked(s, name)
	}
	var changes []Change
	for _, name := range slices.Sorted(maps.Keys(s.consumers)) {
		if gr, id, left := g.leaveLocked(sessionID, s, name); left {
			changes = append(changes, Change{Group: name, Left: []string{id}, Reason: ConnectionClosed, Notify: gr.peers()})
		}
	}
	g.forgetLocked(sessionID, s)
	return changes
}

// Expire removes registrations whose last heartbeat is strictly older than after. The
// changes are sorted by group. Java: ConsumerManager.scanNotActiveChannel.
//
// Differs: RocketMQ closes a connection as soon as one of its groups times out.
func (g *Registry) Expire(now time.Time, after time.Duration) []Change {
	g.mu.Lock()
	defer g.mu.Unlock()
	silent := func(last time.Time) bool { return now.Sub(last) > after }
	var changes []Change
	for _, name := range slices.Sorted(maps.Keys(g.consumers)) {
		gr := g.consumers[name]
		var left []string
		for id, reg := range gr.registrations {
			if !silent(reg.last) {
				continue
			}
			if _, client, gone := g.leaveLocked(id, g.sessions[id], name); gone {
				left = append(left, client)
			}
		}
		if len(left) > 0 {
			slices.Sort(left)
			changes = append(changes, Change{Group: name, Left: left, Reason: Silent, Notify: gr.peers()})
		}
	}
	for id, s := range g.sessions {
		if silent(s.last) {
			for name := range s.producers {
				g.leaveProducerLocked(s, name)
			}
		}
		g.forgetLocked(id, s)
	}
	return changes
}

// leaveLocked removes a session from a consumer group, and the group if it is then empty.
// left is false if the client has another session in the group.
func (g *Registry) leaveLocked(sessionID uint64, s *session, name string) (gr *group, clientID string, left bool) {
	gr = g.groupLocked(name)
	reg := gr.registrations[sessionID]
	if reg == nil {
		return nil, "", false
	}
	left = gr.remove(sessionID)
	g.declared.Delete(memberKey{name, sessionID})
	delete(s.consumers, name)
	g.chargeLocked(s, -memberBytes(name, reg.clientID)-2*reg.bytes)
	if len(gr.registrations) == 0 {
		delete(g.consumers, name)
		g.views.Delete(name)
	} else {
		g.trimLocked(name, gr)
	}
	return gr, reg.clientID, left
}

func (g *Registry) leaveProducerLocked(s *session, name string) {
	if clientID, ok := s.producers[name]; ok {
		delete(s.producers, name)
		g.chargeLocked(s, -producerBytes(name, clientID))
	}
}

// forgetLocked removes a session that is in no group.
func (g *Registry) forgetLocked(sessionID uint64, s *session) {
	if len(s.consumers) == 0 && len(s.producers) == 0 {
		delete(g.sessions, sessionID)
	}
}

// Members lists a consumer group's distinct client ids, sorted. An unknown group has none.
func (g *Registry) Members(name string) []string {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return slices.Clone(g.groupLocked(name).ids)
}

// Rank returns a client's index in Members and their number, or false if it is no member.
func (g *Registry) Rank(name, clientID string) (rank, members int, ok bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.groupLocked(name)
	if gr.clients[clientID] == 0 {
		return 0, 0, false
	}
	return gr.index(clientID), len(gr.ids), true
}

// Snapshot returns a consumer group, false when it has no members.
func (g *Registry) Snapshot(name string) (Group, bool) {
	g.mu.RLock()
	defer g.mu.RUnlock()
	gr := g.consumers[name]
	if gr == nil {
		return Group{}, false
	}
	snap := Group{Name: name, Model: gr.view.model, From: gr.from, Passive: gr.passive}
	members := gr.members()
	for _, id := range gr.ids {
		at := members[id]
		reg := gr.registrations[at]
		snap.Members = append(snap.Members, Member{
			ClientID: id, Session: at, Remote: reg.remote, Language: reg.language, Version: reg.version, GRPC: reg.grpc, Model: reg.model,
			LastHeartbeat: reg.last, Subscriptions: reg.subscriptions, Untold: !reg.subscribed, kind: reg.kind,
		})
	}
	view := gr.view
	for _, topic := range slices.Sorted(maps.Keys(view.subscriptions)) {
		snap.Subscriptions = append(snap.Subscriptions, view.subscriptions[topic])
	}
	return snap, true
}

// members maps each client id to the newest of its sessions.
func (gr *group) members() map[string]uint64 {
	members := make(map[string]uint64, len(gr.clients))
	for id, reg := range gr.registrations {
		if other, ok := members[reg.clientID]; !ok || gr.registrations[other].order < reg.order {
			members[reg.clientID] = id
		}
	}
	return members
}

// duplicateAfter is how long after a reconnection a heartbeat may still arrive on the old
// session. Clients give a heartbeat 3 s.
const duplicateAfter = 3 * time.Second

// newDuplicate is called for a heartbeat of reg. A client that reconnects stops using its
// old session, so a later heartbeat there comes from another client.
func (gr *group) newDuplicate(now time.Time, reg *registration) *Duplicate {
	if gr.clients[reg.clientID] == 1 {
		reg.duplicate = false
		return nil
	}
	if reg.duplicate || now.Equal(reg.joined) {
		return nil
	}
	newest := gr.registrations[gr.members()[reg.clientID]]
	if newest == reg || now.Sub(newest.joined) <= duplicateAfter {
		return nil
	}
	reg.duplicate = true
	return &Duplicate{ClientID: reg.clientID, Older: reg.remote, Newer: newest.remote}
}

// index returns where a client is in ids, or where it belongs.
func (gr *group) index(clientID string) int {
	at, _ := slices.BinarySearchFunc(gr.ids, clientID, func(a, b string) int {
		return message.Queue{Topic: a}.Compare(message.Queue{Topic: b})
	})
	return at
}

// add enters a session's new registration.
func (gr *group) add(sessionID uint64, reg *registration) {
	gr.registrations[sessionID] = reg
	at, _ := slices.BinarySearchFunc(gr.byAge, reg, func(a, b *registration) int { return cmp.Compare(a.order, b.order) })
	gr.byAge = slices.Insert(gr.byAge, at, reg)
	gr.clients[reg.clientID]++
	if gr.clients[reg.clientID] == 1 {
		gr.ids = slices.Insert(gr.ids, gr.index(reg.clientID), reg.clientID)
	}
}

// remove deletes a session's registration and reports whether it was its client's last.
func (gr *group) remove(sessionID uint64) bool {
	reg := gr.registrations[sessionID]
	clientID := reg.clientID
	gr.subscribedBytes -= reg.bytes
	delete(gr.registrations, sessionID)
	gr.byAge = slices.DeleteFunc(gr.byAge, func(r *registration) bool { return r == reg })
	gr.clients[clientID]--
	if gr.clients[clientID] > 0 {
		return false
	}
	delete(gr.clients, clientID)
	at := gr.index(clientID)
	gr.ids = slices.Delete(gr.ids, at, at+1)
	return true
}

// peers returns the peers to notify, oldest session first.
func (gr *group) peers() []protocol.Handler {
	if gr.view.model == protocol.Broadcasting {
		return nil
	}
	peers := make([]protocol.Handler, 0, len(gr.byAge))
	for _, reg := range gr.byAge {
		if reg.peer != nil {
			peers = append(peers, reg.peer)
		}
	}
	return peers
}
