package proxy

import (
	"context"
	"runtime"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/protocol"
)

// sharedAcks lets a client's concurrent acknowledgements share a request. The SDKs make one call per
// message. No caller waits for an earlier request.
type sharedAcks struct {
	mu   sync.Mutex // guards open, and the acks of its batches
	open map[ackTarget]*ackBatch
}

type ackTarget struct{ broker, group, topic string }

// ackBatch is one request. Its first caller sends it.
type ackBatch struct {
	acks    []protocol.Ack
	done    chan struct{} // closed when the rest is set
	served  bool
	refused []int // indexes in acks
}

// join adds an acknowledgement to the open batch of its target, and returns its index.
func (s *sharedAcks) join(to ackTarget, ack protocol.Ack) (*ackBatch, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open == nil {
		s.open = make(map[ackTarget]*ackBatch)
	}
	b := s.open[to]
	if b == nil || len(b.acks) == protocol.MaxBatchAcks {
		b = &ackBatch{done: make(chan struct{})}
		s.open[to] = b
	}
	b.acks = append(b.acks, ack)
	return b, len(b.acks) - 1
}

func (s *sharedAcks) close(to ackTarget, b *ackBatch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open[to] == b {
		delete(s.open, to)
	}
}

// acknowledge sends alone what no batch has acknowledged, so each caller gets its own error.
func (s *Session) acknowledge(ctx context.Context, ack protocol.Ack) (err error) {
	cfg := &s.proxy.cfg
	mayHaveFault := cfg.MayHaveFault == nil || cfg.MayHaveFault(protocol.CodeAckMessage) || cfg.MayHaveFault(protocol.CodeBatchAck)
	alone := cfg.Policy.CheckExpiry || mayHaveFault // a fault acts on single acknowledgements
	if alone || !s.acknowledgeShared(ctx, ack) {
		_, err = produce.CallMaster(ctx, &s.producer, ack.Receipt.BrokerName, &protocol.AckMessageRequest{Ack: ack})
	}
	return err
}

func (s *Session) acknowledgeShared(ctx context.Context, ack protocol.Ack) (acknowledged bool) {
	to := ackTarget{ack.Receipt.BrokerName, ack.Group, ack.Topic}
	b, own := s.acks.join(to, ack)
	if own == 0 {
		runtime.Gosched() // lets the calls that have arrived join
		s.acks.close(to, b)
		if addr, ok := s.client.MasterAddr(to.broker); ok && len(b.acks) > 1 {
			limited, cancel := context.WithTimeout(ctx, callTimeout)
			if resp, _ := client.Call(limited, s.client, addr, &protocol.BatchAckRequest{Acks: b.acks}); resp != nil { // also if some are refused
				b.served, b.refused = true, resp.Refused
			}
			cancel()
		}
		close(b.done)
	}
	select {
	case <-b.done:
		return b.served && !slices.Contains(b.refused, own)
	case <-ctx.Done():
		return false
	}
}
