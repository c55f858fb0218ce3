package consume

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// queueTable is the queues of a run, and the list of those that have messages to deliver.
//
// Invariants: held and byTopic have the same entries. A queue in draining is not taken again.
// cached is the sum of the bytes of all process queues. At most one waiter is being woken.
type queueTable struct {
	cfg    *Config
	subs   *subscriptions
	pauses *pauseSet

	// mu is the only mutex of a run. It guards the fields below, and the fields of heldQueue and
	// of the run's other parts that name it. Methods that end in Locked require it.
	mu          sync.Mutex
	held        map[message.Queue]*heldQueue
	byTopic     map[string]map[message.Queue]*heldQueue
	changes     uint64                       // counts the changes of held
	leaving     map[*heldQueue]bool          // dropped, but not yet committed or unlocked
	draining    map[message.Queue]*heldQueue // dropped, but an orderly handler still runs
	retiring    map[string]int               // by topic: Unsubscribe calls that wait for handlers
	cachedBytes int64

	ready    readyList
	received []*popBatch // popped and not yet claimed by a worker, oldest first
	work     sync.Cond   // signals an entry in ready or received, or halt
	idle     int         // workers and Poll calls that wait for work
	waking   bool        // one of them is signalled and has not run yet
}

// heldQueue is a queue that this member consumes.
type heldQueue struct {
	queue   message.Queue
	filter  Filter
	version int64     // of the subscription; the broker has this or a newer one
	start   int64     // the offset at which this member began
	pop     *popState // nil if the queue is pulled

	// Set by puller.start.
	stop    context.CancelFunc
	stopped chan struct{}

	// Used only by the pull loop.
	pullFailing  bool      // the last pull failed; only the first failure of a series is a warning
	probing      bool      // the queue has no room, and is pulled only to learn of a reset
	unheld       int       // see maxUnheld
	movedInPlace bool      // the last response moved the queue to the offset that it already had
	triedSlave   bool      // a slave was tried in place of a master without a lease, with no progress since
	from         int64     // the broker ID that the last response suggested
	corruptSince time.Time // when pulls began to fail on corrupt data; zero if they do not

	room       chan struct{} // one slot: the pull loop must check whether it may pull
	committing chan struct{} // one slot, held during a commit so that the newest offset is sent last

	// Guarded by queueTable.mu.
	pq             processQueue
	blocked        bool               // neither pulled nor delivered; see blockedLocked
	lastPull       time.Time          // when the last pull was sent, or the queue was taken
	lastDelivery   time.Time          // zero before the first
	forMaster      string             // the address of the last pull, if that was meant for the master
	pulling        bool               // a pull is in flight
	seeks          int                // how often the offset of the next pull was moved
	pullSeeks      int                // seeks when the pull in flight began
	cancelPull     context.CancelFunc // cancels that pull; for a polled queue also the pause after it
	committed      int64              // the broker's offset; -1 if unknown
	incarnation    string             // of the queue in which its offsets count; "" = unknown
	offsetFromSeek bool               // the next pull's offset is from a seek, and so of the broker's present queue
	window         *protocol.Window   // of a dropped queue, until it is committed
	report         reportState
	resets         announcedResets
	outcomes       waitingOutcomes
	flow
	running        int           // handler calls
	skippedCalls   int           // those of running that a reset has passed
	call           orderlyCall   // the running one that a reset may pass
	handlersDone   chan struct{} // closed when running reaches 0; nil without a waiter
	reassigned     bool          // assigned again while draining: rebalance after the last handler
	commitAccepted bool          // a broker has accepted a commit
	noTopic        bool          // the broker refused the last commit because it lacks the topic
	noTopicLogged  bool
	lock           queueLock
	lockRefused    bool // another member has the lock; logged
	suspended      bool // orderly: waits after a failure
	wait           orderlyWait
	lastFailure    error // orderly: the handler's last error, for a dead letter
	lastRefusal    error // orderly: of the dead letter that the queue waits for
	revoked        bool  // orderly: dropped while its handler runs, whose result still counts
	poll           polling
	inReadyList    bool       // in queueTable.ready
	next           *heldQueue // in queueTable.ready
}

func newQueueTable(cfg *Config, subs *subscriptions, pauses *pauseSet) *queueTable {
	qt := &queueTable{
		cfg: cfg, subs: subs, pauses: pauses,
		held: make(map[message.Queue]*heldQueue), byTopic: make(map[string]map[message.Queue]*heldQueue),
		leaving: make(map[*heldQueue]bool), draining: make(map[message.Queue]*heldQueue), retiring: make(map[string]int),
	}
	qt.work.L = &qt.mu
	return qt
}

// holdLocked adds h to the held queues.
func (qt *queueTable) holdLocked(h *heldQueue) {
	q := h.queue
	if qt.byTopic[q.Topic] == nil {
		qt.byTopic[q.Topic] = make(map[message.Queue]*heldQueue)
	}
	qt.held[q], qt.byTopic[q.Topic][q] = h, h
	qt.changes++
}

// unholdLocked undoes holdLocked.
func (qt *queueTable) unholdLocked(q message.Queue) {
	delete(qt.held, q)
	qt.changes++
	delete(qt.byTopic[q.Topic], q)
	if len(qt.byTopic[q.Topic]) == 0 {
		delete(qt.byTopic, q.Topic)
	}
}

// heldOfLocked returns the held queues of a topic, or all for "". The map belongs to the table.
func (qt *queueTable) heldOfLocked(topic string) map[message.Queue]*heldQueue {
	if topic == "" {
		return qt.held
	}
	return qt.byTopic[topic]
}

// assignment returns the held queues of a topic, sorted. For "" it returns all but those of
// internal topics.
func (qt *queueTable) assignment(topic string) []message.Queue {
	var hidden map[string]bool
	if topic == "" {
		hidden = qt.subs.hidden()
	}
	qt.mu.Lock()
	held := qt.heldOfLocked(topic)
	queues := make([]message.Queue, 0, len(held))
	for q := range held {
		if !hidden[q.Topic] {
			queues = append(queues, q)
		}
	}
	qt.mu.Unlock()
	slices.SortFunc(queues, message.Queue.Compare)
	return queues
}

// heldSnapshot is the held queues at one time.
type heldSnapshot struct {
	changes uint64                     // queueTable.changes at that time
	byTopic map[string][]message.Queue // sorted
}

// snapshot returns the held queues. It returns last if they have not changed since.
func (qt *queueTable) snapshot(last heldSnapshot) heldSnapshot {
	qt.mu.Lock()
	if qt.changes == last.changes {
		qt.mu.Unlock()
		return last
	}
	now := heldSnapshot{qt.changes, make(map[string][]message.Queue, len(qt.byTopic))}
	for topic, held := range qt.byTopic {
		now.byTopic[topic] = slices.AppendSeq(make([]message.Queue, 0, len(held)), maps.Keys(held))
	}
	qt.mu.Unlock()
	for _, queues := range now.byTopic {
		slices.SortFunc(queues, message.Queue.Compare)
	}
	return now
}

// expired returns the queues of a topic whose pull has been in flight for longer than PullExpire,
// sorted. A full or blocked queue does not expire. Java: ProcessQueue.isPullExpired.
func (qt *queueTable) expired(topic string, now time.Time) []message.Queue {
	var queues []message.Queue
	qt.mu.Lock()
	for q, h := range qt.byTopic[topic] {
		if h.pulling && now.Sub(h.lastPull) > qt.cfg.PullExpire {
			queues = append(queues, q)
		}
	}
	qt.mu.Unlock()
	slices.SortFunc(queues, message.Queue.Compare)
	return queues
}

// blockedLocked reports whether q is paused, or its topic is unsubscribed or retiring.
func (qt *queueTable) blockedLocked(q message.Queue) bool {
	return !qt.subs.has(q.Topic) || qt.retiring[q.Topic] > 0 || qt.pauses.has(q)
}

// claimableLocked reports whether a handler may be called with messages of h now.
func (qt *queueTable) claimableLocked(h *heldQueue) bool {
	return !qt.cfg.Orderly || !h.busyLocked() && !h.suspended && !h.revoked
}

// offerLocked lists h if it has messages that may be delivered now.
func (qt *queueTable) offerLocked(h *heldQueue) {
	if h.pq.ready() > 0 && qt.claimableLocked(h) || h.pop != nil && h.poppableLocked() {
		qt.listLocked(h)
	}
}

// listLocked puts h on the ready list and wakes a waiter.
func (qt *queueTable) listLocked(h *heldQueue) {
	if h.blocked {
		return // flowControl.reblock lists it later
	}
	if !h.inReadyList {
		qt.ready.push(h)
	}
	qt.wakeLocked()
}

// wakeLocked wakes one waiter if there is work and none is being woken. That waiter wakes the next
// once it has found work. A burst thus reaches every idle worker if handlers are slow, and only as
// many as the processors can run if they are fast.
func (qt *queueTable) wakeLocked() {
	if qt.idle > 0 && !qt.waking && (qt.ready.first != nil || len(qt.received) > 0) {
		qt.waking = true
		qt.work.Signal()
	}
}

// waitLocked waits for wakeLocked or a broadcast. It releases mu meanwhile.
func (qt *queueTable) waitLocked() {
	qt.idle++
	qt.work.Wait()
	qt.idle--
	qt.waking = false
}

// readyList is a FIFO list of the queues that have ready messages, each at most once. A worker
// claims from the first queue and moves it to the end, so queues take turns.
type readyList struct{ first, last *heldQueue }

func (l *readyList) push(h *heldQueue) {
	h.inReadyList = true
	if l.last == nil {
		l.first = h
	} else {
		l.last.next = h
	}
	l.last = h
}

func (l *readyList) pop() *heldQueue {
	h := l.first
	if h == nil {
		return nil
	}
	l.first = h.next
	if l.first == nil {
		l.last = nil
	}
	h.next, h.inReadyList = nil, false
	return h
}

// commitLocked returns the offset to commit.
func (h *heldQueue) commitLocked() int64 {
	if h.poll.on {
		return h.poll.due
	}
	return h.pq.commit()
}

// uncommittedLocked reports whether h has finished messages that would be redelivered without
// another commit.
func (h *heldQueue) uncommittedLocked() bool {
	offset := h.commitLocked()
	return offset != h.committed && offset != h.start
}

// staleLocked reports whether the queue was moved since the pull in flight began. The response is
// then ignored.
func (h *heldQueue) staleLocked() bool { return h.pullSeeks != h.seeks }

// namesOf returns the message.Queue of each element.
func namesOf(queues []*heldQueue) []message.Queue {
	list := make([]message.Queue, len(queues))
	for i, h := range queues {
		list[i] = h.queue
	}
	return list
}

// byBroker groups queues by their broker group.
func byBroker(queues []*heldQueue) map[string][]*heldQueue {
	groups := make(map[string][]*heldQueue)
	for _, h := range queues {
		groups[h.queue.BrokerName] = append(groups[h.queue.BrokerName], h)
	}
	return groups
}

// failPoll makes a Poll return err once h has no messages left.
func (qt *queueTable) failPoll(h *heldQueue, err error) {
	qt.mu.Lock()
	defer qt.mu.Unlock()
	h.poll.failure = err
	qt.listLocked(h)
}
