package table

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	pullSize    = 256
	maxAnchor   = 32 << 10 // bytes; leaves room for other records in a response
	maxStalls   = 3        // pulls in a row that make no progress
	writerPause = time.Millisecond
	// requestTimeout limits a request, in addition to the time of its long poll.
	requestTimeout = 5 * time.Second
)

// reader applies one queue to the view. Any goroutine may pull for it, also concurrently.
type reader struct {
	id      message.Queue
	stop    context.CancelFunc // ends follow
	written atomic.Bool        // by this table, since follow last looked

	// Guarded by view.mu.
	position
	loading *index // the records read so far, while the queue is read from its start
	loaded  bool   // the view has had this queue's records
	dropped bool   // the queue no longer exists
}

// position is a reader's progress in its queue.
type position struct {
	pass  int // counts the restarts from offset 0
	next  int64
	epoch int64 // of next; 0 = unknown

	// The last record read. Each pull reads it again, to see that the queue is still the
	// same one. anchorID is "" if there is none, or if it is too large for that.
	anchorOffset int64
	anchorID     string
}

func (q *reader) reloadLocked() {
	q.position, q.loading = position{pass: q.pass + 1}, newIndex()
}

// progress returns q's position, and whether the view reflects it.
func (t *Table) progress(q *reader) (at position, visible bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return q.position, q.loading == nil
}

// follow applies q's new records until ctx ends.
func (t *Table) follow(ctx context.Context, q *reader) {
	for failing := false; ctx.Err() == nil; {
		before, visible := t.progress(q)
		began := time.Now()
		var err error
		if failing || !visible || t.awaitRecords(ctx, q, t.cfg.PullSuspend) {
			err = t.catchUp(ctx, q)
		}
		if err != nil && !failing && ctx.Err() == nil {
			t.cfg.Logger.Warn("the table cannot read a queue and may be out of date", "queue", q.id, "error", err)
		}
		failing = err != nil
		if q.written.Swap(false) { // writers read the queue themselves, and a long poll would slow each of them
			_ = node.Sleep(ctx, writerPause)
		}
		if after, _ := t.progress(q); failing || after == before && time.Since(began) < t.cfg.PullSuspend/2 {
			_ = node.Sleep(ctx, t.cfg.RouteRetry)
		}
	}
}

// awaitRecords sends one long poll, and reports whether q must be read. That is also so after a
// failure or a timeout, because the queue may be another one by then.
func (t *Table) awaitRecords(ctx context.Context, q *reader, suspend time.Duration) (news bool) {
	from, _ := t.progress(q)
	resp, err := t.request(ctx, q, from.next, from.epoch, 1, suspend)
	now, _ := t.progress(q)
	return err != nil || resp.Code != protocol.Success || now.next < resp.MaxOffset
}

// request pulls at the master. Slaves are not read, because one that lags would take the view back.
func (t *Table) request(ctx context.Context, q *reader, offset, epoch int64, most int, suspend time.Duration) (*protocol.PullMessageResponse, error) {
	return callMaster(ctx, t, q.id.BrokerName, suspend+requestTimeout, &protocol.PullMessageRequest{
		Group: message.ToolsGroup, Topic: q.id.Topic, QueueID: q.id.QueueID, Offset: offset, MaxMessages: most, Suspend: suspend,
		HasExpression: true, Expression: "*", Epoch: cmp.Or(epoch, protocol.AskEpoch),
	})
}

// catchUp returns once the view holds what q held at the call.
func (t *Table) catchUp(ctx context.Context, q *reader) error {
	var end position
	for stalls := 0; ; {
		before, _ := t.progress(q)
		// A response may end with the anchor, if only removed records follow it.
		seen, err := t.pull(ctx, q, stalls == 0)
		if errors.Is(err, protocol.ErrNoRoute) { // the master itself lacks the topic
			t.mu.Lock()
			t.dropLocked(q)
			t.mu.Unlock()
		}
		if err != nil {
			return fmt.Errorf("read %v: %w", q.id, err)
		}
		if seen.pass > end.pass {
			end = seen
		}
		switch at, visible := t.progress(q); {
		case visible && at.pass == end.pass && at.next >= end.next:
			return nil
		case at != before:
			stalls = 0
		case stalls == maxStalls:
			return fmt.Errorf("read %v: %w: the broker returns nothing at offset %d of %d", q.id, protocol.ErrTimeout, at.next, end.next)
		default:
			stalls++
		}
	}
}

// pull reads q once and applies the result. It returns the queue's end, or the zero
// position if the pull must be repeated.
func (t *Table) pull(ctx context.Context, q *reader, verify bool) (end position, err error) {
	from, _ := t.progress(q)
	offset := from.next
	if verify = verify && from.anchorID != ""; verify {
		offset = from.anchorOffset
	}
	resp, err := t.request(ctx, q, offset, from.epoch, pullSize, 0)
	if err != nil {
		return end, err
	}
	msgs, err := t.decode(q.id, offset, resp.Records)
	if err != nil {
		return end, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	anchored := len(msgs) > 0 && msgs[0].QueueOffset == offset
	switch {
	case q.dropped:
		return end, fmt.Errorf("the queue was deleted: %w", protocol.ErrNoRoute)
	case q.pass != from.pass, resp.Epoch != q.epoch && q.position != from: // the broker has checked from only
	case resp.Code == protocol.PullOffsetMoved && from.next == 0:
		q.next = resp.NextBeginOffset
	case resp.Code == protocol.PullOffsetMoved,
		verify && anchored && msgs[0].MsgID != from.anchorID,
		verify && !anchored && q.loading == nil:
		q.reloadLocked()
	default:
		t.applyLocked(q, msgs, resp)
		return position{pass: from.pass, next: resp.MaxOffset}, nil
	}
	return end, nil
}

// decode returns the messages from offset on, which may lie inside an inner batch.
func (t *Table) decode(q message.Queue, offset int64, records [][]byte) ([]*message.Ext, error) {
	msgs := make([]*message.Ext, 0, len(records))
	for _, record := range records {
		v, err := message.ParseView(record)
		items := []message.View{v}
		if err == nil && client.IsInnerBatch(v) {
			items, err = client.SplitBatch(t.codec, v)
			items = slices.DeleteFunc(items, func(item message.View) bool { return item.QueueOffset() < offset })
		}
		if err != nil {
			return nil, err
		}
		for _, item := range items {
			m, err := t.codec.DecodeExt(item, q.BrokerName, q.Topic)
			if err != nil {
				return nil, err
			}
			msgs = append(msgs, m)
		}
	}
	return msgs, nil
}

// applyLocked applies the records of resp that a concurrent pull has not applied yet.
func (t *Table) applyLocked(q *reader, msgs []*message.Ext, resp *protocol.PullMessageResponse) {
	for len(msgs) > 0 && msgs[0].QueueOffset < q.next {
		msgs = msgs[1:]
	}
	if q.loading == nil && q.next+int64(len(msgs)) < resp.NextBeginOffset { // a compacted tombstone may be among the missing
		q.reloadLocked()
		return
	}
	for _, m := range msgs {
		key, value, deleted := decodeChange(m)
		q.anchorOffset, q.anchorID = m.QueueOffset, m.MsgID
		if m.StoreSize > maxAnchor {
			q.anchorID = ""
		}
		var r *record
		if !deleted { // copies, or each would retain its whole message
			r = &record{key: strings.Clone(key), value: string(value), queue: q, offset: m.QueueOffset, rank: rankOf(m)}
			key = r.key
		}
		switch {
		case key == "":
		case q.loading != nil:
			q.loading.set(key, q, r)
		default:
			t.setLocked(key, q, r)
		}
	}
	if resp.NextBeginOffset >= q.next {
		q.next, q.epoch = resp.NextBeginOffset, resp.Epoch
	}
	if q.loading != nil && q.next >= resp.MaxOffset {
		t.replaceLocked(q, q.loading)
		q.loading, q.loaded = nil, true
	}
}

// masterAddr also finds a broker group that has left the topic's route. If it is up, it can
// tell that its queues were deleted.
func (t *Table) masterAddr(ctx context.Context, broker string) (addr string, ok bool) {
	if addr, ok = t.Client().MasterAddr(broker); ok || inRoute(t.Client().Cached(t.cfg.Topic), broker) {
		return addr, ok
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	brokers, _ := t.Client().ClusterInfo(ctx) // without it, the group counts as down
	if i := slices.IndexFunc(brokers, func(b protocol.BrokerData) bool { return b.BrokerName == broker }); i >= 0 {
		addr, ok = brokers[i].Addrs[protocol.MasterID]
	}
	return addr, ok
}

// callMaster sends req to the master of a broker group. After a failure it refreshes the route.
func callMaster[R any](ctx context.Context, t *Table, broker string, timeout time.Duration, req protocol.RequestOf[R]) (resp *R, err error) {
	c := t.producer.Client()
	err = fmt.Errorf("broker %q has no master: %w", broker, protocol.ErrUnreachable)
	if addr, ok := t.masterAddr(ctx, broker); ok {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		resp, err = client.Call(ctx, c, addr, req)
	}
	if err != nil && ctx.Err() == nil {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		_, _, _ = c.Refresh(ctx, t.cfg.Topic) // the request's error matters more
	}
	return resp, err
}
