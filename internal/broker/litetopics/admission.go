package litetopics

import (
	"context"
	"maps"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/concurrency/slowlock"
)

// joinTime is how long an admitted group counts before its first heartbeat or its binding.
const joinTime = 30 * time.Second

// admissions lets groups that start together share the room for their offsets.
type admissions struct {
	turn    slowlock.Mutex // guards joining; held during a check
	joining map[joiner]time.Time
}

type joiner struct{ group, parent string }

// checkRoom refuses a group that begins to read the lite topics of a parent, unless its offsets have room.
func (s *Service) checkRoom(ctx context.Context, group, parent string) error {
	if parent == "" || s.reads(group, parent) || !s.Meta.KeepsUnconsumed() {
		return nil
	}
	a := &s.admissions
	if err := a.turn.LockContext(ctx); err != nil {
		return err
	}
	defer a.turn.Unlock()
	maps.DeleteFunc(a.joining, func(_ joiner, at time.Time) bool { return time.Since(at) >= joinTime })
	own := joiner{group, parent}
	if _, admitted := a.joining[own]; admitted {
		return nil
	}
	var others []string
	for other := range a.joining {
		if other.parent == parent && !s.reads(other.group, parent) {
			others = append(others, other.group)
		}
	}
	if err := s.AdmitLiteGroup(ctx, group, parent, others); err != nil {
		return err
	}
	a.joining[joiner{strings.Clone(group), strings.Clone(parent)}] = time.Now()
	return nil
}

func (s *Service) reads(group, parent string) bool {
	return s.IsBound(group, parent) && !s.Meta.HasGivenUp(group, parent)
}
