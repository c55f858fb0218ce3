package pop

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/scan"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/concurrency/timers"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

const (
	// sweepInterval is how long a queue without entries keeps its state, at least. It is
	// also how long retention spares a message that is visible again.
	sweepInterval = time.Minute
	// reconnectTime is how long a new master waits before it makes dead letters. Consumers
	// could neither renew nor acknowledge while there was none.
	reconnectTime = 10 * time.Second
	// maxReconnect is how long after its invisible time a consumer may still work on a message. A new
	// master does not wait for older ones, or a program with short runs would never finish them.
	maxReconnect = 15 * time.Minute
	// maxRound limits the dead letters of one queue that are made under its lock.
	maxRound = 256

	// The LastError of a dead letter that the broker makes.
	expiredReason  = "the message was not acknowledged within its invisible time"
	orphanedReason = "the program stopped while it was processing the message"
)

// worker makes dead letters and sweeps, for one master role.
type worker struct {
	*Service
	sweepAt   time.Time // zero while there is no state
	sweptUpTo int64     // the log's end at the last sweep
	backoff   logstate.Backoff
}

func (w *worker) run(ctx context.Context) {
	_ = w.expireOrphans(ctx) // after an error, the next poll does it
	for ctx.Err() == nil {
		var timeout <-chan time.Time
		next, err := w.round(ctx)
		if err != nil {
			pause, isFirst := w.backoff.Failed()
			if isFirst && ctx.Err() == nil {
				w.Log.Env.Log.Warn("dead letters and the release of popped messages are delayed: retrying", "err", err, risk.Stalled())
			}
			timeout = time.After(pause)
		} else {
			w.backoff = logstate.Backoff{}
			if !next.IsZero() {
				timeout = timers.At(next)
			}
		}
		select {
		case <-timeout:
		case <-w.State.wake:
		case <-ctx.Done():
		}
	}
}

// round does the work that is due, and returns when there is more; zero = never.
func (w *worker) round(ctx context.Context) (time.Time, error) {
	now := time.Now()
	keys, next, idle := w.State.exhausted(now.UnixMilli())
	switch {
	case idle:
		w.sweepAt = time.Time{}
		return w.sweepAt, nil
	case w.sweepAt.IsZero():
		w.sweepAt, w.sweptUpTo = now.Add(sweepInterval), w.Log.Storage.Written()
	}
	var unstored error // it must not keep the other queues or the sweep from freeing space
	for _, k := range keys {
		unstored = cmp.Or(w.AsMaster(ctx, func() error {
			return w.lockedQueue(ctx, k, func(lock) error { return w.deadLetter(k) })
		}), unstored)
		next = now.UnixMilli()
	}
	idleUpTo, wanted := int64(0), *cmp.Or(w.State.wanted.Swap(nil), new(store.Deletion))
	if !now.Before(w.sweepAt) {
		idleUpTo, w.sweptUpTo, w.sweepAt = w.sweptUpTo, w.Log.Storage.Written(), now.Add(sweepInterval)
	}
	if idleUpTo > 0 || wanted.Last > 0 {
		if err := w.AsMaster(ctx, func() error {
			sweep := func() error {
				return w.lockedAll(ctx, func() error { return w.sweep(max(idleUpTo, wanted.Last), wanted) })
			}
			if wanted.Last == 0 {
				return sweep()
			}
			return w.Log.Storage.Store().WithReserve(sweep)
		}); err != nil {
			return now, err
		}
	}
	if next <= w.sweepAt.UnixMilli() {
		return time.UnixMilli(next), unstored
	}
	return w.sweepAt, unstored
}

// deadLetter closes entries whose last delivery has expired.
func (w *worker) deadLetter(k Key) error {
	var due []entry
	now, c := time.Now().UnixMilli(), change{Key: k}
	w.State.view(k, func(q *queue) {
		due, _ = q.due(true, now, maxRound)
		// On a full broker only the dead letter of the first entry may fit.
		if first := q.find(q.committed()); first != nil && first.final() && !slices.Contains(due, *first) {
			due = append(due, *first)
		}
		due = slices.DeleteFunc(due, func(e entry) bool { return w.State.expiry(&e) > now })
		slices.SortFunc(due, func(a, b entry) int { return cmp.Compare(a.offset, b.offset) })
		c.next, c.attempt = q.next, q.attempt
	})
	committed, _ := w.Log.Meta.Offsets.Query(k.Group, k.Topic, k.Queue)
	group, configured := w.Log.Meta.Groups.Get(k.Group)
	_, hasTopic := w.Log.Meta.Topics.Get(k.Topic)
	dropsFailed := configured && group.RetryQueues <= 0 && !message.IsRetryTopic(k.Topic) // a stored retry may have expired without a handler
	var unstored error
	for bytes := 0; len(due) > 0 && bytes < scan.MaxBytes; due = due[1:] {
		e := due[0]
		v, err := w.reread(k, e)
		messageGone := v == nil && err == nil
		if e.offset < committed || !hasTopic || dropsFailed || messageGone {
			c.closed = append(c.closed, e.offset)
			continue
		}
		var rec message.Record
		if err == nil {
			rec, err = w.DeadLetter(k.Group, v)
		}
		if err != nil {
			c.leased = append(c.leased, w.postponed(k, e, now, err))
			continue
		}
		reason := expiredReason
		if e.orphaned {
			reason = orphanedReason
		}
		rec.Properties = message.WithLastError(rec.Properties, reason)
		markDeadLetter(&rec, k, e.offset)
		rec.ReconsumeTimes, rec.PreparedTransactionOffset = rec.ReconsumeTimes-1+e.deliveries, statemark.Pop.Closing(e.pin)
		write := func(purpose store.Purpose, rec message.Record) error {
			defer w.noteWritten(change{Key: k, dead: true})
			return w.Log.AppendFor(purpose, v.Position(), rec)
		}
		if err := w.Outcome(k.Group, v.Position(), rec, write); err != nil {
			unstored = err
			break
		}
		w.backoff.Progressed()
		w.Log.Stats.Group(k.Group, k.Topic).DeadLetters.Add(1)
		bytes += len(v)
	}
	if len(c.leased) == 0 && !hasTopic { // otherwise next tells this change from an acknowledgement
		c.next, c.attempt = 0, "" // it must not outlive a deletion of the topic
	}
	if len(c.closed)+len(c.leased) > 0 {
		return errors.Join(unstored, w.appendReceipts(c))
	}
	return unstored
}

// sweep releases the log. It closes the entries that a pull consumer has finished or whose
// messages retention has deleted. It writes the entries in the wanted files again, so that only the rules
// of retention decide about their messages. It forgets the queues without entries whose last pop is at or before idleUpTo, once their offsets
// are safe in the offset table.
func (w *worker) sweep(idleUpTo int64, wanted store.Deletion) error {
	meta, st := w.Log.Meta, w.Log.Storage.Store()
	var changes, idle []change
	w.State.each(func(k Key, q *queue) {
		c := change{Key: k}
		if q.open == 0 {
			c.forget = true
			if q.position <= idleUpTo {
				idle = append(idle, c)
			}
			return
		}
		floor, _ := meta.Offsets.Query(k.Group, k.Topic, k.Queue)
		floor = max(floor, min(st.MinOffset(k.Topic, k.Queue), q.next))
		if floor > q.committed() {
			c.floor = floor
		}
		for e := range q.all() {
			if e.pin <= wanted.Last && e.offset >= c.floor {
				e.pin = 0 // 0 pins the new record of this change, so the entry stops keeping the wanted files
				c.next, c.attempt, c.leased = q.next, q.attempt, append(c.leased, e)
			}
		}
		if c.floor > 0 || len(c.leased) > 0 {
			changes = append(changes, c)
		}
	})
	var unsaved error
	if len(idle) > 0 {
		if unsaved = w.saveOffsets(idle); unsaved == nil {
			changes = append(changes, idle...)
		}
	}
	lastErrors := w.errorRecords(changes)
	err := w.appendAll(changes)
	if err == nil && len(changes) > 0 && wanted.Last > 0 {
		w.keepErrors(changes, lastErrors)
		if err = st.Sync(w.Log.Env.Tasks.Context()); err == nil {
			st.DeleteExpired() // the deletion has waited for this
		}
	}
	return errors.Join(unsaved, err)
}

// saveOffsets makes the offsets of queues as durable as the records that follow.
func (s *Service) saveOffsets(queues []change) error {
	if s.Log.Replica.Failover() {
		for _, c := range queues {
			s.Log.Meta.Offsets.Decide(c.Group, c.Topic, c.Queue)
		}
	}
	if _, err := s.Log.Meta.LogChanges(); err != nil {
		return err
	}
	if err := s.Log.Meta.Offsets.Persist(); err != nil {
		return protocol.Errorf(protocol.SystemError, "consumer offsets not saved: %v", err)
	}
	return nil
}
