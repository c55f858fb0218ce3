package broker

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// keyPage limits the records of one query of the key index.
const keyPage = 1024

// foundJob is one copy of a message that a group has not finished.
type foundJob struct {
	jobRange
	id       string
	holder   string // the topic that has its record, or that it will enter
	origin   string // the topic to which it was sent
	failures int32
	// sentBack means that a consumer has pulled it and stored its retry. Only the commit is missing.
	sentBack bool
}

// jobSearch finds the jobs of a group that have a key or a message ID.
type jobSearch struct {
	*Broker
	scope progress.Scope
	key   string

	jobs []foundJob
	seen map[pop.Span]bool // the places that have had such a message
}

// findJobs passes the result of a search to use. No scheduled message is delivered until that returns, and
// the search follows the path of a failed message, so it misses no job that changes its state.
func (b *Broker) findJobs(ctx context.Context, scope progress.Scope, key string, use func(*jobSearch) error) error {
	if err := b.timers.ReadKeys(ctx); err != nil {
		return err
	}
	if err := b.storage.Internal().EachLightCopy(ctx, "", key, func([]byte) {}); err != nil { // indexing them must not delay timers
		return b.storage.ReadError(err)
	}
	s := &jobSearch{Broker: b, scope: scope, key: key, seen: make(map[pop.Span]bool)}
	return b.whileMaster(ctx, func(ctx context.Context, delays *delay.Service) error {
		return delays.Exclusively(ctx, func() error {
			return b.timers.Exclusively(ctx, func() error {
				if err := s.inQueues(ctx); err != nil {
					return err
				}
				if err := s.inSchedule(ctx, delays.Offsets()); err != nil {
					return err
				}
				s.markSentBack()
				return use(s)
			})
		})
	})
}

// inQueues searches the group's topics, its retries and its dead letters, in that order.
func (s *jobSearch) inQueues(ctx context.Context) error {
	topics := slices.Clone(s.scope.Topics)
	if slices.ContainsFunc(topics, message.IsLightQueue) { // any topic may have their messages
		for q := range s.storage.Store().Queues() {
			if !message.IsLightQueue(q.Topic) && !message.HoldsCopies(q.Topic) && !slices.Contains(topics, q.Topic) {
				topics = append(topics, q.Topic)
			}
		}
	}
	for _, topic := range append(topics, message.RetryTopic(s.scope.Group), message.DLQTopic(s.scope.Group)) {
		var places []pop.Span
		if err := s.eachRecord(ctx, topic, func(v message.View) { places = append(places, s.placesOf(v)...) }); err != nil {
			return err
		}
		for _, place := range places {
			if err := s.addQueued(place); err != nil {
				return err
			}
		}
	}
	return nil
}

// eachRecord calls visit for the stored messages of a topic that have the key.
func (s *jobSearch) eachRecord(ctx context.Context, topic string, visit func(message.View)) error {
	st := s.storage.Store()
	internal := s.storage.Internal()
	query := store.KeyQuery{Topic: topic, Key: s.key, Max: keyPage, MaxBytes: scheduledBytes}
	for isFull := true; isFull; {
		records, err := st.QueryKey(ctx, query)
		if err != nil {
			return s.storage.ReadError(err)
		}
		bytes := 0
		for _, record := range records {
			visit(record)
			bytes += len(record)
			query.Below = message.View(record).Position()
		}
		isFull = len(records) == query.Max || bytes >= query.MaxBytes
	}
	return s.storage.ReadError(internal.EachLightCopy(ctx, topic, s.key, func(record []byte) { visit(record) }))
}

// placesOf returns the offsets at which the group reads a stored message, each as a span without a state.
func (s *jobSearch) placesOf(v message.View) (places []pop.Span) {
	for k, offset := range pop.PlacesOf(s.scope.Group, v) {
		place := pop.Span{Key: k, From: offset, To: offset + 1}
		if !s.seen[place] && s.reads(k) {
			s.seen[place] = true
			places = append(places, place)
		}
	}
	return places
}

// reads reports whether queuedJobs visits a queue.
func (s *jobSearch) reads(k pop.Key) bool {
	return k.Topic == message.DLQTopic(k.Group) || s.progress.HasQueue(s.scope, k.Topic, k.Queue)
}

// addQueued adds the message at a place, unless the group has finished it.
func (s *jobSearch) addQueued(place pop.Span) error {
	span, isOpen := s.spanAt(place.Key, place.From)
	if !isOpen {
		return nil
	}
	v, err := s.pop.First(span)
	if v != nil {
		s.add(jobRange{Span: span}, v)
	}
	return s.storage.ReadError(err)
}

// spanAt returns the state of the message at an offset, or false if the group has finished it.
func (s *jobSearch) spanAt(k pop.Key, offset int64) (pop.Span, bool) {
	if k.Topic == message.DLQTopic(k.Group) {
		deleted := pop.Deleted{State: s.popState, Offsets: s.meta.Offsets}
		k.Group = protocol.DeletedLettersGroup
		return pop.Span{Key: k, From: offset, To: offset + 1, State: protocol.JobDead}, !deleted.HasOffset(k.Topic, k.Queue, offset)
	}
	pulled := s.progress.Pulled(k.Group, k.Topic, k.Queue)
	span, isOpen := s.popState.SpanAt(k, offset, pulled)
	next, _ := s.meta.Offsets.Query(k.Group, k.Topic, k.Queue) // second: it is saved before the state ends
	if s.scope.Broadcasting {
		next = pulled
	}
	return span, isOpen && offset >= next
}

// inSchedule searches the delay levels and the timers. pending holds the first offset of each level.
func (s *jobSearch) inSchedule(ctx context.Context, pending []int64) error {
	var candidates []Scheduled
	var unitErr error
	err := s.eachRecord(ctx, message.ScheduleTopic, func(v message.View) {
		level, offset := int(v.QueueID()), v.QueueOffset()
		if level >= len(pending) || offset < pending[level] {
			return
		}
		units, err := s.storage.Store().Units(message.ScheduleTopic, level, offset, 1)
		if len(units) == 1 {
			candidates = append(candidates, s.inLevel(level, units[0]))
		} else if err != nil {
			unitErr = s.storage.ReadError(err)
		}
	})
	if err != nil {
		return err
	}
	for _, e := range s.timerState.WithKey(s.key) {
		candidates = append(candidates, Scheduled{time.UnixMilli(e.Due), e.Position, -1, 0})
	}
	for i := range candidates {
		v, state, err := s.scheduledJob(ctx, s.scope, candidates[i])
		if err != nil {
			return err
		}
		if state != "" {
			s.add(scheduledRange(&candidates[i], state), v)
		}
	}
	return unitErr
}

// add keeps a job if its message has the key. Indexes match by hash, and a new queue reuses offsets.
func (s *jobSearch) add(r jobRange, v message.View) {
	id, _ := message.PropertyBytes(v.Properties(), message.PropUniqKey)
	keys, _ := message.PropertyBytes(v.Properties(), message.PropKeys)
	if string(id) != s.key && !slices.Contains(strings.Split(string(keys), " "), s.key) {
		return
	}
	job := foundJob{jobRange: r, id: string(id), holder: string(v.Topic()), origin: string(v.Topic()), failures: v.ReconsumeTimes()}
	if first, ok := message.PropertyBytes(v.Properties(), message.PropRetryTopic); ok && message.HoldsCopies(job.holder) {
		job.origin = string(first)
	}
	s.jobs = append(s.jobs, job)
}

// markSentBack finds the pulled copies that a retry has replaced.
func (s *jobSearch) markSentBack() {
	type identity struct{ id, origin string }
	latest := make(map[identity]int32) // the failures of the latest retry
	for _, job := range s.jobs {
		if of := (identity{job.id, job.origin}); job.id != "" && job.holder == message.RetryTopic(s.scope.Group) {
			latest[of] = max(latest[of], job.failures)
		}
	}
	for i := range s.jobs {
		job := &s.jobs[i]
		isPulled := job.State == protocol.JobRunning && job.From < s.progress.Pulled(job.Group, job.Topic, job.Queue)
		job.sentBack = isPulled && job.failures < latest[identity{job.id, job.origin}]
	}
}

// ranges returns the jobs in a state, or with "" all, in the order of a list.
func (s *jobSearch) ranges(state string) (ranges []jobRange) {
	for _, job := range s.jobs {
		if !job.sentBack && (state == "" || state == job.State) {
			ranges = append(ranges, job.jobRange)
		}
	}
	sortJobs(ranges)
	return ranges
}
