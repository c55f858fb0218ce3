package store

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/keyindex"
)

// eachLightCopy finds by key the records that only light queues keep, because the key index lacks them.
// It searches again if files were deleted meanwhile, so it misses no record that has moved.
func (s *Store) eachLightCopy(ctx context.Context, topic, key string, visit func(record []byte)) error {
	for {
		first := s.log.First()
		positions, err := s.reader.lightCopiesWith(ctx, keyindex.KeyHash(keyindex.TopicHash(topic), key))
		if err != nil {
			return err
		}
		for _, position := range positions {
			rec, err := s.reader.lightCopyAt(position)
			if err != nil {
				return err
			}
			if rec != nil && string(rec.Topic()) == topic && indexedOf(string(rec.Properties())).has(key) {
				visit(rec)
			}
		}
		mayHaveMovedAgain := s.log.First() != first
		if !mayHaveMovedAgain {
			return nil
		}
	}
}

// lightCopies is an index in memory of the copies that the key index lacks.
type lightCopies struct {
	mu                 sync.Mutex // guards the rest; taken before the locks of queues
	asOf               int64      // the dispatcher's compactedAt
	byPosition, byHash []keyedCopy
}

type keyedCopy struct {
	position int64
	hash     uint32
}

// lightCopiesWith returns the positions of the copies that have a key with a hash.
func (rd *reader) lightCopiesWith(ctx context.Context, hash uint32) (positions []int64, _ error) {
	x := &rd.lightCopies
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := rd.indexLightCopies(ctx); err != nil {
		return nil, err
	}
	i, _ := slices.BinarySearchFunc(x.byHash, hash, func(c keyedCopy, hash uint32) int { return cmp.Compare(c.hash, hash) })
	for ; i < len(x.byHash) && x.byHash[i].hash == hash; i++ {
		positions = append(positions, x.byHash[i].position)
	}
	return positions, nil
}

// indexLightCopies brings the index up to date. It reads only the copies that are new to it.
func (rd *reader) indexLightCopies(ctx context.Context) error {
	x := &rd.lightCopies
	asOf := rd.dispatcher.compactedAt.Load()
	if asOf == x.asOf {
		return nil
	}
	var next []keyedCopy
	known := x.byPosition
	for _, position := range rd.lightSurvivors() {
		before := len(next)
		for ; len(known) > 0 && known[0].position <= position; known = known[1:] {
			if known[0].position == position {
				next = append(next, known[0])
			}
		}
		if len(next) > before {
			continue
		}
		v, err := rd.lightCopyAt(position)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			x.byPosition = append(next, known...) // the next call resumes here
			return err
		}
		if v == nil {
			continue
		}
		for _, hash := range indexedOf(string(v.Properties())).appendHashes(nil, keyindex.TopicHash(string(v.Topic()))) {
			next = append(next, keyedCopy{position, hash})
		}
	}
	x.asOf = asOf
	x.byPosition = next
	x.byHash = slices.Clone(next)
	slices.SortFunc(x.byHash, func(a, b keyedCopy) int { return cmp.Compare(a.hash, b.hash) })
	return nil
}

// lightSurvivors returns the sorted positions of the copies that light queues hold.
func (rd *reader) lightSurvivors() (positions []int64) {
	for _, q := range rd.queues.All() {
		if !isLight(q.Key) || !q.IsSparse() {
			continue
		}
		part, _ := q.SparseFrom(0, math.MaxInt)
		for _, survivor := range part.List {
			positions = append(positions, survivor.Position)
		}
	}
	slices.Sort(positions)
	return slices.Compact(positions)
}

// lightCopyAt returns the message of a copy, or nil if that is deleted or corrupt.
func (rd *reader) lightCopyAt(position int64) (message.View, error) {
	rec, err := rd.messageEntry(position)
	if errors.Is(err, ErrNoRecord) || errors.Is(err, ErrDamaged) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return messageOf(rec), nil
}
