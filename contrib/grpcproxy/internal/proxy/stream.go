package proxy

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of the checks that wait for one stream. A broker sends up to 1,000 at once.
const (
	maxChecks     = 2048
	maxCheckBytes = 32 << 20
)

// Stream is a client's telemetry stream, which carries transaction checks and takeovers of lite topics.
type Stream struct {
	s      *Session
	checks chan *protocol.CheckTransactionStateRequest // capacity maxChecks
	bytes  atomic.Int64                                // of the records in checks

	lost    map[string]bool // lite topics that were taken over; guarded by s.mu
	hasLost chan struct{}   // capacity 1
}

// OpenStream directs the client's checks to a new stream. It does not keep the session alive.
func (s *Session) OpenStream(ctx context.Context) *Stream {
	st := &Stream{s: s, checks: make(chan *protocol.CheckTransactionStateRequest, maxChecks),
		lost: make(map[string]bool), hasLost: make(chan struct{}, 1)}
	s.mu.Lock()
	if s.stream != nil {
		s.leases.streamEnded()
	}
	s.stream = st
	s.detached.Store(false)
	publishes := len(s.publishes) > 0
	s.mu.Unlock()
	if publishes {
		s.announce(ctx)
	}
	return st
}

func (s *Session) hasStream() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stream != nil
}

// Checks delivers the brokers' checks. Pass each one to Decode.
func (st *Stream) Checks() <-chan *protocol.CheckTransactionStateRequest { return st.checks }

// Takeovers signals that NextTakeover may have a name.
func (st *Stream) Takeovers() <-chan struct{} { return st.hasLost }

// NextTakeover returns a lite topic that the client has lost, or "".
func (st *Stream) NextTakeover() string {
	st.s.mu.Lock()
	defer st.s.mu.Unlock()
	for name := range st.lost {
		delete(st.lost, name)
		node.Signal(st.hasLost)
		return name
	}
	return ""
}

func (st *Stream) addTakeover(name string) {
	st.s.mu.Lock()
	defer st.s.mu.Unlock()
	st.lost[strings.Clone(name)] = true
	node.Signal(st.hasLost)
}

// Ended is closed when the session ends.
func (st *Stream) Ended() <-chan struct{} { return st.s.tasks.Context().Done() }

// Decode returns the message of a check.
func (st *Stream) Decode(q *protocol.CheckTransactionStateRequest) (*message.Ext, error) {
	st.bytes.Add(-int64(len(q.Record)))
	st.s.transactions.put(q.Topic, q.TransactionID, prepared{q.BrokerName, q.TableIndex, q.Position, true})
	return st.s.codec.DecodeExt(q.Record, q.BrokerName, q.Topic)
}

// Lost reports that the stream has ended. Unless it was replaced, the client may have crashed,
// so its messages expire after lostDelay if it sends no request.
func (st *Stream) Lost(ctx context.Context) {
	s := st.s
	s.mu.Lock()
	current, topics := s.stream == st, slices.Collect(maps.Keys(s.publishes))
	if current {
		s.stream = nil
		s.leases.streamEnded()
		s.detached.Store(true)
		s.absent.Store(true)
	}
	s.mu.Unlock()
	if !current || s.tasks.Context().Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	s.extend(ctx, s.leases.all(), lostDelay, false)
	for _, topic := range topics {
		s.client.Unregister(ctx, topic, "")
	}
	s.mu.Lock()
	reopened := s.stream != nil
	s.mu.Unlock()
	if reopened {
		s.announce(ctx)
	}
}

// enqueueCheck does not block. The broker repeats a dropped check.
func (s *Session) enqueueCheck(q *protocol.CheckTransactionStateRequest) {
	s.mu.Lock()
	st, publishes := s.stream, s.publishes[q.Topic] // a remoting producer's group may be named like a topic
	s.mu.Unlock()
	if st == nil || !publishes || s.caller.Authorize(access.Publish, q) != nil {
		return
	}
	size := int64(len(q.Record))
	if st.bytes.Add(size)-size < maxCheckBytes {
		select {
		case st.checks <- protocol.Detached(q):
			return
		default:
		}
	}
	st.bytes.Add(-size)
	s.log.Warn("transaction check dropped: the gRPC client does not read its stream", "transaction", truncate.Name(q.TransactionID))
}
