package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/inprocess"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/protocol"
)

// Node is the proxy's own node name.
const Node = "grpc-proxy"

const (
	maxSessions = 4096
	// sweepInterval is how often sessions expire and renew their messages.
	sweepInterval = 5 * time.Second
	// minExpire is three heartbeats of the SDKs. It applies once a client's stream has ended.
	minExpire = 30 * time.Second
	// callTimeout limits one call to one server, and requestTimeout all calls for a request.
	callTimeout    = 3 * time.Second
	requestTimeout = 10 * time.Second
)

// Errors that have a status code of their own in the gRPC API.
var (
	ErrMessageType = errors.New("wrong message type")
	ErrTransaction = errors.New("unknown transaction")
)

// Config is a validated grpcproxy.Config with defaults filled in.
type Config struct {
	NameServers  func() []string
	Transport    protocol.Transport
	Access       *access.Policy  // nil = no access control
	Credentials  acl.Credentials // of an administrator; zero without Access
	Policy       Policy
	MayHaveFault func(protocol.Code) bool // see startopt.Options
	Logger       *slog.Logger

	RouteRefresh, RouteRetry, Heartbeat, ClientExpire time.Duration
}

// Identity is what a request says of its sender.
type Identity struct {
	ClientID, Language string
	Addr               netip.Addr // invalid unless it has connected over TCP
	From               string     // its connection's address
	AccessKey          string
	Signed             func(acl.Secret) bool // reports whether the request's signature matches
}

// Proxy holds the sessions of gRPC clients. Safe for concurrent use.
type Proxy struct {
	cfg      Config
	own      *client.Client // has the proxy's account
	tasks    *node.Tasks
	warnings *apache.Warnings
	revoked  chan struct{} // 1 slot: some session is revoked

	nameServers int // how many the last sweep saw

	mu        sync.Mutex // guards the rest, and the fields calls and lastUse of each session
	lastClaim int64
	sessions  map[sessionKey]*Session
}

// sessionKey includes the account, so that a client cannot use another's session.
type sessionKey struct {
	clientID string
	account  access.Key
}

// Start starts a proxy. ctx only passes on its values.
func Start(ctx context.Context, cfg Config) *Proxy {
	p := &Proxy{cfg: cfg, sessions: make(map[sessionKey]*Session), tasks: node.NewTasks(context.WithoutCancel(ctx)), warnings: apache.NewWarnings(cfg.Logger)}
	p.own = client.New(p.clientConfig(Node, cfg.Credentials))
	p.own.Start()
	p.tasks.Every(sweepInterval, p.sweep)
	p.revoked = make(chan struct{}, 1)
	p.tasks.Go(p.endRevoked)
	return p
}

// Close ends all sessions and hands their messages back. No request may be running.
func (p *Proxy) Close() error {
	p.tasks.Stop(nil)
	return errors.Join(node.Each(p.remove(func(*Session) bool { return true }), (*Session).handBack), p.own.Close())
}

// Enter authenticates a request and returns its sender's session. Call Leave afterwards.
func (p *Proxy) Enter(id Identity) (*Session, error) {
	caller := p.cfg.Access.IdentifyBy(id.Addr, id.AccessKey, id.Signed)
	account, err := caller.Credentials()
	if err != nil {
		return nil, err
	}
	s, evicted, err := p.enter(id, caller, account)
	if evicted != nil {
		if err := evicted.close(false); err != nil {
			evicted.log.Debug("the session of an idle gRPC client did not close cleanly", "err", err)
		}
	}
	return s, err
}

// enter also returns the session that has made room, if any. The caller closes it.
func (p *Proxy) enter(id Identity, caller *access.Caller, account acl.Credentials) (s, evicted *Session, err error) {
	key := sessionKey{id.ClientID, caller.Key()}
	p.mu.Lock()
	defer p.mu.Unlock()
	if s = p.sessions[key]; s == nil {
		if len(p.sessions) >= maxSessions {
			if evicted = p.evictLocked(); evicted == nil {
				return nil, nil, busy("%d clients have a stream, a running call or unacknowledged messages (the limit); close some, or add an endpoint",
					maxSessions)
			}
		}
		if account.IsZero() { // a trusted address, a runtime account, or no access control
			account = p.cfg.Credentials
		}
		if s, err = p.newSession(id, caller, account); err != nil { // it does not block
			return nil, evicted, err
		}
		p.sessions[key] = s
	}
	s.calls++
	s.from.Store(new(id.From))
	s.returned() // it does not block
	return s, evicted, nil
}

// evictLocked removes and returns the least recently used session that is only a cache, or nil.
func (p *Proxy) evictLocked() (oldest *Session) {
	var at sessionKey
	for key, s := range p.sessions {
		older := oldest == nil || s.lastUse.Before(oldest.lastUse)
		if s.calls == 0 && older && !s.hasStream() && s.leases.count() == 0 {
			at, oldest = key, s
		}
	}
	delete(p.sessions, at) // no session has the zero key
	return oldest
}

// Leave ends a request.
func (s *Session) Leave() {
	s.proxy.mu.Lock()
	defer s.proxy.mu.Unlock()
	s.calls--
	s.lastUse = time.Now()
}

// Terminate ends the session of a client that shuts down.
func (s *Session) Terminate() error {
	return node.Each(s.proxy.remove(func(o *Session) bool { return o == s }), (*Session).handBack)
}

// Announce makes the consumers known to brokers that have just restarted or got their topic.
func (p *Proxy) Announce(ctx context.Context) {
	_ = node.Each(p.all(), func(s *Session) error {
		topics := s.subscribedTopics()
		for _, topic := range topics {
			_, _, _ = s.client.Refresh(ctx, topic) // the cached route stays
		}
		if len(topics) > 0 {
			s.announce(ctx)
		}
		return nil
	})
}

func (p *Proxy) clientConfig(id string, account acl.Credentials) client.Config {
	return client.Config{
		Node: id, NameServers: p.cfg.NameServers(), Transport: sessionTransport{access.Transport(p.cfg.Transport, account, nil)},
		RouteRefresh: p.cfg.RouteRefresh, RouteRetry: p.cfg.RouteRetry, Heartbeat: p.cfg.Heartbeat, Logger: p.cfg.Logger.With("client", id),
	}
}

// sessionTransport is the transport of the proxy's clients.
type sessionTransport struct{ protocol.Transport }

// Claim lets one client have sessions at several proxies of a process.
func (sessionTransport) Claim(string, string) (func(), error) { return func() {}, nil }

func (t sessionTransport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	return t.Transport.DialBroker(inprocess.WithDirectCalls(ctx), d)
}

// sweep ends the sessions of silent clients, and tells the others of new name servers.
func (p *Proxy) sweep(_ context.Context, now time.Time) {
	_ = node.Each(p.remove(func(s *Session) bool {
		silent := now.Sub(s.lastUse)
		return s.calls == 0 && silent > minExpire && (silent > p.cfg.ClientExpire || s.detached.Load())
	}), func(s *Session) error {
		s.log.Info("a silent gRPC client expired")
		return s.close(false)
	})
	addrs := p.cfg.NameServers()
	if len(addrs) == p.nameServers {
		return
	}
	p.nameServers = len(addrs)
	for _, addr := range addrs {
		p.own.AddNameServer(addr)
		for _, s := range p.all() {
			s.client.AddNameServer(addr)
		}
	}
}

func (p *Proxy) all() []*Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Collect(maps.Values(p.sessions))
}

// remove takes sessions out of the table. The caller closes them.
func (p *Proxy) remove(match func(*Session) bool) (removed []*Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for key, s := range p.sessions {
		if match(s) {
			delete(p.sessions, key)
			removed = append(removed, s)
		}
	}
	return removed
}

func busy(format string, args ...any) error {
	return protocol.Tagged(fmt.Sprintf(format, args...), protocol.ErrBrokerBusy)
}
