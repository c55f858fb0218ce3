package pop

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/message"
)

// Key names a group's progress in one queue.
type Key struct {
	Group, Topic string
	Queue        int
}

// entry is a message that was popped and is not finished.
type entry struct {
	offset int64
	// pin is the position of the message, or of a record with the whole entry if the
	// message outlives the log. In a change, 0 stands for the position of the
	// change.
	pin        int64
	popTime    int64 // identifies the valid receipt; it grows with each lease
	deadline   int64 // when it becomes visible, in Unix milliseconds
	failedAt   int64 // the position of the change with the consumer's last error; 0 = none
	deliveries int32
	last       bool // no retry is left after this delivery
	closed     bool
	changed    bool // the consumer has postponed it since the delivery; a renewal does not count
	suspended  bool // at the consumer's request, this delivery uses up no attempt
	behind     bool // an ordered pop delivered it after a message that is not acknowledged
	counted    bool // it uses up an attempt although it is behind
	lasting    bool // the application has requested the invisible time of this pop, so it is never orphaned
	replaced   bool // its retry or dead letter is stored; see Service.Replace
	orphaned   bool // its consumer has ended with an earlier run; not encoded, so any change clears it
}

// held reports whether the latest delivery's consumer has neither finished nor postponed it.
func (e *entry) held() bool { return !e.closed && !e.changed }

// counts reports whether the latest delivery uses up an attempt when it expires.
func (e *entry) counts() bool { return !e.suspended && (!e.behind || e.counted) }

// final reports whether the entry becomes a dead letter at its deadline.
func (e *entry) final() bool { return e.last && e.counts() }

// failures returns the number of attempts that are used up.
func (e *entry) failures(now int64) int32 {
	if e.counts() && (e.changed || e.deadline <= now) {
		return e.deliveries
	}
	return max(e.deliveries-1, 0)
}

// Flags of an encoded entry. The high ones are beyond the 32 bits of its deliveries.
const (
	flagLast      = 1
	flagChanged   = 2
	flagSuspended = 1 << 34
	flagBehind    = 1 << 35
	flagCounted   = 1 << 36
	flagFailed    = 1 << 37 // only in a snapshot
	flagLasting   = 1 << 38
	flagReplaced  = 1 << 39
)

func flag(set bool, bit int64) int64 {
	if set {
		return bit
	}
	return 0
}

// change is a transition of one queue. It holds new values, so a replay may begin at any
// change. docs/internals/file-formats.md has its encoding.
type change struct {
	Key
	forget   bool   // the queue's state ends; the other fields are unused
	next     int64  // the first offset never popped; 0 = unchanged, as is attempt
	attempt  string // the AttemptID of an ordered pop, or attemptOfPulls
	floor    int64  // entries below it are closed
	closed   []int64
	leased   []entry // opened or replaced; needs next
	dead     bool    // closed names a dead letter; not encoded
	reason   string  // the consumer's error for leased; a property of the record
	snapshot bool    // encode failedAt, which the log has in those properties
}

// acknowledges reports whether c is a consumer's acknowledgement.
func (c *change) acknowledges() bool { return c.next == 0 && len(c.closed) > 0 && !c.dead }

func (c *change) append(b []byte) []byte {
	b = binary.AppendVarint(appendText(appendText(b, c.Group), c.Topic), int64(c.Queue))
	if c.forget {
		return binary.AppendVarint(b, -1)
	}
	b = binary.AppendVarint(appendText(binary.AppendVarint(b, c.next), c.attempt), c.floor)
	b = binary.AppendVarint(b, int64(len(c.closed)))
	var offset int64
	for _, o := range c.closed {
		b, offset = binary.AppendVarint(b, o-offset), o
	}
	var previous entry
	for _, e := range c.leased {
		if e.closed {
			continue
		}
		count := 4*(1+int64(e.deliveries)) |
			flag(e.last, flagLast) | flag(e.changed, flagChanged) | flag(e.lasting, flagLasting) | flag(e.replaced, flagReplaced) |
			flag(e.suspended, flagSuspended) | flag(e.behind, flagBehind) | flag(e.counted, flagCounted) | flag(c.snapshot && e.failedAt > 0, flagFailed)
		for _, n := range [...]int64{count, e.offset - previous.offset, e.pin - previous.pin, e.popTime - previous.popTime, e.deadline - previous.deadline} {
			b = binary.AppendVarint(b, n)
		}
		previous = e
		if count&flagFailed != 0 {
			b = binary.AppendVarint(b, e.failedAt)
		}
	}
	return binary.AppendVarint(b, 0)
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendVarint(b, int64(len(s))), s...)
}

// decoder reads changes. After an error it reads zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() { d.rest, d.err = nil, logstate.ErrSnapshot }

func (d *decoder) number() int64 {
	n, size := binary.Varint(d.rest)
	if size <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// length reads the length of a list whose items take at least one byte.
func (d *decoder) length() int {
	n := d.number()
	if n < 0 || n > int64(len(d.rest)) {
		d.fail()
		return 0
	}
	return int(n)
}

// text returns like if the next string equals it, which saves an allocation.
func (d *decoder) text(like string) string {
	n := d.length()
	text := d.rest[:n]
	d.rest = d.rest[n:]
	if string(text) == like {
		return like
	}
	return string(text)
}

// change reads the next change into c and reuses its slices.
func (d *decoder) change(c *change) {
	*c = change{Key: Key{d.text(c.Group), d.text(c.Topic), int(d.number())}, closed: c.closed[:0], leased: c.leased[:0]}
	if c.next = d.number(); c.next < 0 {
		c.next, c.forget = 0, true
		return
	}
	c.attempt, c.floor = d.text(""), d.number()
	var offset int64
	for range d.length() {
		offset += d.number()
		c.closed = append(c.closed, offset)
	}
	var e entry
	for count := d.number(); count != 0; count = d.number() {
		e = entry{
			offset: e.offset + d.number(), pin: e.pin + d.number(), popTime: e.popTime + d.number(), deadline: e.deadline + d.number(),
			deliveries: int32(count/4 - 1), last: count&flagLast != 0, changed: count&flagChanged != 0, lasting: count&flagLasting != 0,
			suspended: count&flagSuspended != 0, behind: count&flagBehind != 0, counted: count&flagCounted != 0, replaced: count&flagReplaced != 0,
		}
		if count&flagFailed != 0 {
			e.failedAt = d.number()
		}
		c.leased = append(c.leased, e)
	}
}

// A dead letter closes its entry itself, because a crash may keep only the first of two
// records. Its topic names the group, and the property POP_CK_OFFSET the message.

// markDeadLetter makes rec close an entry.
func markDeadLetter(rec *message.Record, k Key, offset int64) {
	props := message.AppendWithout(nil, rec.Properties, message.PropPopCKOffset)
	rec.Properties = string(message.AppendProperty(props, message.PropPopCKOffset, fmt.Sprintf("%s %d %d", k.Topic, k.Queue, offset)))
}

// deadLetterChange is the inverse of markDeadLetter.
func deadLetterChange(v message.View) *change {
	c := &change{Key: Key{Group: strings.TrimPrefix(string(v.Topic()), message.DLQPrefix)}, closed: make([]int64, 1), dead: true}
	text, _ := message.PropertyBytes(v.Properties(), message.PropPopCKOffset)
	_, _ = fmt.Sscan(string(text), &c.Topic, &c.Queue, &c.closed[0]) // the broker wrote it
	return c
}
