package memnet

import (
	"sync"
	"time"
)

// mailbox delivers the delayed messages of one direction of a session, in posting order. The zero
// value is ready to use. It has a timer while a message is in flight, and runs deliveries on that
// timer's goroutine.
type mailbox struct {
	mu      sync.Mutex // guards what follows; not held during a delivery
	queue   []parcel   // sorted by due
	timer   *time.Timer
	running bool // deliver is running
	closed  bool
}

type parcel struct {
	due     time.Time
	deliver func()
}

// post schedules deliver after d, or later if an earlier post is due later. Nothing is delivered
// after close.
func (m *mailbox) post(d time.Duration, deliver func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	due := time.Now().Add(d)
	if k := len(m.queue); k > 0 && m.queue[k-1].due.After(due) {
		due = m.queue[k-1].due
	}
	m.queue = append(m.queue, parcel{due, deliver})
	if len(m.queue) == 1 && !m.running {
		m.armLocked(due)
	}
}

func (m *mailbox) armLocked(due time.Time) {
	m.timer = time.AfterFunc(time.Until(due), m.deliver)
}

func (m *mailbox) deliver() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running = true
	defer func() { m.running = false }()
	for len(m.queue) > 0 {
		if head := m.queue[0]; !time.Now().Before(head.due) {
			m.queue = m.queue[1:]
			m.mu.Unlock()
			head.deliver()
			m.mu.Lock()
			continue
		}
		m.armLocked(m.queue[0].due)
		return
	}
}

// close drops the messages in flight. A delivery that has begun completes.
func (m *mailbox) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	m.queue = nil
	if m.timer != nil {
		m.timer.Stop()
	}
}
