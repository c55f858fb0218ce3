package send

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// OutcomeWriter appends a retry or a dead letter.
type OutcomeWriter = func(store.Purpose, message.Record) error

// Outcome calls write to store a group's retry or dead letter of the message at a position. If the share of
// outcomes is used up, it tries again with that of deliveries, provided that the copy releases the message.
// See docs/internals/space.md.
func (h *Handlers) Outcome(group string, position int64, rec message.Record, write OutcomeWriter) error {
	defer h.syncOutcomes()
	err := write(store.ForOutcome, rec)
	if !errors.Is(err, protocol.ErrDiskFull) {
		return err
	}
	last, undo := h.Replace(group, position)
	if undo == nil {
		return err
	}
	err = write(store.ForReplacement, rec)
	if last == store.ForDelivery && errors.Is(err, protocol.ErrDiskFull) {
		err = h.writeWithoutGrowth(position, rec, write)
	}
	if err != nil {
		undo()
	}
	return err
}

// markingReplacements wraps the writer of a send-back, so that v gets at most one copy beyond the share of outcomes.
func (h *Handlers) markingReplacements(ctx context.Context, group string, v message.View, write OutcomeWriter) OutcomeWriter {
	return func(purpose store.Purpose, rec message.Record) error {
		if purpose == store.ForOutcome || !h.Meta.KeepsUnconsumed() {
			return write(purpose, rec)
		}
		return h.MarkReplacement(ctx, group, v, func(mark int64) error {
			rec.PreparedTransactionOffset = cmp.Or(mark, rec.PreparedTransactionOffset)
			return write(purpose, rec)
		})
	}
}

// writeWithoutGrowth stores the outcome of a retry in the space of that retry, so that repeated failures do not
// enlarge a deficit. It takes a timer instead of a delay level, and shortens the error. A resend is stored as it is.
func (h *Handlers) writeWithoutGrowth(position int64, rec message.Record, write OutcomeWriter) error {
	v, err := h.Storage.Message(position)
	if err != nil {
		return err
	}
	if isResend := message.IsDLQTopic(string(v.Topic())); isResend {
		return write(store.ForDelivery, rec)
	}
	if rec.Topic == message.ScheduleTopic && growthOf(&rec, v) > 0 && h.State.Err() == nil {
		if err := h.replaceLevelByTimer(&rec, v); err != nil {
			return err
		}
	}
	// An error that took the bytes of a resend's other properties would grow with each resend.
	reason, _ := message.Property(rec.Properties, message.PropLastError)
	lastReason, _ := message.PropertyBytes(v.Properties(), message.PropLastError)
	if growth := max(growthOf(&rec, v), len(reason)-len(lastReason)); growth > 0 {
		shortened := strings.ToValidUTF8(reason[:max(len(reason)-growth, 0)], "")
		rec.Properties = message.WithLastError(rec.Properties, shortened)
	}
	return write(store.ForDelivery, rec)
}

// growthOf returns by how many bytes the properties of a copy exceed those of its message.
func growthOf(rec *message.Record, v message.View) int {
	return len(rec.Properties) - len(v.Properties())
}

// replaceLevelByTimer gives the next retry of v the same delay with shorter properties.
func (h *Handlers) replaceLevelByTimer(rec *message.Record, v message.View) error {
	wait := h.Storage.DelayOf(int(rec.QueueID) + 1)
	rec.Topic, _ = message.Property(rec.Properties, message.PropRealTopic)
	rec.QueueID = v.QueueID()
	rec.Properties = string(message.AppendWithout(nil, rec.Properties, message.PropDelay, message.PropRealTopic, message.PropRealQueueID))
	return h.setTimer(rec, wait)
}

// syncOutcomes syncs the copies of durable messages at a broker without Durable. The consumer's
// commit of the original could otherwise outlast the copy in a power loss.
func (h *Handlers) syncOutcomes() {
	if h.Meta.Mark.Partial() {
		ctx, cancel := context.WithTimeout(h.env.Tasks.Context(), h.FlushTimeout)
		defer cancel()
		_ = h.Storage.Store().Sync(ctx) // the copy is written, and the store reports a failing disk
	}
}
