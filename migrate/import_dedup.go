package migrate

import (
	"context"
	"hash/maphash"
	"math"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// inventory knows the messages that an import's target had before, and matches each with at most
// one line. Their order and queues do not matter: a refused line is stored after its successors,
// and a topic may have gained queues.
//
// A message is identified by its topic, ID and attempts. An input may repeat an identity, as after
// a producer's retry, so an import numbers the repeats.
type inventory struct {
	target *site
	seeds  [2]maphash.Seed
	added  int64 // messages so far

	numbered map[digest]item // by identity and repeat
	// unnumbered has, by identity and content, the messages with repeat 0. These may belong to any
	// line, because producers and older releases number none.
	unnumbered map[digest]copies
	lines      map[digest]int  // by identity: the number of lines so far
	pending    map[origin]bool // timers, which may be listed again or be found delivered
	// matched has, by key of a compacted topic, the place of the message for its previous line.
	matched map[digest]int64
}

type digest [2]uint64

// item is a message with its place among all that were added.
type item struct {
	content uint64
	place   int64
}

// copies counts equal messages that no line has matched. last is the place of the latest.
type copies struct{ n, last int64 }

// presence is what the target has of a line.
type presence int

const (
	absent presence = iota
	present
	edited // the line's message, with other content
)

func newInventory(target *site) *inventory {
	return &inventory{
		target: target, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()},
		numbered: make(map[digest]item), unnumbered: make(map[digest]copies), lines: make(map[digest]int),
		pending: make(map[origin]bool), matched: make(map[digest]int64),
	}
}

// addPending adds the target's scheduled messages. Call it before addQueue, which then finds those
// that are delivered in between.
func (v *inventory) addPending(ctx context.Context) error {
	for _, b := range v.target.brokers {
		if err := b.scheduled(ctx, nil, func(s scheduled) error {
			if o := s.origin(); !v.pending[s.timerKey(o)] {
				v.pending[s.timerKey(o)] = true
				v.add(s.record, o)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// addQueue adds the stored messages of a queue.
func (v *inventory) addQueue(ctx context.Context, q queue) error {
	return q.scan(ctx, 0, func(rec record) error {
		if o := rec.origin(); rec.isTimer(o) && v.pending[rec.timerKey(o)] {
			delete(v.pending, rec.timerKey(o))
		} else {
			v.add(rec, o)
		}
		return nil
	})
}

// match finds the message of the next line, and returns the number of earlier lines with its identity.
func (v *inventory) match(l *line, out outgoing, compacted bool) (p presence, repeat int) {
	id, content := v.identity(l.Topic, l.ID, l.ReconsumeTimes), v.content(l.body(), out.properties)
	repeat = v.lines[id]
	v.lines[id]++
	own, exists := v.numbered[v.with(id, uint64(repeat))]
	equal, place := v.unnumbered[v.with(id, content)], int64(math.MaxInt64)
	switch {
	case exists && repeat > 0 && own.content == content:
		p, place = present, own.place
	case equal.n > 0:
		p, place = present, equal.last
		v.unnumbered[v.with(id, content)] = copies{equal.n - 1, equal.last}
	case exists:
		return edited, repeat
	}
	if compacted { // the last line of a key must be stored last, even if that repeats it
		key := v.identity(l.Topic, strings.Join(l.Keys, " "), 0)
		if place < v.matched[key] {
			p, place = absent, math.MaxInt64
		}
		v.matched[key] = place
	}
	return p, repeat
}

func (v *inventory) add(rec record, o origin) {
	body, _ := v.target.codec.Inflate(rec.Body(), rec.SysFlag(), 0) // no line equals a body that fails
	id, content := v.identity(rec.topic, rec.id(), rec.ReconsumeTimes()), v.content(body, rec.Properties())
	v.added++
	v.numbered[v.with(id, uint64(o.repeat))] = item{content, v.added}
	if o.repeat == 0 {
		key := v.with(id, content)
		v.unnumbered[key] = copies{v.unnumbered[key].n + 1, v.added}
	}
}

func (v *inventory) identity(topic, id string, attempts int32) digest {
	names := [2]string{topic, id}
	return v.with(digest{maphash.Comparable(v.seeds[0], names), maphash.Comparable(v.seeds[1], names)}, uint64(attempts))
}

// with returns the digest of d and n.
func (v *inventory) with(d digest, n uint64) digest {
	all := [3]uint64{d[0], d[1], n}
	return digest{maphash.Comparable(v.seeds[0], all), maphash.Comparable(v.seeds[1], all)}
}

// content hashes a body with the tag, keys, sharding key and user properties, in any order.
func (v *inventory) content(body, properties []byte) uint64 {
	sum := maphash.Bytes(v.seeds[0], body)
	for name, value := range message.Properties(string(properties)) {
		if name == message.PropKeys {
			value = strings.Join(splitKeys(value), " ")
		}
		setByUser := name == message.PropKeys || name == message.PropTags || name == message.PropShardingKey || !message.IsReserved(name)
		if value != "" && setByUser {
			sum += maphash.Comparable(v.seeds[1], [2]string{name, value})
		}
	}
	return sum
}

func (r record) timerKey(o origin) origin { return origin{timer: r.timerID(o), repeat: o.repeat} }
