package produce

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Config is a validated pocketmq.ProducerConfig with defaults filled in.
type Config struct {
	Group  string
	Client client.Config // only a proxy sets HeartbeatData and Peer
	Keys   *message.UniqKeys

	SendTimeout        time.Duration
	ElectionWait       time.Duration // added to SendTimeout while a broker group with failover has no master
	AttemptTimeout     time.Duration // 0 = see attemptEnd
	Retries            int           // -1 = none
	CompressOver       int           // bytes; -1 = never
	Compression        message.Compression
	MaxMessageSize     int
	DefaultTopicQueues int // 0 = sends create no topic
	MaxInFlight        int
	MaxInFlightBytes   int64
	DisableBatching    bool
	Sharing            Sharing
	RotateEach         bool // shared sends choose their queue one by one, and not in runs
	Fault              fault.Config

	Intercept        Interceptor // nil = none
	CheckTransaction func(context.Context, *message.Ext) (protocol.TransactionState, error)

	// InjectedLoss reports whether an injected fault may lose a request, or delay it by left or more; nil = never.
	InjectedLoss func(q protocol.Info, left time.Duration) bool

	// OnAvoided reports that the producer begins to avoid a broker. It must not block.
	OnAvoided func(broker string, latency time.Duration, until time.Time, failure error)
}

// Result locates a stored message. It is part of the send's state, so callers copy it.
type Result struct {
	MsgID, OffsetMsgID string
	MsgIDs             []string // of a batch
	Queue              message.Queue
	QueueOffset        int64
	RecallHandle       string
	Region             string
	TraceOn            bool
	State              protocol.TransactionState // of a transaction

	of *outgoing // that holds it
}

// Status holds a producer's counters.
type Status struct {
	Sent, Failed, Retried int64
	InFlight              int
	LateReplies           int64
}

// Producer implements pocketmq.Producer, which documents the methods.
type Producer struct {
	Life node.Lifecycle
	cfg  Config
	log  *slog.Logger

	client  *client.Client
	codec   *message.Codec
	release func() // frees the claimed client ID

	requests     requests
	electing     sync.Map // the names of broker groups that are known to have failover
	faults       faultStrategy
	rotations    sync.Map     // topic -> *rotation
	setbacks     atomic.Int64 // failed attempts and avoided brokers; each ends the bursts
	timerBrokers sync.Map     // addresses of brokers known to have timers
	batchLimits  sync.Map     // broker group -> loweredLimit
	window       window
	pipeline     pipeline
	shared       sharedRequests
	bodies       bodyBuffers
	outgoings    sync.Pool       // of *outgoing; see Result.Release
	asyncSends   sync.Pool       // of *asyncSend
	ctx          context.Context // ends with Close
	cancel       context.CancelFunc
	sends        node.InFlight // an asynchronous send counts until its callback returns
	draining     atomic.Bool   // set by Shutdown to refuse new sends

	// These are nil without CheckTransaction.
	transactions *transactions
	checks       *checkQueue
	checkers     *node.Tasks

	sent, failed, retried, inFlight atomic.Int64
	Metrics                         Metrics
}

// Init configures a zero Producer.
func (p *Producer) Init(cfg Config) {
	if cfg.Client.HeartbeatData == nil {
		beat := &protocol.HeartbeatRequest{ClientID: cfg.Client.Node, Producers: []string{cfg.Group}}
		cfg.Client.HeartbeatData = func() *protocol.HeartbeatRequest { return beat }
		cfg.Client.PeerFor = func(addr string) protocol.Handler { return peer{p, addr} }
	}
	cfg.Client.FollowsMasters = true
	p.requests.prefix = rand.Text() + "-"
	p.cfg, p.log = cfg, cfg.Client.Logger
	p.window = newWindow(cfg.MaxInFlight, cfg.MaxInFlightBytes)
	p.pipeline = pipeline{p: p, lanes: make(map[laneID]*lane), streams: make(map[stream]streamTail), watches: make(map[<-chan struct{}]*watch)}
	p.shared.latest = make(map[destination]*sharedRequest)
	p.outgoings.New = func() any { return &outgoing{pool: &p.outgoings} }
	p.asyncSends.New = func() any { return new(asyncSend) }
	p.Life.Name = "producer " + cfg.Client.Node
	p.SetFault(cfg.Fault)
}

// ID returns the client ID.
func (p *Producer) ID() string { return p.cfg.Client.Node }

// Client returns the routes and sessions of a started producer.
func (p *Producer) Client() *client.Client { return p.client }

// Start claims the client ID and starts the background work.
func (p *Producer) Start(ctx context.Context) error {
	return p.Life.Start(ctx, func(context.Context) error {
		release, err := p.cfg.Client.Transport.Claim(p.cfg.Group, p.ID())
		if err != nil {
			return err
		}
		p.release = release
		p.codec = message.NewCodec()
		p.ctx, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
		p.cfg.Client.RouteForgotten = func(topic string) { p.rotations.Delete(topic) }
		p.client = client.New(p.cfg.Client)
		if p.cfg.CheckTransaction != nil {
			p.startChecks()
		}
		p.client.Start()
		p.faults.start(p.ctx, p.detect)
		return nil
	})
}

// Shutdown waits for sends in flight, then closes.
func (p *Producer) Shutdown(ctx context.Context) error {
	if p.Life.Check() == nil {
		p.draining.Store(true)
		select {
		case <-p.sends.Idle():
			p.client.Unregister(ctx, p.cfg.Group, "")
		case <-ctx.Done():
		case <-p.ctx.Done():
		}
	}
	return p.Close()
}

// Close cancels sends in flight and waits for their callbacks.
func (p *Producer) Close() error {
	callbacks := func() error {
		err := node.WaitUserCode(p.sends.Idle())
		if err == nil {
			p.checkers.Stop(nil)
		}
		return err
	}
	return p.Life.Close(func() error {
		p.cancel()
		p.faults.close()
		err := errors.Join(p.client.Close(), callbacks())
		p.release()
		if err == nil {
			p.codec.Close()
		}
		return err
	}, callbacks)
}

// Status returns a snapshot.
func (p *Producer) Status() Status {
	return Status{Sent: p.sent.Load(), Failed: p.failed.Load(), Retried: p.retried.Load(),
		InFlight: int(p.inFlight.Load()), LateReplies: p.requests.late.Load()}
}

// begin registers a send, unless the producer is not running or is draining.
func (p *Producer) begin() error {
	p.sends.Enter()
	err := p.Life.Check()
	if err == nil && p.draining.Load() {
		err = p.Life.ErrClosed()
	}
	if err != nil {
		p.sends.Leave()
	}
	return err
}

// Send delivers one message.
func (p *Producer) Send(ctx context.Context, m *message.Message, to Target) (*Result, error) {
	m, observer, err := p.interceptOne(ctx, m, false)
	if err != nil {
		return nil, err
	}
	return observer.notify(p.sendOne(ctx, m, to))
}

// SendSelect is Send to the queue that s chooses. Only here does m escape to the heap.
func (p *Producer) SendSelect(ctx context.Context, m *message.Message, s Selector) (*Result, error) {
	m, observer, err := p.interceptOne(ctx, m, false)
	if err != nil {
		return nil, err
	}
	return observer.notify(p.sendOne(ctx, m, Target{selector: s, message: m}))
}

func (p *Producer) sendOne(ctx context.Context, m *message.Message, to Target) (*Result, error) {
	return p.send(ctx, func() (*outgoing, error) {
		out, err := p.prepare(m, to)
		if err == nil {
			out.shareable = p.inFlight.Load() >= shareFrom-1 && p.cfg.Sharing != ShareNothing && p.mayShareBatch(m)
		}
		return out, err
	})
}

// SendBatch delivers messages to one queue in one request.
func (p *Producer) SendBatch(ctx context.Context, ms []*message.Message) (*Result, error) {
	ms, observer, err := p.intercept(ctx, ms, false)
	if err != nil {
		return nil, err
	}
	buf := p.bodies.get()
	defer p.bodies.put(buf)
	return observer.notify(p.send(ctx, func() (*outgoing, error) { return p.prepareBatch(ms, buf) }))
}

// SendOneway makes one attempt and does not wait for a response.
func (p *Producer) SendOneway(ctx context.Context, m *message.Message) error {
	m, observer, err := p.interceptOne(ctx, m, false)
	if err != nil {
		return err
	}
	_, err = observer.notify(p.send(ctx, func() (*outgoing, error) {
		out, err := p.prepare(m, Target{})
		if err == nil {
			out.req.Oneway = true
		}
		return out, err
	}))
	return err
}

func (p *Producer) send(ctx context.Context, prepare func() (*outgoing, error)) (*Result, error) {
	if err := p.begin(); err != nil {
		return nil, err
	}
	defer p.sends.Leave()
	out, err := prepare()
	if err != nil {
		return p.count(nil, err)
	}
	return p.count(p.deliver(ctx, out))
}

// count adds a finished send to the status.
func (p *Producer) count(res *Result, err error) (*Result, error) {
	if res != nil || err == nil {
		p.sent.Add(1)
	} else {
		p.failed.Add(1)
	}
	return res, err
}
