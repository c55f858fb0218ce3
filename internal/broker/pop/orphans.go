package pop

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/disk/lastrun"
	"github.com/pocketmq/pocketmq/internal/node"
)

const (
	// suspectFailures is the number of used attempts from which an orphan may be what crashes the program.
	suspectFailures = 2
	// suspectSpread is the time within which those become visible.
	suspectSpread = time.Second
)

// expireOrphans ends the deliveries whose consumers have ended with an earlier run. It must succeed
// before the run's first pop. It writes nothing, so it needs no disk space, and the next start repeats it.
func (s *Service) expireOrphans(ctx context.Context) error {
	if !s.Orphans.Unclaimed() || s.Log.Replica.LacksRecords() != nil { // such a master stores no pop
		return nil
	}
	err := s.awaitDispatched(ctx, s.Log.Storage.Written())
	if err == nil {
		s.State.expireOrphans(s.Orphans, time.Now().UnixMilli())
	}
	return err
}

func (s *State) expireOrphans(orphans lastrun.Orphans, now int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !orphans.Claim() { // under mu, so a pop that sees the claim waits for its result
		return
	}
	var suspects []*entry
	for _, q := range s.queues {
		for i := range q.entries {
			e := &q.entries[i]
			held := e.held() && !e.lasting && e.popTime >= orphans.Since()
			if !held {
				continue
			}
			e.orphaned, e.deadline = true, min(e.deadline, now)
			if !e.final() && e.failures(now) >= suspectFailures {
				suspects = append(suspects, e)
			}
		}
	}
	spread(suspects, now)
	for _, q := range s.queues {
		q.reindex()
	}
	node.Signal(s.wake)
}

// spread makes expired entries visible one by one, those with the most failures first. A message that
// crashes the program thus moves to the front, and those after it keep their attempts.
func spread(suspects []*entry, now int64) {
	rand.Shuffle(len(suspects), func(i, j int) { suspects[i], suspects[j] = suspects[j], suspects[i] })
	slices.SortStableFunc(suspects, func(a, b *entry) int { return cmp.Compare(b.failures(now), a.failures(now)) })
	for i, e := range suspects {
		e.deadline = now + suspectSpread.Milliseconds()*int64(i)/int64(len(suspects))
	}
}
