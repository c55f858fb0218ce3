package migrate

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// queue is a queue at one side.
type queue struct {
	*broker
	topic string
	id    int
}

func (q queue) String() string { return fmt.Sprintf("%s queue %s/%d", q.topic, q.name, q.id) }

func (q queue) wireTopic() string { return q.ns.Wrap(q.topic) }

func (q queue) compacted() bool { return isCompacted(q.topics[q.topic]) }

func (q queue) end(ctx context.Context) (int64, error) {
	r, err := call(ctx, q.broker, &protocol.GetMaxOffsetRequest{Topic: q.wireTopic(), QueueID: q.id})
	if err != nil {
		return 0, err
	}
	return r.Offset, nil
}

// reader reads a range of a queue without changing any consumer group.
type reader struct {
	queue
	first, next, end int64    // next is that of the next pull
	fetched, buf     []record // room is the memory of fetched
	// corrupt, if set, is called for each record that the broker cannot read.
	corrupt func(offset int64, err error)
	// progress, if set, counts the offsets that are read.
	progress *reporter
}

// track makes the rest of the reader's range count as progress.
func (r *reader) track(rep *reporter) {
	r.progress = rep
	rep.total.Add(max(r.end-r.next, 0))
}

// extend moves the end to that of the queue.
func (r *reader) extend(ctx context.Context) error {
	end, err := r.queue.end(ctx)
	if end > r.end {
		r.progress.total.Add(end - r.end)
		r.end = end
	}
	return err
}

// reportCorrupt makes corrupt records count as missing.
func (r *reader) reportCorrupt(rep *reporter) {
	r.corrupt = func(offset int64, err error) {
		rep.reportMissingMessage("the message at offset %d of %v: %v", offset, r.queue, err)
	}
}

// reader returns a reader from an offset, or the queue's first message, to its present end.
func (q queue) reader(ctx context.Context, from int64) (*reader, error) {
	first, err := call(ctx, q.broker, &protocol.GetMinOffsetRequest{Topic: q.wireTopic(), QueueID: q.id})
	if err != nil {
		return nil, err
	}
	r := &reader{queue: q, first: max(first.Offset, 0), next: max(from, first.Offset, 0)}
	if q.apache && q.compacted() { // the compaction log outlives the queue's entries
		r.first, r.next = 0, from
	}
	r.end, err = q.end(ctx)
	return r, err
}

// scan calls f for the records from an offset on.
func (q queue) scan(ctx context.Context, from int64, f func(record) error) error {
	r, err := q.reader(ctx, from)
	if err != nil {
		return err
	}
	return r.each(ctx, f)
}

// at returns the record at an offset. Its View is nil if the queue has none there.
func (q queue) at(ctx context.Context, offset int64) (record, error) {
	r, err := q.reader(ctx, offset)
	if err != nil {
		return record{}, err
	}
	r.end = min(r.end, offset+1)
	return r.peek(ctx)
}

func (r *reader) each(ctx context.Context, f func(record) error) error {
	for {
		rec, err := r.peek(ctx)
		if rec.View == nil {
			return err
		}
		if err := f(rec); err != nil {
			return err
		}
		r.pop()
	}
}

// peek returns the next record. Its View is nil at the end and after an error.
func (r *reader) peek(ctx context.Context) (record, error) {
	for len(r.fetched) == 0 {
		if r.next >= r.end {
			r.fetched, r.buf = nil, nil
			return record{}, nil
		}
		from := r.next
		if err := r.pull(ctx); err != nil {
			return record{}, err
		}
		if r.progress != nil {
			r.progress.advance(r.next - from)
		}
	}
	return r.fetched[0], nil
}

func (r *reader) pop() { r.fetched = r.fetched[1:] }

const (
	pullMessages = 1024
	// A pull that finds nothing below the end is repeated: RocketMQ indexes in the background.
	emptyPullPause = 20 * time.Millisecond
)

// pull advances r.next, unless it fails.
func (r *reader) pull(ctx context.Context) error {
	for began := time.Now(); ; {
		records, next, err := r.fetch(ctx, r.next, int(min(r.end-r.next, pullMessages)))
		switch {
		case isCorrupt(err):
			r.skip(r.next, err)
			r.next++
			return nil
		case err != nil:
			return fmt.Errorf("read %v at offset %d: %w", r.queue, r.next, err)
		case next > r.next:
			r.take(records)
			r.next = min(next, r.end)
			return nil
		case time.Since(began) > r.cfg.Timeout:
			return fmt.Errorf("%w: %s %v has no message at offset %d, below its end %d", protocol.ErrTimeout, r.role, r.queue, r.next, r.end)
		}
		if err := node.Sleep(ctx, emptyPullPause); err != nil {
			return err
		}
	}
}

// fetch returns up to n records from an offset, and the offset after them.
func (q queue) fetch(ctx context.Context, offset int64, n int) (records [][]byte, next int64, _ error) {
	if q.apache && (q.topic == wheelTopic || q.topic == message.ScheduleTopic) && q.id >= q.otherTopics[q.topic] {
		return q.fetchFromLog(ctx, offset, n)
	}
	got, err := call(ctx, q.broker, &protocol.PullMessageRequest{
		Group: message.ToolsGroup, Topic: q.wireTopic(), QueueID: q.id, Offset: offset, MaxMessages: n,
		HasExpression: true, Expression: "*", ExpressionType: "TAG",
	})
	if err != nil {
		return nil, 0, err
	}
	return got.Records, got.NextBeginOffset, nil
}

// logMessages limits the records that fetchFromLog holds in memory.
const logMessages = 64

// fetchFromLog reads a queue that RocketMQ uses, but has in no topic config, and so refuses to
// pull: the timers before 5.3.1, and the delay levels above 18. Each record takes a request.
func (q queue) fetchFromLog(ctx context.Context, offset int64, n int) (records [][]byte, next int64, _ error) {
	got, err := call(ctx, q.broker, &protocol.QueryConsumeQueueRequest{Topic: q.topic, QueueID: q.id, Offset: offset, Count: min(n, logMessages)})
	if err != nil {
		return nil, 0, err
	}
	if offset < got.MinOffset {
		return nil, got.MinOffset, nil
	}
	records, indexes := make([][]byte, len(got.Entries)), make([]int, len(got.Entries))
	for i := range indexes {
		indexes[i] = i
	}
	err = each(ctx, indexes, func(i int, ctx context.Context) error {
		found, err := call(ctx, q.broker, &protocol.ViewMessageRequest{Position: got.Entries[i].Position})
		if err == nil {
			records[i] = found.Record
		}
		return err
	})
	return records, offset + int64(len(records)), err
}

// isCorrupt reports whether a PocketMQ broker cannot read the first record of a pull.
func isCorrupt(err error) bool {
	return client.IsServerError(err) && strings.Contains(protocol.AsError(err).Remark, remark.Corrupt+remark.InLog)
}

// take keeps the messages of a pull that lie in the reader's range.
func (r *reader) take(records [][]byte) {
	r.fetched = r.buf[:0]
	defer func() { r.buf = r.fetched }()
	for i, raw := range records {
		v, err := message.ParseView(raw)
		if err == nil && !client.IsInnerBatch(v) {
			r.keep(v)
		} else if err == nil {
			var items []message.View
			items, err = client.SplitBatch(r.codec, v)
			for _, v := range items {
				r.keep(v)
			}
		}
		if err != nil {
			r.skip(r.next+int64(i), err)
		}
	}
}

func (r *reader) keep(v message.View) {
	rec := newRecord(v, r.topic)
	if message.IsLightQueue(r.topic) {
		if offset, ok := v.LightOffset(r.wireTopic()); ok {
			rec.offset = offset
		}
		rec.topic, _ = r.ns.Unwrap(string(v.Topic()))
	}
	if r.next <= rec.offset && rec.offset < r.end {
		r.fetched = append(r.fetched, rec)
	}
}

func (r *reader) skip(offset int64, err error) {
	if r.corrupt != nil {
		r.corrupt(offset, err)
	}
}

// merge calls f for the records of several readers, in the order in which they were stored.
func merge(ctx context.Context, readers []*reader, f func(i int, rec record) error) error {
	for {
		var oldest record
		from := -1
		for i, r := range readers {
			rec, err := r.peek(ctx)
			if err != nil {
				return err
			}
			if rec.View != nil && (from < 0 || storedBefore(rec.View, oldest.View, r.broker == readers[from].broker)) {
				oldest, from = rec, i
			}
		}
		if from < 0 {
			return nil
		}
		if err := f(from, oldest); err != nil {
			return err
		}
		readers[from].pop()
	}
}

// storedBefore orders records by store time, and then by position if they are in the same log.
func storedBefore(a, b message.View, sameLog bool) bool {
	if a.StoreTime() != b.StoreTime() {
		return a.StoreTime() < b.StoreTime()
	}
	return sameLog && a.Position() < b.Position()
}
