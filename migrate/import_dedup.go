package migrate

import (
	"context"
	"hash/maphash"
	"math"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// dedupIndex knows the messages that an import's target had before, and matches each with at most
// one line. Their order and queues do not matter: a refused line is stored after its successors,
// and a topic may have gained queues.
//
// A message is identified by its topic, ID and attempts. An input may repeat an identity, as after
// a producer's retry, so an import numbers the repeats.
type dedupIndex struct {
	target *cluster
	seeds  [2]maphash.Seed
	added  int64 // messages so far

	numbered map[digest]item // by identity and repeat
	// unnumbered has, by identity and content, the messages with repeat 0. These may belong to any
	// line, because producers and older releases number none.
	unnumbered map[digest]copies
	lines      map[digest]int  // by identity: the number of lines so far
	pending    map[origin]bool // timers, which may be listed again or be found delivered
	// matched has, by key of a compacted topic, the sequence number of the message for its previous line.
	matched map[digest]int64
}

type digest [2]uint64

// item is a message with its sequence number among all that were added.
type item struct {
	content  uint64
	sequence int64
}

// copies counts equal messages that no line has matched. last is the sequence number of the latest.
type copies struct{ n, last int64 }

// presence is what the target has of a line.
type presence int

const (
	absent presence = iota
	present
	edited // the line's message, with other content
)

func newDedupIndex(target *cluster) *dedupIndex {
	return &dedupIndex{
		target: target, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		numbered: make(map[digest]item), unnumbered: make(map[digest]copies), lines: make(map[digest]int),
		pending: make(map[origin]bool), matched: make(map[digest]int64),
	}
}

// addPending adds the target's scheduled messages. Call it before addQueue, which then finds those
// that are delivered in between.
func (x *dedupIndex) addPending(ctx context.Context) error {
	for _, b := range x.target.brokers {
		if err := b.scheduled(ctx, nil, func(s scheduled) error {
			if o := s.origin(); !x.pending[s.timerKey(o)] {
				x.pending[s.timerKey(o)] = true
				x.add(s.record, o)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// addQueue adds the stored messages of a queue.
func (x *dedupIndex) addQueue(ctx context.Context, q queue) error {
	return q.scan(ctx, 0, func(rec record) error {
		if o := rec.origin(); rec.isTimer(o) && x.pending[rec.timerKey(o)] {
			delete(x.pending, rec.timerKey(o))
		} else {
			x.add(rec, o)
		}
		return nil
	})
}

// match finds the message of the next line, and returns the number of earlier lines with its identity.
func (x *dedupIndex) match(l *line, out outgoing, compacted bool) (p presence, repeat int) {
	id, content := x.identity(l.Topic, l.ID, l.ReconsumeTimes), x.content(l.body(), out.properties)
	repeat = x.lines[id]
	x.lines[id]++
	own, exists := x.numbered[x.with(id, uint64(repeat))]
	equal, sequence := x.unnumbered[x.with(id, content)], int64(math.MaxInt64)
	switch {
	case exists && repeat > 0 && own.content == content:
		p, sequence = present, own.sequence
	case equal.n > 0:
		p, sequence = present, equal.last
		x.unnumbered[x.with(id, content)] = copies{equal.n - 1, equal.last}
	case exists:
		return edited, repeat
	}
	if compacted { // the last line of a key must be stored last, even if that repeats it
		key := x.identity(l.Topic, strings.Join(l.Keys, " "), 0)
		if sequence < x.matched[key] {
			p, sequence = absent, math.MaxInt64
		}
		x.matched[key] = sequence
	}
	return p, repeat
}

func (x *dedupIndex) add(rec record, o origin) {
	body, _ := x.target.codec.Inflate(rec.Body(), rec.SysFlag(), 0) // no line equals a body that fails
	id, content := x.identity(rec.topic, rec.id(), rec.ReconsumeTimes()), x.content(body, rec.Properties())
	x.added++
	x.numbered[x.with(id, uint64(o.repeat))] = item{content, x.added}
	if o.repeat == 0 {
		key := x.with(id, content)
		x.unnumbered[key] = copies{x.unnumbered[key].n + 1, x.added}
	}
}

func (x *dedupIndex) identity(topic, id string, attempts int32) digest {
	names := [2]string{topic, id}
	return x.with(digest{maphash.Comparable(x.seeds[0], names), maphash.Comparable(x.seeds[1], names)}, uint64(attempts))
}

// with returns the digest of d and n.
func (x *dedupIndex) with(d digest, n uint64) digest {
	all := [3]uint64{d[0], d[1], n}
	return digest{maphash.Comparable(x.seeds[0], all), maphash.Comparable(x.seeds[1], all)}
}

// content hashes a body with the tag, keys, sharding key and user properties, in any order.
func (x *dedupIndex) content(body, properties []byte) uint64 {
	sum := maphash.Bytes(x.seeds[0], body)
	for name, value := range message.Properties(string(properties)) {
		if name == message.PropKeys {
			value = strings.Join(splitKeys(value), " ")
		}
		setByUser := name == message.PropKeys || name == message.PropTags || name == message.PropShardingKey || !message.IsReserved(name)
		if value != "" && setByUser {
			sum += maphash.Comparable(x.seeds[1], [2]string{name, value})
		}
	}
	return sum
}

func (r record) timerKey(o origin) origin { return origin{timer: r.timerID(o), repeat: o.repeat} }
