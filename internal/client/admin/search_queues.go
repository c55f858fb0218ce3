package admin

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client/consume"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// readableQueues returns the offset ranges of a topic's readable queues at one master, by ID.
func (a *Admin) readableQueues(ctx context.Context, m master, topic string) ([]protocol.QueueStats, error) {
	stats, err := callMaster(ctx, a, m, &protocol.GetTopicStatsRequest{Topic: topic})
	if err != nil || !lite.Topic(topic).HasRoute() {
		return cmp.Or(stats, new(protocol.GetTopicStatsResponse)).Queues, err
	}
	data, err := a.queuesAt(ctx, m, topic)
	return stats.Queues[:min(len(stats.Queues), data.ReadQueues)], err
}

// offsetAt returns the offset of the first message of a queue stored at or after t, or its end.
func (a *Admin) offsetAt(ctx context.Context, m master, topic string, id int, bounds protocol.QueueStats, t time.Time) (int64, error) {
	if t.IsZero() || bounds.MinOffset >= bounds.MaxOffset {
		return bounds.MinOffset, nil
	}
	if last := bounds.LastStoreTime; !last.IsZero() && last.Before(t.Truncate(time.Millisecond)) {
		return bounds.MaxOffset, nil // RocketMQ 4 would return the nearest message
	}
	resp, err := callMaster(ctx, a, m, &protocol.SearchOffsetRequest{Topic: topic, QueueID: id, Time: t})
	return cmp.Or(resp, new(protocol.SearchOffsetResponse)).Offset, err
}

// OffsetsAt returns the offset of a time in each readable queue of a topic, and each queue's end.
func (a *Admin) OffsetsAt(ctx context.Context, topic string, t time.Time) (at, end map[message.Queue]int64, err error) {
	results, err := onTopicMasters(ctx, a, topic, func(ctx context.Context, m master) (ranges [][2]int64, _ error) {
		queues, err := a.readableQueues(ctx, m, topic)
		for id, bounds := range queues {
			offset, err := a.offsetAt(ctx, m, topic, id, bounds, t)
			if err != nil {
				return ranges, err
			}
			ranges = append(ranges, [2]int64{offset, bounds.MaxOffset})
		}
		return ranges, err
	})
	at, end = make(map[message.Queue]int64), make(map[message.Queue]int64)
	for _, result := range results {
		for id, r := range result.value {
			q := message.Queue{Topic: topic, BrokerName: result.from.name, QueueID: id}
			at[q], end[q] = r[0], r[1]
		}
	}
	return at, end, err
}

// CheckOffset requires a queue to have an offset, or with orEnd to end there.
func (a *Admin) CheckOffset(ctx context.Context, q message.Queue, offset int64, orEnd bool) error {
	stats, err := a.TopicStats(ctx, q.Topic)
	st, ok := stats[q]
	has := fmt.Sprintf("has the offsets %d to %d", st.MinOffset, st.MaxOffset-1)
	switch {
	case !ok:
		return cmp.Or(err, protocol.Tagged(fmt.Sprintf("topic %s has no queue %s/%d", q.Topic, q.BrokerName, q.QueueID), protocol.ErrNotFound))
	case offset >= st.MinOffset && offset < st.MaxOffset || orEnd && offset == st.MaxOffset:
		return nil
	case st.MinOffset == st.MaxOffset:
		has = fmt.Sprint("is empty, and its next offset is ", st.MaxOffset)
	}
	return protocol.Tagged(fmt.Sprintf("offset %d is out of range: the queue %s", offset, has), protocol.ErrOffsetOutOfRange)
}

// MessageAt returns the message at an offset of a queue.
func (a *Admin) MessageAt(ctx context.Context, q message.Queue, offset int64) (*message.Ext, error) {
	if err := a.CheckOffset(ctx, q, offset, false); err != nil {
		return nil, err
	}
	m, err := a.masterOf(ctx, q)
	if err != nil {
		return nil, err
	}
	found, err := a.readRange(ctx, m, q.QueueID, offset, offset+1, Search{Topic: q.Topic})
	if len(found) == 0 {
		return nil, cmp.Or(err, protocol.Tagged("compaction has removed the message", protocol.ErrNotFound))
	}
	return found[0], nil
}

// readQueues is Search without a key. It reads the topic's readable queues. The error is
// consume.ErrUnreadable only if nothing else has failed.
func (a *Admin) readQueues(ctx context.Context, s Search) (found []*message.Ext, err error) {
	type part struct {
		found   []*message.Ext
		skipped error
	}
	results, err := onTopicMasters(ctx, a, s.Topic, func(ctx context.Context, m master) (p part, _ error) {
		queues, err := a.readableQueues(ctx, m, s.Topic)
		for id, bounds := range queues {
			more, err := a.readQueue(ctx, m, id, bounds, s)
			p.found = s.page(append(p.found, more...))
			if stops(err) {
				return p, err
			}
			p.skipped = cmp.Or(p.skipped, err)
		}
		return p, err
	})
	for _, result := range results {
		found, err = s.page(append(found, result.value.found...)), cmp.Or(err, result.value.skipped)
	}
	return found, err
}

// stops reports whether a read ends at err. It continues after an unreadable message.
func stops(err error) bool { return err != nil && !errors.Is(err, consume.ErrUnreadable) }

// readQueue returns at least the first s.Limit messages of a queue that s selects, or all of them.
func (a *Admin) readQueue(ctx context.Context, m master, id int, bounds protocol.QueueStats, s Search) (found []*message.Ext, failure error) {
	first, failure := a.offsetAt(ctx, m, s.Topic, id, bounds, s.From)
	end, maxWindow := bounds.MaxOffset, int64(math.MaxInt32)
	if failure == nil && !s.To.IsZero() {
		end, failure = a.offsetAt(ctx, m, s.Topic, id, bounds, s.To.Add(time.Millisecond))
		end = min(end+1, bounds.MaxOffset) // RocketMQ 4 returns the nearest message, which may match
	}
	if !s.Tags.All() {
		maxWindow = 4096 // many matches may precede a long run without any
	}
	// The window grows, because a compacted queue has gaps.
	for window := int64(min(s.Limit, 1024)); !stops(failure) && first < end && len(found) < s.Limit; window = min(2*window, maxWindow) {
		begin, stop := max(first, end-window), end
		if s.OldestFirst {
			begin, stop = first, min(end, first+window)
			first = stop
		} else {
			end = begin
		}
		more, err := a.readRange(ctx, m, id, begin, stop, s)
		found, failure = append(found, more...), cmp.Or(err, failure)
	}
	return found, failure
}

// readRange returns the messages of a queue from next to before end that s selects.
func (a *Admin) readRange(ctx context.Context, m master, id int, next, end int64, s Search) (found []*message.Ext, failure error) {
	tags := cmp.Or(strings.Join(s.Tags.List(), "||"), "*")
	pull := func(n int64, tags string) *protocol.PullMessageRequest {
		return &protocol.PullMessageRequest{
			Group: message.ToolsGroup, Topic: s.Topic, QueueID: id, Offset: next, MaxMessages: int(n), HasExpression: true, Expression: tags,
		}
	}
	skip := func(cause error) {
		failure = protocol.Tagged(fmt.Sprintf("skipped an unreadable message of %s/%d from offset %d: %v", m.name, id, next, cause), consume.ErrUnreadable)
	}
	for next < end {
		resp, err := callMaster(ctx, a, m, pull(min(end-next, 32), tags))
		warnsOfLostTail := err == nil && resp.Code == protocol.PullOffsetMoved && resp.NextBeginOffset < next
		if warnsOfLostTail { // a master does that once after a restore or a power loss
			resp, err = callMaster(ctx, a, m, pull(min(end-next, 32), tags))
		}
		if consume.IsCorrupt(err) { // a slave may have it intact. With tags, the corrupt record could be a later one
			if resp, _ = callReplicas(ctx, a, replicasOf(a.lookUp(ctx, m.name)), pull(1, "*")); resp == nil || resp.NextBeginOffset != next+1 {
				skip(err)
				resp = &protocol.PullMessageResponse{NextBeginOffset: next + 1}
			}
		} else if err != nil {
			return found, err
		}
		for _, rec := range resp.Records {
			if msg, err := a.codec.DecodeExt(rec, m.name, s.Topic); err != nil {
				skip(err)
			} else if msg.QueueOffset < end && s.matches(msg) {
				if s.HashBodies {
					hash := sha256.Sum256(msg.Body)
					msg.Body = hash[:]
					msg = msg.Clone() // it shares the response's memory
				}
				found = append(found, msg)
			}
		}
		if resp.NextBeginOffset <= next {
			break
		}
		next = resp.NextBeginOffset
	}
	return found, failure
}
