package retain

import (
	"slices"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// A topic without a subscription may be read through light queues. It keeps such a message only as
// long as one of those does. A light queue without a subscription keeps all of its messages.

const (
	// maxKeptSingly limits the kept messages of a queue that are listed. All later ones are kept too.
	maxKeptSingly = 1 << 16
	// maxKeptWithoutLightQueues replaces it at a broker without light queues, which need not read
	// a long backlog.
	maxKeptWithoutLightQueues = 16
)

// lightCopy is the place of a message in a light queue.
type lightCopy struct {
	queue  string
	offset int64
}

// keptMessage is a message of a topic without a subscription. Without copies, it stays.
type keptMessage struct {
	offset int64
	copies []lightCopy
}

// queueScan is the kept messages of a queue below an offset. It is immutable.
type queueScan struct {
	origin    scanOrigin
	liteRead  bool       // a subscription keeps the messages that have a lite topic
	need      parentNeed // of a group
	lastMove  int64      // of a group's offset. A reset may make finished messages unfinished
	from, end int64
	kept      []keptMessage
}

// scanKey names a queueScan. The group is "" for a topic without a subscription.
type scanKey struct {
	group string
	queue store.QueueID
}

// scanOrigin changes whenever an offset may name another message. A slave may still lack carried
// messages, and begins an epoch when it becomes the master.
type scanOrigin struct {
	store       *store.Store
	epoch       int64
	incarnation string
}

func (p *Policy) originOf(st *store.Store, q store.QueueID) scanOrigin {
	return scanOrigin{st, st.LastEpoch(), p.Meta.Incarnation(q.Topic, q.ID)}
}

// lightScanner finds the messages that their light queues no longer keep. It reads each record only once.
type lightScanner struct {
	policy      *Policy
	store       *store.Store
	unfinished  map[string]ranges     // by light queue: the offsets that a reader keeps
	known, next map[scanKey]queueScan // of the previous scanner, and of this one
	bytesToRead int
}

func (p *Policy) newLightScanner() *lightScanner {
	s := &lightScanner{policy: p, store: p.Storage.Store(), bytesToRead: maxListingBytes}
	s.unfinished, s.next = make(map[string]ranges), make(map[scanKey]queueScan)
	if known := p.scans.Load(); known != nil {
		s.known = *known
	}
	return s
}

// IsPlainLightQueue reports whether a topic is a light queue that is no lite topic of a parent.
func IsPlainLightQueue(topic string) bool { return message.IsLightQueue(topic) && !lite.IsQueue(topic) }

// note must see every reader of a light queue before the first call of narrow.
func (s *lightScanner) note(r reader) {
	if r.expired || !r.expiredAt.IsZero() || !IsPlainLightQueue(r.queue.Topic) {
		return
	}
	end, popped := s.policy.Pops.Sparse(pop.Key{Group: r.group, Topic: r.queue.Topic, Queue: r.queue.ID}, r.next)
	s.unfinished[r.queue.Topic] = s.unfinished[r.queue.Topic].union(offsetsAndFrom(popped, end))
}

// narrow removes from the reader of a queue without a subscription what only light queues have needed.
func (s *lightScanner) narrow(r reader, stored store.Range, liteRead bool) reader {
	scan := s.scan(r.queue, stored, liteRead)
	s.next[scanKey{queue: r.queue}] = scan
	if int64(len(scan.kept)) == scan.end-stored.Min {
		return r
	}
	return r.keepingOnly(scan, stored.Max)
}

// keepingOnly returns r with the messages that a scan has kept or not read, in a queue with an end.
func (r reader) keepingOnly(scan queueScan, end int64) reader {
	offsets := make([]int64, len(scan.kept))
	for i, m := range scan.kept {
		offsets[i] = m.offset
	}
	r.listed = offsetsAndFrom(offsets, scan.end)
	r.next = r.listed[0].Min
	r.lag = int64(len(scan.kept)) + max(end-scan.end, 0)
	return r
}

// scan updates and continues the previous scan of a queue.
func (s *lightScanner) scan(q store.QueueID, stored store.Range, liteRead bool) queueScan {
	scan := queueScan{origin: s.policy.originOf(s.store, q), liteRead: liteRead, end: stored.Min}
	known := s.known[scanKey{queue: q}]
	if known.origin == scan.origin && known.liteRead == liteRead && known.end <= s.store.MaxOffset(q.Topic, q.ID) {
		scan.end = max(known.end, stored.Min)
		scan.kept = slices.DeleteFunc(slices.Clone(known.kept), func(m keptMessage) bool { return m.offset < stored.Min || !s.keeps(m) })
	}
	limit := maxKeptSingly
	if len(s.unfinished) == 0 {
		limit = maxKeptWithoutLightQueues
	}
	s.continueScan(&scan, q, stored.Max, limit, func(v message.View) (keptMessage, bool) {
		m, named := keptMessageOf(v)
		return m, s.keeps(m) && !(named && liteRead)
	})
	return scan
}

// continueScan reads a queue up to an end, until the scan has a number of kept messages.
func (s *lightScanner) continueScan(scan *queueScan, q store.QueueID, end int64, limit int, keeps func(message.View) (keptMessage, bool)) {
	for scan.end < end && len(scan.kept) < limit && s.bytesToRead > 0 {
		most := min(limit-len(scan.kept), 1024)
		got, err := s.store.Get(store.GetRequest{Topic: q.Topic, QueueID: q.ID, Offset: scan.end, MaxMessages: most, MaxBytes: 1 << 20})
		if err != nil || got.Next <= scan.end { // the rest is kept
			break
		}
		for _, record := range got.Records {
			s.bytesToRead -= len(record)
			if m, isKept := keeps(record); isKept {
				scan.kept = append(scan.kept, m)
			}
		}
		scan.end = got.Next
	}
}

// keptMessageOf also reports whether v has a lite topic.
func keptMessageOf(v message.View) (m keptMessage, named bool) {
	m.offset = v.QueueOffset()
	names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	for name := range strings.SplitSeq(string(names), ",") {
		if lite.IsQueue(name) { // its readers subscribe to the parent
			return keptMessage{offset: m.offset}, true
		}
		if offset, ok := v.LightOffset(name); ok {
			m.copies = append(m.copies, lightCopy{name, offset})
		}
	}
	return m, false
}

func (s *lightScanner) keeps(m keptMessage) bool {
	return len(m.copies) == 0 || slices.ContainsFunc(m.copies, func(c lightCopy) bool {
		deleted := c.offset >= s.store.NextOffset(c.queue, 0)
		unfinished, hasReader := s.unfinished[c.queue]
		isFinished := hasReader && !unfinished.contains(c.offset)
		return !deleted && !isFinished && c.offset >= s.store.MinOffset(c.queue, 0)
	})
}
