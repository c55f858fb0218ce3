package msgtrace

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// DefaultTopic is RocketMQ's trace topic. Apache's brokers create it if traceTopicEnable
// is set.
const DefaultTopic = "RMQ_SYS_TRACE_TOPIC"

// Limits of a Tracer.
const (
	maxQueued    = 4096    // records; more are dropped
	maxBodyBytes = 128_000 // a trace message takes no further record beyond these
	maxKeyBytes  = 8 << 10
)

// Config configures a Tracer.
type Config struct {
	Topic  string       // the trace topic; "" = DefaultTopic
	Logger *slog.Logger // for traces that could not be stored; nil = silent
}

// Tracer provides the interceptors and stores their records in the background. Any
// number of clients may share one. Safe for concurrent use. Java: AsyncTraceDispatcher.
type Tracer struct {
	cfg      Config
	producer *pocketmq.Producer
	queue    chan Record
	dropped  atomic.Int64
	drain    context.CancelFunc // makes run return once the queue is empty
	abort    context.CancelFunc // fails its sends
	done     chan struct{}
}

// New starts a Tracer that sends with p, which must stay open until Shutdown has returned.
func New(p *pocketmq.Producer, cfg Config) (*Tracer, error) {
	cfg.Topic = cmp.Or(cfg.Topic, DefaultTopic)
	if err := message.ValidateTopic(cfg.Topic); err != nil {
		return nil, fmt.Errorf("%w: msgtrace.Config.Topic: %w", pocketmq.ErrInvalidConfig, err)
	}
	if p == nil {
		return nil, fmt.Errorf("%w: msgtrace.New needs a producer", pocketmq.ErrInvalidConfig)
	}
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	t := &Tracer{cfg: cfg, producer: p, queue: make(chan Record, maxQueued), done: make(chan struct{})}
	ctx, abort := context.WithCancel(context.Background())
	accepting, drain := context.WithCancel(ctx)
	t.abort, t.drain = abort, drain
	go t.run(ctx, accepting.Done())
	return t, nil
}

// Shutdown stores the queued records until ctx ends, and stops the Tracer.
func (t *Tracer) Shutdown(ctx context.Context) error {
	t.drain()
	defer context.AfterFunc(ctx, t.abort)()
	<-t.done
	t.abort()
	return ctx.Err()
}

// Dropped returns how many records were lost to a full queue or a failed send.
func (t *Tracer) Dropped() int64 { return t.dropped.Load() }

// Send is a pocketmq.SendInterceptor.
func (t *Tracer) Send(_ context.Context, s pocketmq.SendInfo) (func(pocketmq.SendOutcome), error) {
	if s.Messages[0].Topic == t.cfg.Topic {
		return nil, nil
	}
	began := time.Now()
	return func(o pocketmq.SendOutcome) {
		if o.Result == nil || !o.TraceOn {
			return
		}
		res, positions := o.Result, strings.Split(o.Result.OffsetMsgID, ",")
		for i, m := range s.Messages {
			r := Record{
				Kind: Sent, Time: began, Took: time.Since(began), Success: res.Status == pocketmq.SendOK, Region: o.Region, Group: s.Group,
				Topic: res.Queue.Topic, MsgID: res.MsgID, Tag: m.Tag, Keys: strings.Join(m.Keys, " "), BodySize: len(m.Body),
				OffsetMsgID: positions[min(i, len(positions)-1)],
			}
			if res.MsgIDs != nil {
				r.MsgID = res.MsgIDs[i]
			}
			if host, _, err := message.ParseOffsetMsgID(r.OffsetMsgID); err == nil {
				r.StoreHost = host.String()
			}
			switch {
			case s.Transactional:
				r.Type = 1
			case m.DelayLevel != 0 || m.Delay != 0 || !m.DeliverAt.IsZero():
				r.Type = 3
			}
			t.add(r)
			if s.Transactional {
				r.Kind = TransactionEnded
				r.Time = time.Now()
				r.Type = 2
				r.TransactionID = res.TransactionID
				r.Decision = decision(res.TransactionState)
				t.add(r)
			}
		}
	}, nil
}

func decision(s pocketmq.TransactionState) string {
	switch s {
	case pocketmq.TransactionCommit:
		return "COMMIT_MESSAGE"
	case pocketmq.TransactionRollback:
		return "ROLLBACK_MESSAGE"
	}
	return "UNKNOW" // RocketMQ's spelling
}

// Consume is a pocketmq.ConsumeInterceptor. Any error counts as a failure of all the
// call's messages.
func (t *Tracer) Consume(ctx context.Context, c pocketmq.ConsumeInfo, next func(context.Context) error) error {
	var records []Record
	began, callID := time.Now(), rand.Text()
	for _, m := range c.Messages {
		if m.Topic != t.cfg.Topic && m.Property(message.PropTraceOn) != "false" {
			r := Record{
				Kind: HandlerStarted, Time: began, Region: m.Property(message.PropMsgRegion), Group: c.Group, CallID: callID,
				MsgID: m.MsgID, Retries: m.ReconsumeTimes, Keys: strings.Join(m.Keys, " "),
			}
			t.add(r)
			records = append(records, r)
		}
	}
	code := 2 // unless next returns
	defer func() {
		for _, r := range records {
			r.Kind = HandlerEnded
			r.Took = time.Since(began)
			r.Success = code == 0
			r.ResultCode = code
			t.add(r)
		}
	}()
	err := next(ctx)
	code = 0
	if err != nil {
		code = 4
	}
	return err
}

func (t *Tracer) add(r Record) {
	select {
	case t.queue <- r:
	default:
		t.dropped.Add(1)
	}
}

// run sends whatever is queued, one message at a time.
func (t *Tracer) run(ctx context.Context, draining <-chan struct{}) {
	defer close(t.done)
	for {
		select {
		case r := <-t.queue:
			t.store(ctx, r)
		case <-draining:
			for n := len(t.queue); n > 0 && len(t.queue) > 0; {
				n -= t.store(ctx, <-t.queue)
			}
			return
		}
	}
}

// store sends r and the records queued behind it, and returns their number. The keys of
// the trace message are the IDs and keys of the traced ones.
func (t *Tracer) store(ctx context.Context, r Record) int {
	m := &pocketmq.Message{Topic: t.cfg.Topic}
	n := 0
	keyBytes := 0
	for ; ; r = <-t.queue {
		n++
		m.Body = r.appendTo(m.Body)
		keys := r.MsgID
		if len(r.Keys) <= maxKeyBytes {
			keys += " " + r.Keys
		}
		m.Keys, keyBytes = append(m.Keys, strings.Fields(keys)...), keyBytes+len(keys)
		if len(t.queue) == 0 || len(m.Body) >= maxBodyBytes || keyBytes >= maxKeyBytes {
			break
		}
	}
	slices.Sort(m.Keys)
	m.Keys = slices.Compact(m.Keys)
	if res, err := t.producer.Send(ctx, m); res == nil {
		t.dropped.Add(int64(n))
		t.cfg.Logger.Warn("message traces not stored", "topic", t.cfg.Topic, "records", n, "err", err)
	}
	return n
}
