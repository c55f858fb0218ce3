package litetopics

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/pop"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/store"
)

const (
	scanInterval = 2 * time.Minute // Java: liteTtlCheckInterval
	// batchSize limits the lite topics that are deleted at once, while all pops wait.
	batchSize = 128
	// whenEmpty is the expiration that only a lite topic without stored messages reaches.
	whenEmpty time.Duration = math.MaxInt64
)

// idleQueue is a lite topic that had no message after end for its parent's expiration.
type idleQueue struct {
	name string
	end  int64
}

// Expirations returns after how long without a message lite topics are deleted, by parent.
func (s *Service) Expirations() map[string]time.Duration {
	limits := make(map[string]time.Duration)
	for _, c := range s.Meta.Topics.All() {
		if minutes := topics.LiteExpiration(c.Attributes); minutes > 0 {
			limits[c.Name] = time.Duration(max(minutes, topics.MinLiteExpiration)) * time.Minute
		}
	}
	return limits
}

func (s *Service) report(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.Env.Log.Warn("idle lite topics or unused offsets not deleted: the next scan tries again", "err", err)
	}
}

// Expire deletes the idle lite topics that retention allows. Their subscribers stay.
// Java: AbstractLiteLifecycleManager.cleanExpiredLiteTopic.
//
// Differs: RocketMQ deletes a backlog without a report, also while a consumer works on it.
func (s *Service) Expire(ctx context.Context) error { return s.expire(ctx, s.Expirations, true) }

// yield deletes the empty lite topics of all parents, if a send was refused or the names take more space than sends have left.
func (s *Service) yield(ctx context.Context) error {
	st := s.Storage.Store()
	wasRefused := s.refusedSend.Swap(false)
	names := int64(st.LightQueueCount())
	if names == 0 {
		return nil
	}
	if room := st.Usage().RoomBytes; room < 0 || room > names*retain.NameBytes && !wasRefused {
		return nil
	}
	limits := make(map[string]time.Duration)
	for queue := range s.Meta.LiteQueues("") {
		limits[lite.Topic(queue).Owner()] = whenEmpty
	}
	return s.expire(ctx, func() map[string]time.Duration { return limits }, false)
}

// expire deletes the lite topics that are idle for the current limit of their parent.
func (s *Service) expire(ctx context.Context, limits func() map[string]time.Duration, withBacklog bool) error {
	for parent, limit := range limits() {
		var idle []idleQueue
		gate := s.LiteGate(parent)
		for queue, stored := range s.Meta.LiteQueues(parent) {
			if lost, allowed := gate.Allows(queue); allowed && (withBacklog || len(lost) == 0) && s.isIdle(queue, stored, limit) {
				idle = append(idle, idleQueue{queue, stored.Max})
			}
		}
		for batch := range slices.Chunk(idle, batchSize) {
			if err := s.Pop.AsMaster(ctx, func() (err error) {
				waitErr := s.Meta.BetweenDeletions(ctx, func() { err = s.delete(ctx, parent, limits, batch) }) // which a backup excludes
				return cmp.Or(waitErr, err)
			}); err != nil {
				return err
			}
		}
	}
	return nil
}

// isIdle reports whether the last message of a queue is older than limit, or was deleted by retention.
func (s *Service) isIdle(queue string, stored store.Range, limit time.Duration) bool {
	if empty := stored.Min == stored.Max; empty || limit == whenEmpty {
		return empty
	}
	st := s.Storage.Store()
	last, _ := st.Units(queue, 0, stored.Max-1, 1) // an unreadable queue stays
	at, err := st.StoreTime(queue, 0, stored.Max-1)
	if err != nil || len(last) == 0 {
		return false
	}
	age := time.Since(at) + time.Duration(s.Shift(last[0].Position))*time.Millisecond
	for _, pause := range st.Pauses() {
		if !at.After(pause.From) {
			age -= pause.To.Sub(pause.From)
		}
	}
	return age >= limit
}

// delete passes a batch through the gate again while no pop runs, and deletes it. As with
// retention, the report precedes the deletion.
func (s *Service) delete(ctx context.Context, parent string, limits func() map[string]time.Duration, batch []idleQueue) error {
	end, allowed := s.Storage.BeginRemoval()
	if !allowed { // the next scan finds them again
		return nil
	}
	defer end()
	st := s.Storage.Store()
	gate := s.LiteGate(parent)
	ends := make(map[string]int64)
	limit, expires := limits()[parent]
	var lost []retain.Backlog
	var dropped []string
	var dropErr error
	err := s.Pop.ForgetKeys(ctx, func() (keys []pop.Key) {
		for _, q := range batch {
			backlog, allowed := gate.Allows(q.name)
			if allowed && expires && st.NextOffset(q.name, 0) == q.end && s.isIdle(q.name, store.Range{Min: st.MinOffset(q.name, 0), Max: q.end}, limit) {
				ends[q.name], lost = q.end, append(lost, backlog...)
				for group := range s.Meta.Offsets.OfQueue(q.name, 0) {
					keys = append(keys, pop.Key{Group: group, Topic: q.name})
				}
			}
		}
		return keys
	}, func() {
		dropped, dropErr = s.Meta.DropLiteQueues(ctx, ends, func() { gate.Report(lost) })
	})
	if len(dropped) > 0 {
		s.Env.Log.Info("idle lite topics deleted", "topic", parent, "liteTopics", len(dropped))
		s.Env.Watch.Changed(node.Everything)
	}
	if err := cmp.Or(err, dropErr); err != nil {
		return err
	}
	return s.Replica.Limited(ctx, s.Replica.Sync)
}
