package proxy

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// liteSet is a client's lite topics in one consumer group.
type liteSet struct {
	group, parent string
	turn          slowlock.Mutex // held while the set is sent to masters

	mu      sync.Mutex       // guards the rest; a leaf
	claims  map[string]int64 // see protocol.SyncLiteRequest.Add
	adding  map[string]int64 // the claims of the change in flight that were not lost yet
	current map[string]bool  // the broker groups that have got every change
	joined  chan struct{}    // closed from a subscription until the client leaves
}

// begin sets the claims of a change. A whole set repeats those that the client has.
func (l *liteSet) begin(q *protocol.SyncLiteRequest, claim int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name := range q.Add {
		q.Add[name] = claim
		if q.Replace {
			q.Add[name] = l.claims[name]
		}
	}
	l.adding = maps.Clone(q.Add)
}

// end applies or discards the change.
func (l *liteSet) end(q *protocol.SyncLiteRequest, reached []string, apply bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	added := l.adding
	l.adding = nil
	clear(l.current)
	if !apply {
		return
	}
	if q.Replace || q.Leave {
		clear(l.claims)
	}
	maps.Copy(l.claims, added)
	for _, name := range q.Remove {
		delete(l.claims, name)
	}
	for _, broker := range reached {
		l.current[broker] = true
	}
	if joined := node.IsClosed(l.joined); joined && q.Leave {
		l.joined = make(chan struct{})
	} else if !joined && !q.Leave {
		close(l.joined)
	}
}

// lose ends a claim, and reports whether the client has thereby lost the name.
func (l *liteSet) lose(name string, claim int64) (lost bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, claims := range [...]map[string]int64{l.claims, l.adding} {
		if own, has := claims[name]; has {
			if lost = own <= claim; lost {
				delete(claims, name)
			}
		}
	}
	return lost
}

func (l *liteSet) isCurrent(broker string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current[broker]
}

// awaitJoin reports whether the client has a set, after waiting for that if necessary.
func (l *liteSet) awaitJoin(ctx context.Context, wait time.Duration) bool {
	l.mu.Lock()
	joined := l.joined
	l.mu.Unlock()
	if !node.IsClosed(joined) {
		select {
		case <-joined:
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
	return node.IsClosed(joined)
}
