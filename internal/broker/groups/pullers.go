package groups

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// Pullers tracks which open sessions pull each queue for a group: the last to pull in a
// clustering group, and all in a broadcasting group. It is safe for concurrent use and
// does not block. RocketMQ has no equivalent.
type Pullers struct {
	mu       sync.RWMutex                        // guards what follows; a leaf
	byQueue  map[pulled]map[uint64]*atomic.Int64 // by session: the offset of its next pull; -1 = unknown
	sessions map[uint64]map[pulled]struct{}      // the reverse index
}

// maxSessionQueues limits the queues tracked per session, over all its groups. Further
// ones are ignored. A real client pulls tens or hundreds, an untrusted one any number.
const maxSessionQueues = 4096

// pulled is a queue of this broker, for a group.
type pulled struct {
	group, topic string
	queue        int
}

// Pulled names a queue.
type Pulled struct {
	Topic string
	Queue int
}

func NewPullers() *Pullers {
	return &Pullers{byQueue: make(map[pulled]map[uint64]*atomic.Int64), sessions: make(map[uint64]map[pulled]struct{})}
}

// Note records a pull and reports whether the table changed. If not, it does not allocate.
func (p *Pullers) Note(group, topic string, queue int, session uint64, broadcasting bool) bool {
	at := pulled{group, topic, queue}
	p.mu.RLock()
	sessions := p.byQueue[at]
	_, known := sessions[session]
	known = known && (broadcasting || len(sessions) == 1)
	p.mu.RUnlock()
	if known {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known = p.byQueue[at][session]; !known && len(p.sessions[session]) >= maxSessionQueues {
		return false
	}
	at.group, at.topic = strings.Clone(group), strings.Clone(topic) // do not retain the request
	if !broadcasting {
		for other := range p.byQueue[at] {
			p.removeLocked(at, other)
		}
	}
	if p.byQueue[at] == nil {
		p.byQueue[at] = make(map[uint64]*atomic.Int64, 1)
	}
	if p.sessions[session] == nil {
		p.sessions[session] = make(map[pulled]struct{})
	}
	p.byQueue[at][session] = new(atomic.Int64)
	p.byQueue[at][session].Store(-1)
	p.sessions[session][at] = struct{}{}
	return true
}

// Served records the offset at which a noted session pulls next. It does not allocate.
func (p *Pullers) Served(group, topic string, queue int, session uint64, next int64) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	if offset := p.byQueue[pulled{group, topic, queue}][session]; offset != nil {
		offset.Store(next)
	}
}

// Offset returns the lowest offset at which a session pulls a queue next, or -1.
func (p *Pullers) Offset(group, topic string, queue int) int64 {
	p.mu.RLock()
	defer p.mu.RUnlock()
	lowest := int64(-1)
	for _, offset := range p.byQueue[pulled{group, topic, queue}] {
		if next := offset.Load(); next >= 0 && (lowest < 0 || next < lowest) {
			lowest = next
		}
	}
	return lowest
}

// HasPulled reports whether a session's offset in a queue is known.
func (p *Pullers) HasPulled(group, topic string, queue int, session uint64) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	offset := p.byQueue[pulled{group, topic, queue}][session]
	return offset != nil && offset.Load() >= 0
}

// Forget undoes Note for a canceled pull, and reports whether the table changed.
func (p *Pullers) Forget(group, topic string, queue int, session uint64) bool {
	at := pulled{group, topic, queue}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.removeLocked(at, session)
}

func (p *Pullers) removeLocked(at pulled, session uint64) (removed bool) {
	sessions := p.byQueue[at]
	if _, ok := sessions[session]; !ok {
		return false
	}
	delete(sessions, session)
	if len(sessions) == 0 {
		delete(p.byQueue, at)
	}
	delete(p.sessions[session], at)
	if len(p.sessions[session]) == 0 {
		delete(p.sessions, session)
	}
	return true
}

// Closed removes a session.
func (p *Pullers) Closed(session uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for at := range p.sessions[session] {
		p.removeLocked(at, session)
	}
}

// DeleteTopic removes a topic's entries.
func (p *Pullers) DeleteTopic(topic string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for at, sessions := range p.byQueue {
		if at.topic == topic {
			for s := range sessions {
				p.removeLocked(at, s)
			}
		}
	}
}

// Of lists the queues that each session pulls for a group, sorted.
func (p *Pullers) Of(group string) map[uint64][]Pulled {
	p.mu.RLock()
	defer p.mu.RUnlock()
	list := make(map[uint64][]Pulled)
	for at, sessions := range p.byQueue {
		if at.group != group {
			continue
		}
		for s := range sessions {
			list[s] = append(list[s], Pulled{at.topic, at.queue})
		}
	}
	for _, l := range list {
		slices.SortFunc(l, func(a, b Pulled) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Queue, b.Queue)) })
	}
	return list
}
