package migrate

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// record is a stored message.
type record struct {
	message.View
	topic  string // which it is in, or will enter
	offset int64

	// What every pass needs of the properties, found in one scan.
	originText   []byte
	lightOffsets []byte // nil unless it has entered light queues
	hasKey       bool
	wasScheduled bool // it is the delivery of a timer or a delay level
}

func newRecord(v message.View, topic string) record {
	r := record{View: v, topic: topic, offset: v.QueueOffset()}
	for text := v.Properties(); len(text) > 0; {
		end := bytes.IndexByte(text, 2)
		if end < 0 {
			end = len(text)
		}
		if i := bytes.IndexByte(text[:end], 1); i > 0 && i+1 < end {
			switch string(text[:i]) {
			case message.PropMigratedFrom:
				r.originText = text[i+1 : end]
			case message.PropInnerMultiQueueOffset:
				r.lightOffsets = text[i+1 : end]
			case message.PropUniqKey:
				r.hasKey = true
			case message.PropTimerOutMs, message.PropDelay:
				r.wasScheduled = true
			}
		}
		text = text[min(end+1, len(text)):]
	}
	if r.lightOffsets != nil && message.HoldsCopies(topic) { // they are those of the original
		r.lightOffsets = nil
	}
	return r
}

func (r record) property(name string) string {
	value, _ := message.PropertyBytes(r.Properties(), name)
	return string(value)
}

func (r record) has(name string) bool {
	_, ok := message.PropertyBytes(r.Properties(), name)
	return ok
}

// id returns the message ID that consumers see.
func (r record) id() string {
	if key := r.property(message.PropUniqKey); key != "" {
		return key
	}
	return message.OffsetMsgID(r.StoreHost(), r.Position())
}

// isTimer reports whether the record was scheduled, here or at the source of its origin.
func (r record) isTimer(o origin) bool { return r.wasScheduled || o.timer != timerID{} }

// isKnownByID reports whether the record is an import, or a copy that has filled a gap. Its original
// is an ordinary message.
func (r record) isKnownByID(o origin) bool {
	return o.imported || o.timer != timerID{} && !r.wasScheduled
}

// timerID identifies a scheduled message at both sides, before and after its delivery.
type timerID [16]byte

func newTimerID(topic, key string, born int64, attempts int32) (id timerID) {
	h := fnv.New128a()
	h.Write(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte(topic+" "+key), uint64(born)), uint32(attempts)))
	h.Sum(id[:0])
	return id
}

// timerID is given r's origin, because a copy may have gained a unique key.
func (r record) timerID(o origin) timerID {
	if o.timer != (timerID{}) {
		return o.timer
	}
	key := r.property(message.PropUniqKey)
	if key == "" {
		key = strconv.Itoa(int(r.BodyCRC()))
	}
	return newTimerID(r.topic, key, r.BornTime(), r.ReconsumeTimes())
}

// origin is the value of message.PropMigratedFrom; zero if a message is not a copy.
//
//	check:token:queue:offset:stored:light:broker      the copy of a message in a queue
//	check:timerID@position@broker                     the copy of a scheduled message
//	check:timerID                                     the same without its location, or a copy that has filled a gap
//	check:import                                      a line that Import has stored with its ID
//
// Import appends "#n" to the last two if n earlier lines had the same topic, ID and attempts.
//
// Retries, dead letters and forwarded messages inherit the property. The check covers the topic,
// the born time and the attempts, so that they are not mistaken for copies.
type origin struct {
	sourceID
	offset, stored int64  // at the source; Unix milliseconds
	light          string // the source's message.PropInnerMultiQueueOffset
	timer          timerID
	scheduledBy    string // the broker group whose log has the timer at position
	position       int64
	imported       bool
	repeat         int
}

const importedText = "import"

// sourceID names a source queue. token distinguishes it from queues with the same name in other clusters,
// and from that of a topic created again.
type sourceID struct {
	token, broker string
	queue         int
}

func originCheck(topic string, born int64, attempts int32) uint64 {
	return uint64(uint32(message.TagHash(topic)) + uint32(born) + uint32(attempts)<<24)
}

func (o *origin) appendProperty(b []byte, check uint64) []byte {
	b = append(strconv.AppendUint(append(b, message.PropMigratedFrom+"\x01"...), check, 36), ':')
	if o.token == "" {
		if o.imported {
			b = append(b, importedText...)
		} else {
			b = hex.AppendEncode(b, o.timer[:])
		}
		if o.scheduledBy != "" {
			b = fmt.Appendf(b, "@%d@%s", o.position, o.scheduledBy)
		}
		if o.repeat > 0 {
			b = strconv.AppendInt(append(b, '#'), int64(o.repeat), 10)
		}
		return append(b, 2)
	}
	b = append(append(b, o.token...), ':')
	for _, n := range [...]int64{int64(o.queue), o.offset, o.stored} {
		b = append(strconv.AppendInt(b, n, 10), ':')
	}
	return append(append(append(append(b, o.light...), ':'), o.broker...), 2)
}

func (r record) origin() (o origin) {
	if r.originText == nil {
		return o
	}
	text, ok := string(r.originText), true
	next := func() (field string) {
		i := strings.IndexByte(text, ':')
		if ok = ok && i >= 0; ok {
			field, text = text[:i], text[i+1:]
		}
		return field
	}
	number := func(base int) int64 {
		n, err := strconv.ParseUint(next(), base, 63)
		ok = ok && err == nil
		return int64(n)
	}
	if check := number(36); !ok || uint64(check) != originCheck(r.topic, r.BornTime(), r.ReconsumeTimes()) {
		return o
	}
	if head, place, found := strings.Cut(text, "@"); found && !strings.Contains(head, ":") {
		place, o.scheduledBy, _ = strings.Cut(place, "@")
		text = head
		o.position, _ = strconv.ParseInt(place, 10, 64) // a run verifies the record there
	}
	if head, repeat, found := strings.Cut(text, "#"); found && !strings.Contains(head, ":") {
		n, err := strconv.ParseUint(repeat, 10, 31)
		if err != nil {
			return o
		}
		text, o.repeat = head, int(n)
	}
	if text == importedText {
		o.imported = true
	} else if len(text) == 2*len(o.timer) && !strings.Contains(text, ":") {
		_, err := hex.Decode(o.timer[:], []byte(text))
		ok = err == nil
	} else {
		o.token = next()
		o.queue = int(number(10))
		o.offset = number(10)
		o.stored = number(10)
		o.light = next()
		o.broker, ok = text, ok && o.token != ""
	}
	if !ok {
		return origin{}
	}
	return o
}

// fingerprint identifies an original message. It can be computed from a copy too.
type fingerprint struct {
	Offset, Stored, Born int64
	CRC                  uint32
}

func (r record) originalFingerprint(o origin) fingerprint {
	return fingerprint{o.offset, o.stored, r.BornTime(), r.BodyCRC()}
}

func (r record) fingerprint() fingerprint {
	return fingerprint{r.offset, r.StoreTime(), r.BornTime(), r.BodyCRC()}
}

// watermark marks the last copied message of a source queue. The zero value covers nothing.
type watermark struct {
	Last   fingerprint
	Latest int64 // store time; later than Last's if the source's clock was set back
}

// covers reports whether a message has been copied. Its offset alone is not enough: a master
// that has lost the end of its log uses offsets again.
func (w watermark) covers(s fingerprint) bool {
	return s.Offset <= w.Last.Offset && s.Stored <= w.Latest
}

// advance moves w to a message, and reports false if it was covered already.
func (w *watermark) advance(s fingerprint) bool {
	if w.covers(s) {
		return false
	}
	w.Last, w.Latest = s, max(w.Latest, s.Stored)
	return true
}

// truncation is a point from which a source queue has used offsets again.
type truncation struct{ offset, latest int64 } // latest is the store time of the last lost message

// copyHistory is a watermark with the truncations of the source that precede it.
type copyHistory struct {
	watermark
	truncations []truncation
}

func (h *copyHistory) advance(s fingerprint) bool {
	if h.Latest > 0 && s.Offset <= h.Last.Offset && !h.covers(s) {
		h.truncations = append(h.truncations, truncation{s.Offset, h.Latest})
	}
	return h.watermark.advance(s)
}

// replaced reports whether another message has taken the offset of a copy's original.
func (h *copyHistory) replaced(o origin) bool {
	return slices.ContainsFunc(h.truncations, func(r truncation) bool { return o.offset >= r.offset && o.stored <= r.latest })
}

// isControl reports whether a property instructed the source's broker, or describes where it
// stored the message. In a copy it would be acted on again, or be wrong.
func isControl(name string) bool {
	switch name {
	case message.PropWait, message.PropDelay, message.PropRealTopic, message.PropRealQueueID, message.PropMigratedFrom,
		message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs, message.PropTimerOutMs, message.PropTimerEnqueueMs,
		message.PropTimerDequeueMs, message.PropTimerRollTimes, message.PropTimerDelUniqKey, message.PropTimerDelayLevel,
		message.PropTransactionPrepared, message.PropProducerGroup, message.PropTransactionPreparedQueueOffset,
		message.PropTransactionCheckTimes, message.PropCheckImmunityTime,
		message.PropReconsumeTime, message.PropMaxReconsumeTimes, message.PropPopCK, message.PropPopCKOffset,
		message.PropInnerMultiQueueOffset, message.PropInnerNum, message.PropInnerBase, message.PropCRC32, message.PropDupInfo,
		message.PropCluster, message.PropMsgRegion, message.PropTraceOn, message.PropMinOffset, message.PropMaxOffset:
		return true
	}
	return false
}

// outgoing is a message to store at the target.
type outgoing struct {
	born                    int64 // Unix milliseconds
	flag, sysFlag, attempts int32
	body, properties        []byte
	unbatched               bool // it cannot be part of a batch
	line                    int  // of Import's input; 0 in a run
}

// propPriority selects the queue of a message, whichever its sender names.
const propPriority = "_SYS_MSG_PRIORITY_"

// copyOf returns the copy of a record from a cluster for a queue, without its origin. The
// properties are appended to buf.
func copyOf(r record, from *cluster, to queue, buf []byte) outgoing {
	out := outgoing{
		born: r.BornTime(), flag: r.Flag(), attempts: r.ReconsumeTimes(), body: r.Body(),
		sysFlag: r.SysFlag() & (message.FlagCompressed | message.FlagCompressionMask), properties: buf,
	}
	for name, value := range message.Properties(string(r.Properties())) {
		if !isControl(name) {
			out.addProperty(name, from.stripNamespace(name, value), to)
		}
	}
	if !r.hasKey {
		out.addProperty(message.PropUniqKey, r.id(), to)
	}
	return out
}

// addProperty adds a property in the form that the queue's broker needs.
func (out *outgoing) addProperty(name, value string, to queue) {
	switch name {
	case propPriority:
		if n, _ := strconv.Atoi(value); min(n, to.topics[to.topic].WriteQueues-1) != to.id && !message.HoldsCopies(to.topic) {
			return
		}
		out.unbatched = true
	case message.PropInnerMultiDispatch:
		if message.HoldsCopies(to.topic) { // the original has entered the light queues
			return
		}
		out.unbatched = out.unbatched || to.apache
	}
	out.properties = message.AppendProperty(out.properties, name, renamed(name, value, to.ns.Wrap))
}

// stripNamespace removes the cluster's namespace from the topics in a property.
func (cl *cluster) stripNamespace(name, value string) string {
	return renamed(name, value, func(topic string) string {
		plain, _ := cl.ns.Unwrap(topic)
		return plain
	})
}

func renamed(name, value string, rename func(string) string) string {
	if name != message.PropRetryTopic && name != message.PropDLQOriginTopic && name != message.PropInnerMultiDispatch {
		return value
	}
	topics := strings.Split(value, ",")
	for i, topic := range topics {
		topics[i] = rename(topic)
	}
	return strings.Join(topics, ",")
}

// setOrigin adds the origin of a copy for a topic.
func (out *outgoing) setOrigin(topic string, o origin) {
	out.properties = o.appendProperty(out.properties, originCheck(topic, out.born, out.attempts))
}
