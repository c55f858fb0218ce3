package chaos

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/pocketmq/pocketmq/internal/faultinject/inject"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Broker is what faults need of one running broker. Values are comparable.
type Broker interface {
	Env() *node.Env
	// NextOffset returns the offset of a queue's next message.
	NextOffset(topic string, queue int) int64
	// Reader describes a consumer group that reads a queue. session is nil for POP.
	Reader(group, topic string, queue int, session *node.Session) Reader
	// Members returns the members of a consumer group by client ID, also after a restart.
	Members(group string) map[string]protocol.Handler
	// CheckTransaction checks a prepared message twice, and returns the number of responses.
	CheckTransaction(ctx context.Context, position int64, sender *node.Session) int
	// HasOfficialClients reports whether a remoting client other than PocketMQ's is connected.
	HasOfficialClients() bool
	// HasLocks reports whether an orderly consumer holds a queue lock.
	HasLocks() bool
	// Quiesce refuses further pops, and waits for the sends and pops in flight.
	Quiesce(context.Context)
}

// Reader is the state of a consumer group at a read.
type Reader struct {
	Committed int64
	Member    string // the client ID if it gets the queue by rebalancing, else ""
	Orderly   bool
}

// Config connects an Engine to its Cluster.
type Config struct {
	// Disconnect resets a session's connection to a broker. It is nil without link faults.
	Disconnect func(s *node.Session, broker string)
	// Restart calls begin and restarts the master of a broker group, or returns why it cannot. It is
	// nil outside a Cluster.
	Restart func(ctx context.Context, group string, begin func()) error
	// OwnFaults reports whether the test has injected faults itself, which may need a send's retries.
	OwnFaults func() bool
	OnFault   func(Fault)
}

// Fault is an injected fault. pocketmq.ChaosInjected documents the fields.
type Fault struct {
	Time                     time.Time
	Node, Kind, Topic, MsgID string
	Number                   int
	Text                     string
}

// maxFaults limits the list of faults. Later ones only reach Config.OnFault.
const maxFaults = 1000

// Engine holds the chaos of one Cluster. A nil Engine is off.
type Engine struct {
	cfg  Config
	run  atomic.Pointer[run] // nil while off
	pins *semaphore.Weighted // a restart takes all of it

	mu     sync.Mutex // guards the fields below, and those of each run
	faults []injected
	copies map[identity]int // records beyond the first that faults have caused
}

// Hooks is an Engine as the parts of one broker call it. The zero value is off.
type Hooks struct {
	*Engine
	Broker Broker
}

// run is the state of one setting.
type run struct {
	*Engine
	spec  Spec
	tasks *node.Tasks

	topics     map[string]*topic
	reassigned map[string]*reassignment // by consumer group
	heldUntil  map[string]time.Time     // by consumer group
	broken     map[*node.Session]bool   // by a disconnect
	noRetries  map[*node.Session]bool   // they have made sends that a client does not repeat
	orderly    bool                     // a consumer group with queue locks has been reassigned
	restarts   int                      // changes with each restart
	restarting Broker                   // nil outside a restart
}

// New returns an Engine that is off.
func New(cfg Config) *Engine {
	return &Engine{cfg: cfg, pins: semaphore.NewWeighted(math.MaxInt64), copies: make(map[identity]int)}
}

// Set ends the faults in progress, and applies s to the next messages, numbered from 1. It must
// not run concurrently with itself or with a restart that has begun.
func (e *Engine) Set(ctx context.Context, s Spec) error {
	if s.named && s.kinds.has(disconnect) && e.cfg.Disconnect == nil {
		return fmt.Errorf("chaos %v: a custom Transport has no link faults; leave out disconnect: %w", s, protocol.ErrNotSupported)
	}
	if s.named && s.kinds.has(restart) && e.cfg.Restart == nil {
		return fmt.Errorf("chaos %v: a broker outside a cluster cannot restart itself; leave out restart: %w", s, protocol.ErrNotSupported)
	}
	e.Stop()
	if s.On() {
		e.run.Store(&run{
			Engine: e, spec: s, tasks: node.NewTasks(context.WithoutCancel(ctx)),
			topics: make(map[string]*topic), broken: make(map[*node.Session]bool), noRetries: make(map[*node.Session]bool),
			reassigned: make(map[string]*reassignment), heldUntil: make(map[string]time.Time),
		})
	}
	return nil
}

// Stop turns chaos off and joins its goroutines.
func (e *Engine) Stop() {
	e.mu.Lock()
	r := e.run.Swap(nil)
	e.mu.Unlock()
	if r != nil {
		r.tasks.Stop(nil)
	}
}

// Reset forgets all faults and messages, and keeps the setting.
func (e *Engine) Reset(ctx context.Context) {
	_ = e.Set(ctx, e.Spec()) // it has accepted this setting before
	e.mu.Lock()
	defer e.mu.Unlock()
	e.faults = nil
	clear(e.copies)
}

// On reports whether chaos is on.
func (e *Engine) On() bool { return e.current() != nil }

// Spec returns the setting.
func (e *Engine) Spec() Spec {
	if r := e.current(); r != nil {
		return r.spec
	}
	return Spec{}
}

// Serve serves a request subject to the faults.
func (e Hooks) Serve(ctx context.Context, s *node.Session, q protocol.Request, serve inject.ServeFunc) (any, error) {
	r, b := e.current(), e.Broker
	if r == nil {
		return serve(ctx, q)
	}
	switch q := q.(type) {
	case *protocol.SendMessageRequest:
		return r.send(ctx, b, s, q, serve)
	case *protocol.GetConsumerListRequest:
		return r.listMembers(ctx, b, s, q, serve)
	case *protocol.QueryAssignmentRequest:
		if a := r.noteQuery(q.Group, q.ClientID); a != nil && a.from == q.ClientID {
			return &protocol.QueryAssignmentResponse{Decided: true}, nil
		}
	case *protocol.DeleteTopicRequest:
		e.mu.Lock()
		delete(r.topics, q.Topic)
		e.mu.Unlock()
	}
	return serve(ctx, q)
}

// Delays reports whether a fault in progress may keep a consumer group from its messages.
func (e *Engine) Delays(group string) bool {
	r := e.current()
	if r == nil {
		return false
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return r.restarting != nil || r.reassigned[group] != nil || time.Now().Before(r.heldUntil[group])
}

// WithoutRestarts waits for a restart in progress, and prevents others while f runs.
func (e *Engine) WithoutRestarts(ctx context.Context, f func(context.Context) error) error {
	if !e.pins.TryAcquire(1) {
		if err := e.pins.Acquire(ctx, 1); err != nil {
			return err
		}
	}
	defer e.pins.Release(1)
	return f(ctx)
}

// CopyFilter returns a function to call with each message of a list. It reports whether the
// message repeats an earlier one because of a fault.
func (e *Engine) CopyFilter() func(*message.Ext) bool {
	type listed struct {
		identity
		in string // its topic, or one of a consumer group
	}
	seen := make(map[listed]int)
	return func(m *message.Ext) bool {
		topic := m.Topic
		if message.HoldsCopies(topic) {
			topic = m.Property(message.PropRetryTopic)
		}
		at := listed{identify(topic, m.Property(message.PropUniqKey), m.Body), m.Queue.Topic}
		e.mu.Lock()
		defer e.mu.Unlock()
		copies := e.copies[at.identity]
		if len(e.faults) > 0 && message.HoldsCopies(at.in) && at.key != "" {
			copies = math.MaxInt - 1 // a rebalance or restart repeats any message, and each delivery may fail
		}
		if copies > 0 {
			seen[at]++
		}
		return seen[at] > 1 && seen[at] <= 1+copies
	}
}

func (e *Engine) current() *run {
	if e == nil {
		return nil
	}
	return e.run.Load()
}

// spawn starts a task, unless the run has ended.
func (r *run) spawn(f func(context.Context)) (started bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current() != r {
		return false
	}
	r.tasks.Go(f)
	return true
}

// report records a fault. The text continues a sentence whose subject is the message.
func (r *run) report(b Broker, m *tracked, k kinds, format string, args ...any) {
	f := Fault{
		Time: time.Now(), Node: b.Env().Node(), Kind: k.names()[0], Topic: m.topic, MsgID: m.key, Number: m.number,
		Text: fmt.Sprintf("Message %d of topic %s%s %s.", m.number, m.topic, m.label, fmt.Sprintf(format, args...)),
	}
	r.mu.Lock()
	if len(r.faults) < maxFaults {
		r.faults = append(r.faults, injected{f, k, m, r.spec})
	}
	r.mu.Unlock()
	r.cfg.OnFault(f)
}
