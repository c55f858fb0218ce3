package pop

import (
	"cmp"
	"errors"
	"iter"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// retryUnreadable is how long an entry is postponed when its message cannot be read or
// made a dead letter.
const retryUnreadable = 10 * time.Second

// While the entries take too much of a full broker, a queue with openWhileFull of them delivers no
// new message. A waiting pop checks that again after roomPoll.
const (
	openWhileFull = 32
	roomPoll      = time.Second
)

// selection is what a pop would deliver. Service.release lets a later one reuse its memory.
type selection struct {
	spare       [4 * protocol.MaxPopMessages]chosen // for the first queue with messages
	spareUsed   bool
	queues      []picked
	room, bytes int   // left in the response; its last record may exceed bytes
	lastPopTime int64 // of the entries to lease again
	remaining   int64
	lanes       laneSet // from which it may take
	count       int     // of its messages
	byPriority  bool    // see order
	foundDue    bool    // a queue has expired entries

	// mayPrefetch is false while redeliveries wait. A prefetched delivery uses up no attempt, so a message
	// that crashes its consumers must reach one without it.
	mayPrefetch bool
	prefetched  bool // it has more than the consumer has workers for
}

func (s *Service) newSelection(r *request, lanes laneSet) *selection {
	sel := s.selections.Get().(*selection)
	sel.room = r.limit
	sel.bytes = scan.MaxBytes
	sel.lanes = lanes
	hasFailedBefore := message.IsRetryTopic(r.Topic)
	sel.mayPrefetch = r.retries != nil && !hasFailedBefore && !s.Log.Env.Policy.NoPrefetch && !s.isFull()
	return sel
}

// isFull reports whether the broker refuses sends. It then has room for few receipts.
func (s *Service) isFull() bool { return s.Log.Storage.Store().Err() != nil }

func (s *Service) release(sel *selection) {
	clear(sel.queues)
	*sel = selection{queues: sel.queues[:0]}
	s.selections.Put(sel)
}

func (sel *selection) full() bool { return sel.room == 0 || sel.bytes <= 0 }

// picked is the part of a selection in one queue. Its change lacks the messages' leases.
type picked struct {
	change
	start      int64 // the first offset never popped before
	end        int64 // of the queue
	hasEntries bool
	due        []entry // not examined yet
	early      []int64 // see queue.early
	blocked    bool    // entries keep the pop from new messages
	messages   []chosen
}

func (p *picked) changes() bool {
	return len(p.messages)+len(p.leased)+len(p.closed) > 0 || p.next > p.start || p.floor > 0
}

// chosen is a message with its entry, in which the coming delivery is counted.
type chosen struct {
	entry
	record message.View
	index  int // in the order of the choice
}

// queueIDs yields the queues of a request, from the first of an order on.
func (r *request) queueIDs(o order) iter.Seq[int] {
	return func(yield func(int) bool) {
		if r.Queue != protocol.AllQueues {
			yield(r.Queue)
			return
		}
		n, step := r.topic.ReadQueues, -1
		if o.upward {
			step = 1
		}
		for i := 0; i < n && yield((o.first+n+i*step)%n); i++ {
		}
	}
}

// byPriority reports whether this pop reads the queues in the order of their priorities. The group attribute
// priority.factor is the percentage of pops that do.
func (r *request) byPriority() bool {
	if r.ordered || !topics.HasPriorities(r.topic.Attributes) {
		return false
	}
	percent, err := strconv.Atoi(r.group.Attributes["priority.factor"])
	return err != nil || rand.IntN(100) < percent
}

// order is how a pop goes through the queues.
type order struct {
	first      int
	upward     bool
	byPriority bool
	retries    retryOrder
}

// retryOrder is when a pop reads expired messages.
type retryOrder uint8

const (
	retriesFirst   retryOrder = iota // before all new messages
	retriesByQueue                   // before the new messages of their queue
	retriesLast
)

func (s *Service) orderOf(r *request) order {
	o, policy := order{first: int(s.rotation.Add(1) % (1 << 30)), byPriority: r.byPriority()}, s.Log.Env.Policy
	if o.byPriority && policy.RetriesFirst == 0 {
		o.retries = retriesByQueue
	} else if o.byPriority && rand.IntN(100) >= policy.RetriesFirst {
		o.retries = retriesLast
	}
	switch {
	case r.Queue != protocol.AllQueues:
		o.first = r.Queue
	case o.byPriority && policy.ReversePriorities:
		o.first, o.upward = 0, true
	case o.byPriority:
		o.first = r.topic.ReadQueues - 1
	default:
		o.first %= max(r.topic.ReadQueues, 1)
	}
	return o
}

// inspect returns what a request may take from a queue, and when more becomes visible
// without a new message or change.
func (s *Service) inspect(r *request, id int, now int64, limit int) (p picked, visibleAt int64) {
	p.Key, visibleAt = Key{r.Group, r.Topic, id}, never
	if s.draining.Load() {
		return p, visibleAt
	}
	committed, _ := s.Log.Meta.Offsets.Query(r.Group, r.Topic, id)
	p.start = committed
	hasManyOpen := false
	s.State.view(p.Key, func(q *queue) {
		p.start = max(committed, q.next)
		p.hasEntries = q.open > 0
		q.ordered = r.ordered
		switch {
		case p.hasEntries && q.committed() < committed: // a pull consumer has finished them
			p.floor, p.blocked = committed, true
		case r.ordered:
			var until int64
			if p.due, until = q.dueInOrder(now, r.attemptID); until > 0 {
				visibleAt = until
			}
			p.early = slices.Clone(q.early)
			// A repeated attempt gets no more than it had.
			p.blocked = len(p.due) < q.open || slices.ContainsFunc(p.due, func(e entry) bool { return e.deadline > now })
		default:
			p.due, visibleAt = q.due(false, now, limit)
			hasManyOpen = q.open >= openWhileFull
		}
	})
	st := s.Log.Storage.Store()
	p.next, p.end = p.start, st.MaxOffset(r.Topic, id)
	if r.notification && p.start < p.end && st.MinOffset(r.Topic, id) == p.end {
		p.end = p.start // retention has deleted the backlog
	}
	if hasManyOpen && p.start < p.end && s.isFull() && st.LimitsPins() {
		p.blocked = true
		visibleAt = min(visibleAt, now+roomPoll.Milliseconds())
	}
	if s.Chaos.On() && !p.blocked && p.start < p.end {
		if p.end = s.Chaos.Limit(nil, r.Group, r.Topic, id, p.start, p.end); p.end == p.start {
			visibleAt = min(visibleAt, time.Now().Add(chaos.Poll).UnixMilli())
		}
	}
	return p, visibleAt
}

func (p *picked) ready() bool { return len(p.due) > 0 || p.floor > 0 || !p.blocked && p.start < p.end }

func (p *picked) dueSince() int64 {
	if len(p.due) == 0 {
		return never
	}
	return p.due[0].deadline
}

// visibleAt returns 0 if a request may find a message now, or else when it next may.
func (s *Service) visibleAt(r *request, now int64) int64 {
	if r.isLite() {
		return s.Lite.VisibleAt(r.subscriber(), r.attemptID, now)
	}
	next := int64(never)
	for id := range r.queueIDs(order{}) {
		p, at := s.inspect(r, id, now, 1)
		if p.ready() {
			return 0
		}
		next = min(next, at)
	}
	return next
}

var errOtherLane = errors.New("the pop needs a queue that it has not locked")

// choose selects the messages of a pop and changes nothing. It only counts the messages of queues
// outside lanes, and returns errOtherLane if it needs any.
func (s *Service) choose(r *request, o order, lanes laneSet, now int64) (*selection, error) {
	sel := s.newSelection(r, lanes)
	sel.byPriority = o.byPriority
	for id := range r.queueIDs(o) {
		p, _ := s.inspect(r, id, now, max(sel.room, 1))
		if !p.ready() {
			continue
		}
		if !lanes.covers(id) && (len(p.due) > 0 || p.floor > 0) {
			return nil, errOtherLane
		}
		sel.queues = append(sel.queues, p)
		sel.foundDue = sel.foundDue || len(p.due) > 0
		own := &sel.queues[len(sel.queues)-1]
		if o.retries != retriesLast {
			s.chooseDue(r, sel, own, now)
		}
		if o.retries != retriesFirst {
			if err := s.chooseNew(r, sel, own, now); err != nil {
				return nil, err
			}
		}
	}
	sel.mayPrefetch = sel.mayPrefetch && !sel.foundDue && !r.ordered && !topics.HasPriorities(r.topic.Attributes)
	if sel.mayPrefetch {
		sel.room += r.prefetch
	}
	if o.retries == retriesLast { // in RocketMQ's retry topic they have no priority
		slices.SortStableFunc(sel.queues, func(a, b picked) int { return cmp.Compare(a.dueSince(), b.dueSince()) })
	}
	for i := range sel.queues {
		p := &sel.queues[i]
		if o.retries == retriesLast {
			s.chooseDue(r, sel, p, now)
		} else if o.retries == retriesFirst {
			if err := s.chooseNew(r, sel, p, now); err != nil {
				return nil, err
			}
		}
		sel.remaining += int64(len(p.due)) + max(p.end-p.next, 0)
	}
	sel.queues = slices.DeleteFunc(sel.queues, func(p picked) bool { return !p.changes() })
	sel.prefetched = sel.count > r.limit
	return sel, nil
}

// chooseDue selects messages that were popped before. A message that has used up an attempt
// is not filtered again.
func (s *Service) chooseDue(r *request, sel *selection, p *picked, now int64) {
	if r.ordered && len(p.due) > 0 && !sel.full() {
		if !p.blocked {
			p.reopen(r, now)
		}
		defer p.leaveOut(r, now)
	}
	for ; len(p.due) > 0 && !sel.full(); p.due = p.due[1:] {
		e := p.due[0]
		switch v, err := s.reread(p.Key, e); {
		case err != nil:
			p.leased = append(p.leased, s.postponed(p.Key, e, now, err))
			if r.ordered {
				return
			}
		case v == nil || e.failures(now) == 0 && !(r.matchesTag(v) && s.Scanner.MatchSQL(r.filter, v)):
			p.closed = append(p.closed, e.offset)
		default:
			if e.deadline <= now { // else the attempt is repeated
				e.deliveries = e.failures(now) + 1
			}
			sel.lastPopTime = max(sel.lastPopTime, e.popTime)
			sel.add(p, e, v)
		}
	}
}

// reopen adds to p.due the messages that were acknowledged out of order. As in RocketMQ, an
// ordered pop repeats its delivery from the first unacknowledged message, so the consumer sees
// each message last in its place.
func (p *picked) reopen(r *request, now int64) {
	e := entry{pin: p.due[0].pin, popTime: p.due[0].popTime, deadline: now}
	if r.countUntried {
		e.deliveries = p.due[0].failures(now)
	}
	for _, e.offset = range p.early {
		at, _ := slices.BinarySearchFunc(p.due, e.offset, compareOffset)
		p.due = slices.Insert(p.due, at, e)
	}
}

// leaveOut keeps the due messages that an ordered pop lacks for the next one. Their last delivery
// has ended, so an acknowledgement in this one does not make it count.
func (p *picked) leaveOut(r *request, now int64) {
	for _, e := range p.due {
		if e.behind && e.deadline <= now || slices.Contains(p.early, e.offset) {
			e.deliveries = e.failures(now)
			e.behind = false
			e.suspended = false
			e.last = false
			if r.countUntried { // RocketMQ keeps the counts of only the latest pop
				e.deliveries = 0
			}
			p.leased = append(p.leased, e)
		}
	}
}

// chooseNew selects messages that were never popped.
func (s *Service) chooseNew(r *request, sel *selection, p *picked, now int64) error {
	redeliversFirst := r.ordered && len(p.due) > 0
	if p.blocked || redeliversFirst || p.start >= p.end || sel.full() {
		return nil
	}
	if !sel.lanes.covers(p.Queue) {
		return errOtherLane
	}
	st := s.Log.Storage.Store()
	p.next = max(p.start, st.MinOffset(p.Topic, p.Queue))
	got, err := s.Scanner.Get(st, store.GetRequest{Topic: p.Topic, QueueID: p.Queue, Offset: p.next, MaxMessages: sel.room, MaxBytes: sel.bytes}, r.filter)
	if errors.Is(err, store.ErrDamaged) { // an entry without a delivery unblocks the queue
		if units, _ := st.Units(p.Topic, p.Queue, p.next, 1); len(units) == 1 {
			p.leased = append(p.leased, entry{offset: p.next, pin: units[0].Position, deadline: now})
			p.next++
			return nil
		}
	}
	if err != nil {
		return s.Log.Storage.ReadError(err)
	}
	if s.Chaos.On() {
		scan.Truncate(&got, p.end)
	}
	p.next = max(p.next, got.Next)
	logStart := st.Positions().Min
	for _, record := range got.Records {
		if v := message.View(record); r.matchesTag(v) {
			sel.add(p, entry{offset: v.QueueOffset(), pin: pinOf(st, logStart, p.Key, v), deliveries: 1}, v)
		}
	}
	return nil
}

// pinOf returns where the log has a message. A carried message has its first position, which may
// precede the log.
func pinOf(st *store.Store, logStart int64, k Key, v message.View) int64 {
	if v.Position() >= logStart {
		return v.Position()
	}
	if units, _ := st.Units(k.Topic, k.Queue, v.QueueOffset(), 1); len(units) == 1 {
		return units[0].Position
	}
	return 0 // it was deleted meanwhile
}

func (sel *selection) add(p *picked, e entry, v message.View) {
	if !sel.spareUsed {
		p.messages, sel.spareUsed = sel.spare[:0], true
	}
	p.messages = append(p.messages, chosen{e, v, sel.count})
	sel.room--
	sel.bytes -= len(v)
	sel.count++
}

func (r *request) matchesTag(v message.View) bool {
	if r.filter.Tags == nil {
		return true
	}
	tag, _ := message.PropertyBytes(v.Properties(), message.PropTags)
	return r.tags.MatchTag(string(tag))
}

// reread returns the message of an entry, or nil if retention or compaction has removed it.
// A corrupt one is read from another replica.
func (s *Service) reread(k Key, e entry) (message.View, error) {
	got, err := s.Log.Replica.Get(s.Log.Storage.Store(), store.GetRequest{Topic: k.Topic, QueueID: k.Queue, Offset: e.offset})
	if err != nil || len(got.Records) == 0 || message.View(got.Records[0]).QueueOffset() != e.offset {
		return nil, err
	}
	return got.Records[0], nil
}

// postponed returns an entry that is tried again later. No receipt is valid for it. Later messages
// pass it, except in an ordered pop.
func (s *Service) postponed(k Key, e entry, now int64, cause error) entry {
	s.Log.Env.Log.Warn("a popped message is postponed", "group", k.Group, "topic", k.Topic, "queue", k.Queue, "offset", e.offset, "err", cause)
	e.popTime, e.deadline = e.popTime+1, now+retryUnreadable.Milliseconds()
	return e
}
