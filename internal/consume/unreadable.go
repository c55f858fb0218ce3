package consume

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// ErrUnreadable marks an error about a message that is corrupt or does not decode.
var ErrUnreadable = errors.New("unreadable message")

// Unreadable describes a message that the engine did not deliver and has moved past.
type Unreadable struct {
	Queue      message.Queue
	Offset     int64
	DeadLetter bool // a broker has stored it as a dead letter
	Err        error
}

// unreadableError names the message that cause is about.
func unreadableError(q message.Queue, offset int64, cause error) error {
	return protocol.Tagged(fmt.Sprintf("the message at offset %d of %v cannot be read: %v", offset, q, cause), ErrUnreadable, cause)
}

// decodeRecord returns the message of a record that accept returned.
func (r *run) decodeRecord(q message.Queue, data []byte) (*message.Ext, error) {
	if isInnerBatch(data) { // accept could not split it
		if _, err := splitBatch(r.cfg.codec, data); err != nil {
			return nil, err
		}
	}
	return r.cfg.codec.DecodeExt(data, q.BrokerName, q.Topic)
}

// decodeLeading returns the messages of the first claimed records, which share
// allocations. decodeRecord has to look at the rest.
func (r *run) decodeLeading(q message.Queue, claimed []taken) []*message.Ext {
	msgs := make([]*message.Ext, 0, len(claimed))
	if len(claimed) == 1 {
		return msgs
	}
	records := make([][]byte, 0, 32) // on the stack
	for _, t := range claimed {
		if isInnerBatch(t.data) {
			break
		}
		records = append(records, t.data)
	}
	msgs, _ = r.cfg.codec.AppendExts(msgs, records, q.BrokerName, q.Topic) // decodeRecord meets the error again
	return msgs
}

// keepsDeadLetters reports whether undecodable messages of q become dead letters. A
// broadcasting group has none, and those of the group's own dead-letter topic would
// return forever.
func (r *run) keepsDeadLetters(q message.Queue) bool {
	return r.cfg.Model == protocol.Clustering && q.Topic != message.DLQTopic(r.cfg.Group)
}

// setAside makes a dead letter of an undecodable message, if q has any, and reports it.
// After an error the message must stay unfinished.
func (r *run) setAside(ctx context.Context, q message.Queue, t taken, cause error) error {
	dead := r.keepsDeadLetters(q)
	if dead {
		if err := r.giveBack(ctx, q, t, 0, true, cause); err != nil {
			return unreadableError(q, t.offset, fmt.Errorf("%w; no broker took it as a dead letter: %w", cause, err))
		}
	}
	r.reportUnreadable(q, t.offset, dead, cause)
	return nil
}

// reportUnreadable must be called before the commit offset can pass the message.
func (r *run) reportUnreadable(q message.Queue, offset int64, dead bool, cause error) {
	r.log.Error("a message cannot be read and is not delivered", "queue", q, "offset", offset, "deadLetter", dead, "error", cause)
	r.table.mu.Lock()
	r.stats.counters.Undecodable++
	r.table.mu.Unlock()
	if r.cfg.OnUnreadable != nil {
		r.cfg.OnUnreadable(Unreadable{Queue: q, Offset: offset, DeadLetter: dead, Err: unreadableError(q, offset, cause)})
	}
}
