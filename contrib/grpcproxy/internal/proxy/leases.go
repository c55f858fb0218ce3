package proxy

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	leaseTime     = time.Minute      // the invisible time of a push consumer's messages; renewed after a third
	maxLeaseAge   = 3 * time.Hour    // Java: renewMaxTimeMillis
	maxLeases     = 16384            // of one client; the SDKs cache 1,024 messages by default
	handBackDelay = time.Second      // after a client's shutdown, for its last acknowledgements
	lostDelay     = 10 * time.Second // after the loss of its stream
	renewCalls    = 8                // concurrent, per broker
)

// leases are the messages that a push consumer has not settled. The SDKs leave their renewal
// to the proxy. A renewal keeps the receipt, so the client's handle stays valid.
type leases struct {
	mu     sync.Mutex // guards the rest
	held   map[leaseKey]lease
	latest map[assignment]*response // until the next receive
}

// leaseKey names a message. A redelivery replaces its lease.
type leaseKey struct {
	group, topic, broker string
	queue                int
	offset               int64
}

type lease struct {
	ack            protocol.Ack
	since, renewed time.Time
	response       *response
}

func keyOf(a protocol.Ack) leaseKey {
	return leaseKey{a.Group, a.Topic, a.Receipt.BrokerName, a.Receipt.QueueID, a.Receipt.Offset}
}

func (l *leases) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.held)
}

// add notes a message of a response.
func (l *leases) add(a protocol.Ack, at assignment, r *response) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.held == nil {
		l.held, l.latest = make(map[leaseKey]lease), make(map[assignment]*response)
	}
	if len(r.acks) == 0 {
		l.latest[at], r.alone = r, len(l.held) == 0
	}
	now := time.Now()
	l.held[keyOf(a)], r.acks = lease{a, now, now, r}, append(r.acks, a)
}

// update edits the lease of a's delivery, and keeps it if edit returns true.
func (l *leases) update(a protocol.Ack, edit func(*lease) (keep bool)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch held, ok := l.held[keyOf(a)]; {
	case !ok || !held.ack.Receipt.PopTime.Equal(a.Receipt.PopTime):
	case edit(&held):
		l.held[keyOf(a)] = held
	default:
		delete(l.held, keyOf(a))
	}
}

func (l *leases) drop(a protocol.Ack) { l.update(a, func(*lease) bool { return false }) }

func (l *leases) isPrefetched(a protocol.Ack) (prefetched bool) {
	l.update(a, func(held *lease) bool {
		prefetched = held.response.prefetched
		return true
	})
	return prefetched
}

func (l *leases) holds(a protocol.Ack) (held bool) {
	l.update(a, func(*lease) bool {
		held = true
		return true
	})
	return held
}

// all returns the leases, which stay.
func (l *leases) all() (all []protocol.Ack) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, held := range l.held {
		all = append(all, held.ack)
	}
	return all
}

// due returns the leases to renew, and removes those that are too old.
func (l *leases) due(now time.Time) (due []protocol.Ack) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for key, held := range l.held {
		if now.Sub(held.since) >= maxLeaseAge {
			delete(l.held, key)
		} else if now.Sub(held.renewed) >= leaseTime/3 {
			due = append(due, held.ack)
		}
	}
	return due
}

func (s *Session) renew(ctx context.Context, now time.Time) {
	if s.absent.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sweepInterval)
	defer cancel()
	s.extend(ctx, s.leases.missed(now), 0, true)
	s.extend(ctx, s.leases.due(now), leaseTime, false)
}

// returned renews the messages of a client that was absent. They expire within lostDelay.
func (s *Session) returned() {
	if s.absent.Swap(false) {
		s.tasks.Go(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, sweepInterval)
			defer cancel()
			s.extend(ctx, s.leases.all(), leaseTime, false)
		})
	}
}

// extend sets the invisible time of messages and keeps their receipts. After a failure, a
// message with a lease is tried again at the next renewal, and any other expires.
func (s *Session) extend(ctx context.Context, acks []protocol.Ack, invisible time.Duration, suspend bool) {
	if len(acks) == 0 {
		return
	}
	var lanes [][]protocol.Ack
	first := make(map[string]int) // a broker's first lane
	for i, a := range acks {
		if _, ok := first[a.Receipt.BrokerName]; !ok {
			first[a.Receipt.BrokerName], lanes = len(lanes), append(lanes, make([][]protocol.Ack, renewCalls)...)
		}
		lane := &lanes[first[a.Receipt.BrokerName]+i%renewCalls]
		*lane = append(*lane, a)
	}
	if err := node.Each(lanes, func(lane []protocol.Ack) error {
		for _, a := range lane {
			err := protocol.ErrNotMaster
			if addr, ok := s.client.MasterAddr(a.Receipt.BrokerName); ok {
				_, err = client.Call(ctx, s.client, addr, &protocol.ChangeInvisibleTimeRequest{
					Ack: a, Invisible: invisible, Suspend: suspend || s.leases.isPrefetched(a), Renew: true,
				})
			}
			if err != nil && !errors.Is(err, protocol.ErrInvalidReceipt) && !errors.Is(err, protocol.ErrNoRoute) {
				return err
			}
			s.leases.update(a, func(l *lease) bool {
				l.renewed = time.Now().Add(invisible - leaseTime) // a shorter time is renewed sooner
				return err == nil
			})
		}
		return nil
	}); err != nil {
		s.client.Suspect()
		s.log.Debug("the invisible time of popped messages was not changed", "err", err)
	}
}
