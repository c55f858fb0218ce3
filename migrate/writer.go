package migrate

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const producerGroup = "pocketmq-migrate"

// Limits of a batch. RocketMQ applies its message size to the stored records, which are larger.
const (
	batchMessages = 1024
	batchBytes    = 256 << 10
)

// writer stores messages at the target in order, with one request in flight. Consecutive
// messages to one queue form a batch if they agree in what a batch has only once, which for
// RocketMQ includes the born time. A failed send is not repeated, because it may have been stored.
type writer struct {
	*reporter
	dryRun bool
	ends   map[queue]int64 // one past the last offset written

	to    queue
	head  outgoing // the fields that the batch shares
	batch []byte
	lines []int // outgoing.line of each message
}

func newWriter(rep *reporter, dryRun bool) *writer {
	return &writer{reporter: rep, dryRun: dryRun, ends: make(map[queue]int64)}
}

// add does not retain out.
func (w *writer) add(ctx context.Context, to queue, out outgoing) error {
	needsKeyCheck := w.dryRun && to.compacted() // see sendOne
	out.unbatched = out.unbatched || needsKeyCheck || message.IsRetryTopic(to.topic) || len(out.properties) > message.MaxPropertiesLength
	if out.unbatched || !w.matchesBatch(to, &out) || !w.hasRoom(to, &out) {
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
	if out.unbatched || len(out.body) > to.maxBody() {
		return w.sendOne(ctx, to, out)
	}
	start := len(w.batch)
	w.to, w.head = to, out
	w.batch = message.AppendBatch(w.batch, out.flag, out.body, out.properties)
	w.lines = append(w.lines, out.line)
	if to.hasMigrationAPI {
		binary.BigEndian.PutUint64(w.batch[start+4:], uint64(out.born)) // see protocol.SendMessageRequest.Batch
	}
	return nil
}

// matchesBatch reports whether a message has the queue and the fields that the batch shares.
func (w *writer) matchesBatch(to queue, out *outgoing) bool {
	keepsBornTime := out.born == w.head.born || to.hasMigrationAPI
	return to == w.to && keepsBornTime && out.sysFlag == w.head.sysFlag && out.attempts == w.head.attempts
}

func (w *writer) hasRoom(to queue, out *outgoing) bool {
	return len(w.lines) < batchMessages && len(w.batch)+len(out.body)+len(out.properties) <= min(batchBytes, to.maxBody()/2)
}

func (w *writer) flush(ctx context.Context) error {
	batch, lines, n := w.batch, w.lines, len(w.lines)
	w.batch, w.lines = w.batch[:0], w.lines[:0]
	if n > 1 {
		out := w.head
		out.flag = 0
		out.body = batch
		out.properties = nil
		if w.to.hasMigrationAPI {
			out.properties = message.AppendProperty(nil, message.PropBornTimestamp, "items")
		}
		if err := w.send(ctx, w.to, out, n, true); !isRefusal(err) {
			return err
		}
	}
	rest := batch
	for item := range message.BatchItems(batch) { // one by one, so that only the faulty ones are missing
		out := w.head
		out.flag = item.Flag
		out.body = item.Body
		out.properties = item.Properties
		out.line, lines = lines[0], lines[1:]
		if w.to.hasMigrationAPI {
			out.born, rest = int64(binary.BigEndian.Uint64(rest[4:])), rest[binary.BigEndian.Uint32(rest):]
		}
		if err := w.sendOne(ctx, w.to, out); err != nil {
			return err
		}
	}
	return nil
}

// sendOne stores a message, or reports it as missing if the broker refuses it.
func (w *writer) sendOne(ctx context.Context, to queue, out outgoing) error {
	if _, keyed := message.PropertyBytes(out.properties, message.PropKeys); w.dryRun && !keyed && to.compacted() && !to.apache {
		return w.reportRefusal(to, out, fmt.Errorf("%w: the topic is compacted, so each message needs a key", protocol.ErrIllegalMessage))
	}
	wire, batch := out, len(out.body) == 0 && !message.IsRetryTopic(to.topic)
	if batch { // only a batch may hold an empty body
		wire.body, wire.properties = message.AppendBatch(nil, out.flag, nil, out.properties), nil
	}
	return w.reportRefusal(to, out, w.send(ctx, to, wire, 1, batch))
}

func (w *writer) send(ctx context.Context, to queue, out outgoing, n int, batch bool) error {
	offset, err := w.request(ctx, to, out, batch)
	if err == nil {
		w.ends[to] = max(w.ends[to], offset+int64(n))
		w.count(to.topic, Count{Copied: int64(n)}, Count{})
	}
	return err
}

// schedule stores a message that is delivered at a time, and returns its counts.
func (w *writer) schedule(ctx context.Context, to queue, out outgoing, due time.Time) (Count, error) {
	switch wait, limit := time.Until(due), to.duration("timerMaxDelaySec", time.Second); {
	case wait <= 0:
	case w.dryRun && to.listsTimers() && limit > 0 && wait > limit:
		return Count{Source: 1}, w.reportRefusal(to, out, fmt.Errorf("%w: it is due at %s, which exceeds the maximum delay of %v at the target",
			protocol.ErrIllegalMessage, due.UTC().Format(time.RFC3339), limit))
	case to.listsTimers(): // otherwise the next run would copy it again
		out.properties = message.AppendProperty(out.properties, message.PropTimerDeliverMs, strconv.FormatInt(due.UnixMilli(), 10))
	default:
		level, longest := to.levelFor(wait)
		if level == 0 {
			return Count{Source: 1}, w.reportRefusal(to, out, fmt.Errorf("%w: it is due at %s, and the target has no timers that can be listed, "+
				"only delay levels of up to %v; run again nearer that time",
				protocol.ErrNotSupported, due.UTC().Format(time.RFC3339), longest))
		}
		w.warn("%s has no timers that can be listed: scheduled messages wait for the next longer delay level, so they may be late and out of order", to.name)
		out.properties = message.AppendProperty(out.properties, message.PropDelay, strconv.Itoa(level))
	}
	if _, err := w.request(ctx, to, out, false); err != nil {
		return Count{Source: 1}, w.reportRefusal(to, out, err)
	}
	if w.dryRun {
		return Count{Source: 1, Copied: 1}, nil
	}
	return Count{Source: 1, Target: 1, Copied: 1}, nil
}

// levelFor returns the shortest delay level of at least wait, or 0, and the longest delay.
func (b *broker) levelFor(wait time.Duration) (level int, longest time.Duration) {
	levels := b.levels()
	for i, d := range levels {
		longest = max(longest, d)
		if d >= wait && (level == 0 || d < levels[level-1]) {
			level = i + 1
		}
	}
	return level, longest
}

func (b *broker) levels() []time.Duration {
	levels, _ := message.ParseDelayLevels(b.settings["messageDelayLevel"]) // a broker does not start with bad ones
	return levels
}

// request does not cancel a send in flight, so that an interruption leaves no unknown outcome.
func (w *writer) request(ctx context.Context, to queue, out outgoing, batch bool) (offset int64, _ error) {
	switch limit := to.maxBody(); {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case len(out.body) > limit:
		return 0, fmt.Errorf("%w: its body has %d bytes, and the target's maxMessageSize is %d", protocol.ErrMessageTooLarge, len(out.body), limit)
	case w.dryRun:
		return 0, nil
	}
	r, err := call(context.WithoutCancel(ctx), to.broker, &protocol.SendMessageRequest{
		ProducerGroup: producerGroup, Topic: to.wireTopic(), DefaultTopic: message.AutoCreateTopic, DefaultTopicQueues: to.id + 1, QueueID: to.id,
		SysFlag: out.sysFlag, BornTime: time.UnixMilli(out.born), Flag: out.flag, Properties: string(out.properties), Batch: batch, Body: out.body,
		ReconsumeTimes: out.attempts, MaxReconsumeTimes: new(int32(math.MaxInt32)), // a retry must not become a dead letter
	})
	if r == nil {
		return 0, fmt.Errorf("send to %v: %w", to, err)
	}
	if err != nil {
		w.warn("%s has stored messages without confirming their flush or replication; run again after a crash there", to.name)
	}
	return r.QueueOffset, nil
}

// isRefusal reports whether a send has failed for the message's content, and stored nothing.
func isRefusal(err error) bool {
	return errors.Is(err, protocol.ErrIllegalMessage) || errors.Is(err, protocol.ErrMessageTooLarge) || errors.Is(err, protocol.ErrNotSupported)
}

// reportRefusal turns a refusal into an entry of the report, and returns any other error.
func (w *writer) reportRefusal(to queue, out outgoing, err error) error {
	if !isRefusal(err) {
		return err
	}
	id, _ := message.PropertyBytes(out.properties, message.PropUniqKey)
	where := ""
	if out.line > 0 {
		where = fmt.Sprintf(" in line %d", out.line)
	}
	w.reportMissingMessage("message %s of topic %s%s: %v", id, to.topic, where, err)
	return nil
}
