package queuelock

import (
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/message"
)

// Table is the locks of one broker. Safe for concurrent use; no method blocks.
type Table struct {
	expire time.Duration

	mu     sync.Mutex // guards everything below; a leaf
	groups map[string]map[message.Queue]lock
	size   int            // locks, expired ones included
	peaks  map[string]int // peak map size by group, if above smallMap
}

// lock is one queue of one group. Java: LockEntry.
type lock struct {
	client  string
	updated time.Time
}

// These limits keep a table under 256 MiB.
const (
	MaxLocks    = 1 << 17 // over all groups; at the limit, locks can only be renewed or reassigned
	MaxClientID = 512     // bytes; enforced by Lock's callers
	maxNames    = 512     // bytes of a queue's topic and broker name
)

// smallMap is the capacity of the smallest Go map.
const smallMap = 8

// New returns a table whose locks expire unless renewed within expire.
// Java: REBALANCE_LOCK_MAX_LIVE_TIME.
func New(expire time.Duration) *Table {
	return &Table{expire: expire, groups: make(map[string]map[message.Queue]lock), peaks: make(map[string]int)}
}

// Lock acquires or renews the queues that no other client of the group holds. It returns
// them in a new slice, in the order given. Java: tryLockBatch.
func (t *Table) Lock(group, client string, queues []message.Queue, now time.Time) []message.Queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	group, client = strings.Clone(group), strings.Clone(client) // do not retain the request
	locked := make([]message.Queue, 0, len(queues))
	for _, q := range queues {
		held, ok := t.groups[group][q]
		heldByOther := ok && held.client != client && t.aliveLocked(held, now)
		overLimit := !ok && (t.size == MaxLocks || len(q.Topic)+len(q.BrokerName) > maxNames)
		if heldByOther || overLimit {
			continue
		}
		q.Topic, q.BrokerName = strings.Clone(q.Topic), strings.Clone(q.BrokerName)
		if t.groups[group] == nil {
			t.groups[group] = make(map[message.Queue]lock)
		}
		if !ok {
			t.size++
		}
		t.groups[group][q] = lock{client, now}
		locked = append(locked, q)
	}
	if n := len(t.groups[group]); n > max(smallMap, t.peaks[group]) {
		t.peaks[group] = n
	}
	return locked
}

// Unlock releases those of the queues that client holds. Java: unlockBatch.
func (t *Table) Unlock(group, client string, queues []message.Queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range queues {
		if held, ok := t.groups[group][q]; ok && held.client == client {
			t.removeLocked(group, q)
		}
	}
}

// Sweep removes expired locks, which count against MaxLocks until then. It returns how
// many locks remain.
func (t *Table) Sweep(now time.Time) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	for group, locks := range t.groups {
		for q, held := range locks {
			if !t.aliveLocked(held, now) {
				t.removeLocked(group, q)
			}
		}
	}
	return t.size
}

// Clear frees all queues.
func (t *Table) Clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.groups)
	clear(t.peaks)
	t.size = 0
}

// Holds reports whether the group has an unexpired lock, and so is orderly.
// Java: isLockAllExpired, negated.
func (t *Table) Holds(group string, now time.Time) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, held := range t.groups[group] {
		if t.aliveLocked(held, now) {
			return true
		}
	}
	return false
}

// Locks returns a new map of the holders of the group's unexpired locks, or nil.
func (t *Table) Locks(group string, now time.Time) map[message.Queue]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out map[message.Queue]string
	for q, held := range t.groups[group] {
		if !t.aliveLocked(held, now) {
			continue
		}
		if out == nil {
			out = make(map[message.Queue]string)
		}
		out[q] = held.client
	}
	return out
}

// DropTopic removes all groups' locks on a deleted topic.
func (t *Table) DropTopic(topic string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for group, locks := range t.groups {
		for q := range locks {
			if q.Topic == topic {
				t.removeLocked(group, q)
			}
		}
	}
}

// aliveLocked reports whether a lock is valid. As in RocketMQ, it still is at exactly
// expire.
func (t *Table) aliveLocked(l lock, now time.Time) bool { return now.Sub(l.updated) <= t.expire }

// removeLocked deletes a lock. Maps never shrink, so it rebuilds a half-empty one.
// Otherwise MaxLocks would not limit memory.
func (t *Table) removeLocked(group string, q message.Queue) {
	locks := t.groups[group]
	delete(locks, q)
	t.size--
	switch n := len(locks); {
	case n == 0:
		delete(t.groups, group)
	case n <= t.peaks[group]/2:
		group = strings.Clone(group) // it replaces the key
		t.groups[group] = maps.Collect(maps.All(locks))
		delete(t.peaks, group)
		if n > smallMap {
			t.peaks[group] = n
		}
	}
}
