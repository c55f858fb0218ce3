package delay

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// maxRound limits the messages per check, so that other levels run and progress
	// advances.
	maxRound = 256
	// maxRoundBytes limits one read. The first record may exceed it.
	maxRoundBytes = 1 << 20
	// maxRunBytes ends a run before package logstate would split it, with room for a longer store host.
	maxRunBytes = 18 << 10
	// timerPause is how long a level waits for the delivery of its moved messages.
	timerPause = 10 * time.Millisecond
)

// Log is what a Service needs of the store. Levels count from 0, as the queues of
// message.ScheduleTopic do.
type Log interface {
	// Levels returns the number of levels, including those of earlier configurations.
	Levels() int
	// Position returns the log position of a level's message.
	Position(level int, offset int64) (int64, error)
	// Positions returns up to limit of them from offset on, at least one if any exist.
	Positions(level int, offset int64, limit int) ([]int64, error)
	// Bounds returns a level's offset range [first, end).
	Bounds(level int) (first, end int64)
	// Due returns up to limit due times from offset on, at least one if any exist.
	Due(level int, offset int64, limit int) ([]int64, error)
	// Records returns records from offset on, within limit and maxBytes but at least one,
	// and the next offset. It skips lost records. If it returns none, next > offset.
	Records(level int, offset int64, limit, maxBytes int) (records [][]byte, next int64, err error)
	// Queue returns the queue that now takes messages sent to a queue, or false without
	// the topic. It does not block.
	Queue(topic string, id int32) (int32, bool)
	// Append stores a run of records, all or none. It does not wait for durability.
	Append(records ...message.Record) error
	// AsTimer makes the delivery of the message at a position a timer, and Move is Append for one such record.
	AsTimer(r *message.Record, position, due int64)
	Move(records ...message.Record) error
	// MayFollowTimer reports whether a message that is due at a time may follow a moved one that is undelivered.
	MayFollowTimer(due int64) bool
	// Sync makes everything appended so far durable.
	Sync(ctx context.Context) error
}

// Service delivers delayed messages when they are due. Call Run once. The other methods
// are safe for concurrent use.
type Service struct {
	log      Log
	progress *Progress
	logger   *slog.Logger
	wake     chan struct{}  // capacity 1: the next check has become earlier
	turn     slowlock.Mutex // held while delivering or frozen
	saving   slowlock.Mutex // keeps saves in order; taken after turn, before mu

	mu       sync.Mutex // guards the rest; a leaf
	schedule *Schedule
	deleted  deletions
}

// NewService returns a service with one level per delay. It clamps each level's progress
// to its queue.
func NewService(delays []time.Duration, state *State, logger *slog.Logger) *Service {
	log, progress := state.log, state.progress
	s := &Service{log: log, progress: progress, logger: logger, wake: make(chan struct{}, 1), turn: slowlock.New(), saving: slowlock.New()}
	next := make([]int64, len(delays))
	for i := range next {
		next[i] = state.next(i)
	}
	s.schedule = NewSchedule(delays, next)
	end := make([]int64, len(delays))
	for i := range next {
		next[i] = s.clamp(i)
		_, end[i] = log.Bounds(i)
	}
	s.deleted = progress.Deleted()
	s.deleted.lower(end)
	s.deleted.trim(next)
	return s
}

// Delete drops a deleted topic's pending messages, even if the topic is recreated. It
// blocks until that is durable, and has no effect if it fails.
func (s *Service) Delete(ctx context.Context, topic string) error {
	end := make([]int64, len(s.Offsets()))
	for i := range end {
		_, end[i] = s.log.Bounds(i)
	}
	s.mu.Lock()
	before := s.deleted[topic]
	waits := s.deleted.add(topic, s.offsetsLocked(), end)
	s.mu.Unlock()
	if !waits {
		return nil
	}
	err := s.Persist(ctx) // syncs the log, so the offsets are not reused
	if err != nil {
		s.mu.Lock()
		delete(s.deleted, topic)
		if before != nil {
			s.deleted[topic] = before
		}
		s.mu.Unlock()
	}
	return err
}

// clamp limits a level's offset to its queue's range.
func (s *Service) clamp(level int) (next int64) {
	first, end := s.log.Bounds(level)
	s.mu.Lock()
	was := s.schedule.Offset(level)
	moved := s.schedule.Clamp(level, first, end)
	next = s.schedule.Offset(level)
	s.mu.Unlock()
	if moved {
		s.logger.Warn("corrected delay progress that was outside its level's queue", "level", level+1, "was", was, "is", next, "first", first, "end", end)
	}
	return next
}

// Arrived reports that a delayed message became readable. due is in Unix milliseconds. It
// does not block.
func (s *Service) Arrived(level int, offset, due int64, now time.Time) {
	s.mu.Lock()
	earlier := level < len(s.schedule.levels) && s.schedule.Arrived(level, offset, due, now.UnixMilli())
	s.mu.Unlock()
	if earlier {
		node.Signal(s.wake)
	}
}

// Hurry retries failed deliveries now.
func (s *Service) Hurry(now time.Time) {
	s.mu.Lock()
	s.schedule.Hurry(now.UnixMilli())
	s.mu.Unlock()
	node.Signal(s.wake)
}

// Run delivers until ctx ends.
func (s *Service) Run(ctx context.Context) {
	timer := time.NewTimer(time.Hour) // reset before each use
	defer timer.Stop()
	for {
		s.mu.Lock()
		level, at, any := s.schedule.Next()
		s.mu.Unlock()
		wait := time.Until(time.UnixMilli(at))
		if !any || wait > 0 {
			var due <-chan time.Time
			if any {
				timer.Reset(min(wait, node.MaxWallSleep))
				due = timer.C
			}
			select {
			case <-due: // do not recheck the wall clock: it may have gone back
			case <-s.wake:
				continue
			case <-ctx.Done():
				return
			}
		}
		if ctx.Err() != nil || s.turn.LockContext(ctx) != nil {
			return
		}
		s.check(ctx, level)
		s.turn.Unlock()
	}
}

// Freeze waits for the delivery in flight, stops deliveries until thaw is called, and
// saves the progress. It blocks until the whole log is durable, even if the progress has
// not changed.
//
// It returns ctx's error or the save error. Call thaw exactly once, even after an error.
func (s *Service) Freeze(ctx context.Context) (thaw func(), err error) {
	if err := s.turn.LockContext(ctx); err != nil {
		return func() {}, err
	}
	return s.turn.Unlock, s.persist(ctx, true)
}

// check delivers a level's due messages and schedules its next check.
func (s *Service) check(ctx context.Context, level int) {
	next, then, err := s.deliver(level)
	now := time.Now().UnixMilli()
	s.mu.Lock()
	if err != nil {
		s.schedule.Failed(level, now)
	} else {
		s.schedule.Settle(level, then)
	}
	s.mu.Unlock()
	if err != nil && ctx.Err() == nil {
		s.logger.Warn("a delayed message was not delivered: retrying", "level", level+1, "offset", next, "err", err, risk.Stalled())
	}
}

// deliver returns when to check again, or the error that stopped it at next.
func (s *Service) deliver(level int) (next, then int64, err error) {
	next = s.clamp(level)
	due, err := s.log.Due(level, next, maxRound)
	if err != nil {
		return next, 0, err
	}
	s.mu.Lock()
	n, then := s.schedule.Ready(level, due, time.Now().UnixMilli())
	s.mu.Unlock()
	if n == 0 {
		return next, then, nil
	}
	if s.log.MayFollowTimer(min(due[0], time.Now().UnixMilli())) { // a shortened level is due before its stored time
		return next, time.Now().Add(timerPause).UnixMilli(), nil
	}
	end, err := s.forward(level, next, n, nil, s.log.Append)
	if end < next+int64(n) { // more is due than fits in one read
		then = 0
	}
	return end, then, err
}

// forward takes up to n messages from offset next on out of a level, and passes their deliveries
// to write. change, if not nil, changes each before. It returns the level's new offset.
func (s *Service) forward(level int, next int64, n int, change func(r *message.Record, waiting message.View), write writer) (int64, error) {
	records, end, err := s.log.Records(level, next, n, maxRoundBytes)
	if err != nil {
		return next, err
	}
	var batch run
	var gone dropped
	defer gone.report(s.logger, level)
	for _, rec := range records {
		v, err := message.ParseView(rec)
		if err != nil {
			return s.offset(level), err
		}
		if v.QueueOffset() >= next+int64(n) {
			break
		}
		r, err := Restore(v)
		if err != nil {
			s.logger.Error("a delayed message cannot be delivered and is skipped", "level", level+1, "offset", v.QueueOffset(), "err", err,
				risk.Lost())
			continue
		}
		if !s.route(level, v.QueueOffset(), &r) {
			gone.add(s.logger, level, r.Topic)
			continue
		}
		if change != nil {
			change(&r, v)
		}
		if !batch.fits(&r) {
			if err := s.append(level, &batch, v.QueueOffset(), write); err != nil {
				return s.offset(level), err
			}
		}
		batch.records = append(batch.records, r)
		batch.bytes += message.RecordSize(&r)
	}
	err = s.append(level, &batch, min(end, next+int64(n)), write)
	return s.offset(level), err
}

// route sets a message's queue. It returns false if the topic was deleted during the delay.
func (s *Service) route(level int, offset int64, r *message.Record) bool {
	deleted := s.Dropped(r.Topic, level, offset)
	var exists bool
	r.QueueID, exists = s.log.Queue(r.Topic, r.QueueID)
	return exists && !deleted
}

// dropped counts consecutive undeliverable messages of one topic.
type dropped struct {
	topic string
	count int
}

func (d *dropped) add(logger *slog.Logger, level int, topic string) {
	if topic != d.topic {
		d.report(logger, level)
		d.topic, d.count = topic, 0
	}
	d.count++
}

func (d *dropped) report(logger *slog.Logger, level int) {
	if d.count > 0 {
		logger.Info("delayed messages dropped: their topic was deleted while they waited", "topic", d.topic, "level", level+1, "messages", d.count)
	}
}

// writer is Log.Append or Log.Move.
type writer func(records ...message.Record) error

// run is consecutive messages that one batch of the log can hold.
type run struct {
	records []message.Record
	bytes   int
}

func (b *run) fits(r *message.Record) bool {
	if len(b.records) == 0 {
		return true
	}
	first := &b.records[0]
	return first.Topic == r.Topic && first.QueueID == r.QueueID && first.QueueOffset == r.QueueOffset && b.bytes+message.RecordSize(r) <= maxRunBytes
}

// append stores and empties a run, and marks the level delivered up to end.
func (s *Service) append(level int, b *run, end int64, write writer) error {
	if len(b.records) > 0 {
		if err := write(b.records...); err != nil {
			return fmt.Errorf("append to topic %q queue %d: %w", b.records[0].Topic, b.records[0].QueueID, err)
		}
		b.records, b.bytes = b.records[:0], 0
	}
	s.mu.Lock()
	s.schedule.Delivered(level, end)
	s.mu.Unlock()
	return nil
}

func (s *Service) offset(level int) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.schedule.Offset(level)
}

// Offsets returns, by level, the offset up to which messages were delivered.
func (s *Service) Offsets() []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offsetsLocked()
}

func (s *Service) offsetsLocked() []int64 {
	next := make([]int64, len(s.schedule.levels))
	for i := range next {
		next[i] = s.schedule.Offset(i)
	}
	return next
}

// Persist syncs the delivered messages and then saves the progress. It blocks for both.
func (s *Service) Persist(ctx context.Context) error { return s.persist(ctx, false) }

// persist is Persist. With sync, it syncs the log even if there is nothing to save.
func (s *Service) persist(ctx context.Context, sync bool) error {
	if err := s.saving.LockContext(ctx); err != nil {
		return err
	}
	defer s.saving.Unlock()
	s.mu.Lock()
	next := s.offsetsLocked()
	s.deleted.trim(next)
	deleted := s.deleted.clone()
	s.mu.Unlock()
	if !sync && s.progress.saved(next, deleted) {
		return nil
	}
	if err := s.log.Sync(ctx); err != nil {
		return fmt.Errorf("delay offsets: not saved, because the messages delivered before are not durable: %w", err)
	}
	return s.progress.Save(time.Now(), next, deleted)
}
