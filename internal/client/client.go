package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config holds the client's identity and name servers. New copies it.
type Config struct {
	Node        string             // client id; node name at the transport
	NameServers []string           // addresses, at least one
	Transport   protocol.Transport // never nil
	Peer        protocol.Handler   // calls from brokers; nil = none are wanted

	// LightParent is the topic whose brokers serve light queues; "" = they have no route.
	LightParent string

	// PeerFor replaces Peer for a client that needs the calling broker's address.
	PeerFor func(addr string) protocol.Handler

	// FollowsMasters ends the calls to an unresponsive broker once its group has another master, or none.
	FollowsMasters bool

	// RouteRefresh is how often the loop refreshes every route in use (Java: pollNameServerInterval),
	// Heartbeat how often it heartbeats the brokers (Java: heartbeatBrokerInterval). 0 = 30 s.
	RouteRefresh, Heartbeat time.Duration

	// RouteRetry is how soon the loop refreshes routes again after Suspect, and while a broker
	// group has no master. 0 = 1 s.
	RouteRetry time.Duration

	Logger *slog.Logger // never nil

	// HeartbeatData returns the content of a heartbeat. When it is nil, or returns nil, there are
	// no heartbeats. It is called by the loop and by each dial of a broker; it must not block.
	HeartbeatData func() *protocol.HeartbeatRequest

	// RoutesChanged receives the topics whose routes have changed, a first route included: by the
	// loop, once for a round, and by the caller of Refresh. It is called outside of all locks and
	// must not call Close. It may be nil.
	RoutesChanged func(topics []string)
	// RouteForgotten is called by the loop when it drops the route of a deleted topic; nil = none.
	RouteForgotten func(topic string)
}

const (
	defaultInterval = 30 * time.Second
	defaultRetry    = time.Second
	callTimeout     = 3 * time.Second // of one call to one server. Java: mqClientApiTimeout
	connectTimeout  = 3 * time.Second // Java: connectTimeoutMillis
)

// Client finds topics and brokers for one Producer, Consumer or Admin. Safe
// for concurrent use.
type Client struct {
	cfg    Config
	life   context.Context // ends with Close
	cancel context.CancelFunc
	ended  chan struct{} // closed when the first Close is done

	running sync.WaitGroup // the loop, and the work of flights

	suspect chan struct{} // 1 slot: routes may have changed

	mu      sync.Mutex // guards what follows, and additions to running
	started bool
	closed  bool
	err     error // what the first Close returned

	names     *nameServers
	brokers   *pool
	lookups   flights[*Route]
	renewals  flights[bool]
	beats     turns    // of heartbeats to brokers
	redials   sync.Map // addresses that RedialMasters is dialling
	lookupSeq atomic.Uint64
	routing   sync.Mutex // serializes new routes and forgetBrokers; taken before the locks of the tables
	routes    topicTable[*cachedRoute]
	addresses table[protocol.BrokerData] // by broker name, as the latest route has it
	owners    table[owner]               // by address; changed only within a change of addresses
	silent    table[time.Time]           // by address: brokers whose last dial failed, and when
	watched   topicTable[struct{}]       // topics that the loop looks up although they may have no route yet
}

// New creates a client and starts nothing. The client works before Start, but without the loop.
func New(cfg Config) *Client {
	cfg.NameServers = slices.Clone(cfg.NameServers)
	if cfg.RouteRefresh <= 0 {
		cfg.RouteRefresh = defaultInterval
	}
	if cfg.Heartbeat <= 0 {
		cfg.Heartbeat = defaultInterval
	}
	if cfg.RouteRetry <= 0 {
		cfg.RouteRetry = min(defaultRetry, cfg.RouteRefresh)
	}
	c := &Client{cfg: cfg, ended: make(chan struct{}), suspect: make(chan struct{}, 1)}
	c.life, c.cancel = context.WithCancel(context.Background())
	c.names = newNameServers(c, cfg.NameServers)
	c.brokers = &pool{c: c, dial: c.dialBroker}
	return c
}

// Start begins the loop: routes are refreshed every RouteRefresh and brokers
// heartbeated every Heartbeat, both counted from now. A second Start, and one
// after Close, do nothing. It does not block.
func (c *Client) Start() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.started || c.closed {
		return
	}
	c.started = true
	c.running.Go(c.routeLoop)
	c.running.Go(c.beatLoop)
}

// Close ends the loop and all sessions, fails calls in flight, and returns when all its goroutines
// have exited. A second Close waits for the first and returns the same. Later calls of other
// methods that need a server return protocol.ErrClosed.
func (c *Client) Close() error {
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	c.mu.Unlock()
	if !first {
		<-c.ended
		return c.err
	}
	c.cancel()
	err := errors.Join(c.brokers.close(), c.names.pool.close())
	c.running.Wait()
	c.err = err
	close(c.ended)
	return err
}

// AddNameServer adds a name server. A known one is not added again, but its back-off ends.
func (c *Client) AddNameServer(addr string) { c.names.add(addr) }

// HasNameServer reports whether the client uses the name server at addr.
func (c *Client) HasNameServer(addr string) bool {
	c.names.mu.Lock()
	defer c.names.mu.Unlock()
	return slices.ContainsFunc(c.names.list, func(s *nameServer) bool { return s.addr == addr })
}

// Node returns the name under which the client dials.
func (c *Client) Node() string { return c.cfg.Node }

// beatLoop, like routeLoop, runs until Close. They are separate, so that a slow name server does
// not make brokers believe that the client has died.
func (c *Client) beatLoop() {
	node.Every(c.life, c.cfg.Heartbeat, func(ctx context.Context, _ time.Time) {
		if err := c.HeartbeatAll(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Warn("heartbeat failed", "err", err)
		}
	})
}

// begin counts shared work that is about to run. It is false after Close.
func (c *Client) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.running.Add(1)
	return true
}

func (c *Client) errClosed() error {
	return fmt.Errorf("client %s: %w", c.cfg.Node, protocol.ErrClosed)
}

// IsServerError reports whether err is a server's response, not a transport failure.
func IsServerError(err error) bool {
	var e *protocol.Error
	return errors.As(err, &e)
}

// ErrorCode returns the response code in err, or 0 if no server responded.
func ErrorCode(err error) protocol.Code {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		return e.Code
	}
	return 0
}

// contextError returns the context error that err carries, nil if none.
func contextError(err error) error {
	for _, e := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, e) {
			return e
		}
	}
	return nil
}

// unreachable is an error with its own text that matches protocol.ErrUnreachable, and the context
// error if cause carries one. The caller's request was not sent.
func unreachable(cause error, format string, args ...any) error {
	is := []error{protocol.ErrUnreachable}
	if ended := contextError(cause); ended != nil {
		is = append(is, ended)
	}
	return protocol.Tagged(fmt.Sprintf(format, args...), is...)
}
