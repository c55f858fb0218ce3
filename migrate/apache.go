package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// The system topics in which RocketMQ keeps what is pending, and the groups that process them.
const (
	wheelTopic       = "rmq_sys_wheel_timer"
	halfTopic        = "RMQ_SYS_TRANS_HALF_TOPIC"
	decisionTopic    = "RMQ_SYS_TRANS_OP_HALF_TOPIC"
	transactionGroup = "CID_RMQ_SYS_TRANS"
	revivePrefix     = "rmq_sys_REVIVE_LOG_"
	reviveGroup      = "CID_RMQ_SYS_REVIVE_GROUP"
)

// pendingIn converts a record of a system topic. It reports false if the message is not a user's.
func (b *broker) pendingIn(rec record, due int64) (s scheduled, ok bool) {
	s = scheduled{record: rec, due: time.UnixMilli(due)}
	s.queueID, _ = strconv.Atoi(rec.property(message.PropRealQueueID)) // any queue will do for a bad one
	s.topic, ok = b.userTopic(rec.property(message.PropRealTopic))
	return s, ok
}

// delayed calls f for the messages that wait for a delay level. Java: ScheduleMessageService.
func (b *broker) delayed(ctx context.Context, f func(scheduled) error) error {
	progress, err := call(ctx, b, &protocol.GetAllDelayOffsetRequest{})
	if err != nil {
		return err
	}
	for i, delay := range b.levels() {
		if err := (queue{b, message.ScheduleTopic, i}).scan(ctx, progress.Offsets[i+1], func(rec record) error {
			if s, ok := b.pendingIn(rec, rec.StoreTime()+delay.Milliseconds()); ok {
				return f(s)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// wheelTimers calls f for the timers that are neither recalled nor long overdue. A timer that the
// broker has rewritten appears again. Java: TimerMessageStore.
func (b *broker) wheelTimers(ctx context.Context, f func(scheduled) error) error {
	since, recalled := time.Now().Add(-maxLateness).UnixMilli(), make(map[string]bool)
	for _, recalls := range []bool{true, false} {
		if err := (queue{b, wheelTopic, 0}).scan(ctx, 0, func(rec record) error {
			due := wheelDue(rec)
			s, ok := b.pendingIn(rec, due)
			key, recall := rec.property(message.PropUniqKey), rec.property(message.PropTimerDelUniqKey)
			switch {
			case !ok || due < since:
			case recall != "":
				recalled[recall] = true
			case !recalls && !recalled[key] && !recalled[rec.property(message.PropRealTopic)+"+"+key]:
				if exact, _ := strconv.ParseInt(rec.property(message.PropTimerDeliverMs), 10, 64); exact > due { // due is rounded down
					s.due = time.UnixMilli(exact)
				}
				return f(s)
			}
			return nil
		}); err != nil {
			return err
		}
	}
	return nil
}

// scanPending calls f for the records of a system queue that a system group has not processed.
func (q queue) scanPending(ctx context.Context, group string, f func(record) error) error {
	at, err := q.committed(ctx, group)
	if err != nil {
		return err
	}
	return q.scan(ctx, at, f)
}

// halfMessages calls f for the open transactions. Java: TransactionalMessageServiceImpl.check.
func (b *broker) halfMessages(ctx context.Context, f func(topic, id, producers string)) error {
	half, err := (queue{b, halfTopic, 0}).reader(ctx, 0)
	if err != nil || half.next >= half.end {
		return err
	}
	decided := make(map[string]bool)
	err = (queue{b, decisionTopic, 0}).scanPending(ctx, transactionGroup, func(rec record) error {
		for offset := range strings.SplitSeq(string(rec.Body()), ",") {
			decided[offset] = true
		}
		return nil
	})
	if err == nil {
		err = half.queue.scanPending(ctx, transactionGroup, func(rec record) error {
			if !decided[strconv.FormatInt(rec.offset, 10)] {
				f(rec.property(message.PropRealTopic), rec.id(), rec.property(message.PropProducerGroup))
			}
			return nil
		})
	}
	return err
}

// popRetryTopic returns where RocketMQ keeps the POP retries of a group. Java: KeyBuilder.
func (cl *cluster) popRetryTopic(group, topic string) string {
	return message.RetryTopic(group) + "_" + cl.ns.Wrap(topic)
}

// popRetriesIn reports whether a source topic holds POP retries, and whose.
func (m *migration) popRetriesIn(retryTopic string) (group, topic string, ok bool) {
	rest, ok := strings.CutPrefix(retryTopic, message.RetryPrefix)
	for i := 0; ok && i < len(rest); i++ {
		if rest[i] != '_' && rest[i] != '+' {
			continue
		}
		topic, _ := m.source.ns.Unwrap(rest[i+1:])
		if slices.ContainsFunc(m.source.brokers, func(b *broker) bool { return b.apache && b.topics[topic].Name != "" }) && m.readers[topic][rest[:i]] {
			return rest[:i], topic, true
		}
	}
	return "", "", false
}

// reviveRecord is a POP checkpoint or an acknowledgement. Java: PopCheckPoint, AckMsg, BatchAckMsg.
type reviveRecord struct {
	Group     string  `json:"c"`
	Topic     string  `json:"t"`
	Queue     int     `json:"q"`
	Start     int64   `json:"so"`
	PopTime   int64   `json:"pt"`
	Invisible int64   `json:"it"`
	Count     int     `json:"n"`
	Acked     int32   `json:"bm"` // a bit for each message
	Distances []int64 `json:"d"`  // from Start
	Suspended bool    `json:"sp"`
	Ack       int64   `json:"ao"`
	Acks      []int64 `json:"aol"`
}

// delivery is one pop of a message.
type delivery struct {
	group, topic    string
	queue           int
	offset, popTime int64
}

// deliveries holds the POP deliveries of a broker; nil for those that have ended.
type deliveries map[delivery]*unfinished

// add applies a checkpoint or an acknowledgement. revived is set if the broker has processed it.
func (all deliveries) add(rec record, revived bool) error {
	var r reviveRecord
	if err := json.Unmarshal(rec.Body(), &r); err != nil {
		return fmt.Errorf("read the POP state at offset %d of %s: %w", rec.offset, rec.topic, err)
	}
	offsets, u := r.Acks, (*unfinished)(nil)
	switch rec.property(message.PropTags) {
	case "ck":
		for i := range r.Count {
			distance := int64(i)
			if i < len(r.Distances) {
				distance = r.Distances[i]
			}
			if r.Acked>>i&1 == 0 {
				offsets = append(offsets, r.Start+distance)
			}
		}
		u = (&unfinished{attempts: 1, due: time.UnixMilli(r.PopTime + r.Invisible)})
		if r.Suspended {
			u.attempts = 0
		}
	case "ack":
		offsets = []int64{r.Ack}
	}
	for _, offset := range offsets {
		d := delivery{r.Group, r.Topic, r.Queue, offset, r.PopTime}
		if _, known := all[d]; u == nil || revived {
			all[d] = nil
		} else if !known {
			all[d] = u
		}
	}
	return nil
}

// invisible calls f for the messages that were popped, and are neither acknowledged nor in a retry
// topic yet. The committed offsets are beyond them. Checkpoints and acknowledgements are timers
// until the invisible time ends, and then wait in the revive topic. Java: PopReviveService.
func (b *broker) invisible(ctx context.Context, f func(group string, q message.Queue, offset int64, u *unfinished)) error {
	queues, _ := strconv.Atoi(b.settings["reviveQueueNum"]) // 0 without POP
	if queues == 0 || !b.hasTimers() {
		return nil
	}
	all := make(deliveries)
	since := time.Now().Add(-maxLateness)
	revive := revivePrefix + b.clusterName
	if err := (queue{b, wheelTopic, 0}).scan(ctx, 0, func(rec record) error {
		if rec.property(message.PropRealTopic) != revive || wheelDue(rec) < since.UnixMilli() {
			return nil
		}
		return all.add(rec, false)
	}); err != nil {
		return err
	}
	for id := range queues {
		q := queue{b, revive, id}
		revived, err := q.committed(ctx, reviveGroup) // the last record that was processed
		if err != nil {
			return err
		}
		recent, err := call(ctx, b, &protocol.SearchOffsetRequest{Topic: revive, QueueID: id, Time: since.Add(-maxLateness)})
		if err != nil {
			return err
		}
		if err := q.scan(ctx, min(revived+1, recent.Offset), func(rec record) error { return all.add(rec, rec.offset <= revived) }); err != nil {
			return err
		}
	}
	for d, u := range all {
		group, _ := b.userGroup(d.group)
		if topic, ok := b.userTopic(d.topic); ok && u != nil {
			f(group, queue{b, topic, d.queue}.key(), d.offset, u)
		}
	}
	return nil
}

// wheelDue returns the due time of a record of wheelTopic, in Unix milliseconds.
func wheelDue(rec record) int64 {
	due, _ := strconv.ParseInt(rec.property(message.PropTimerOutMs), 10, 64) // the broker wrote it
	return due
}
