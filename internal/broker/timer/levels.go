package timer

import (
	"slices"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/logstate"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// levelOf returns the delay level from which a move has taken a timer, counted from 1; 0 = none.
// A timer that was sent as one has a timer property, which a delay level removes.
func levelOf(v message.View) int {
	if statemark.Closes(v) == 0 {
		return 0
	}
	for _, name := range [...]string{message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs} {
		if _, ok := message.PropertyBytes(v.Properties(), name); ok {
			return 0
		}
	}
	text, _ := message.PropertyBytes(v.Properties(), message.PropDelay)
	level, _ := strconv.Atoi(string(text)) // 0 without the property
	return max(level, 0)
}

// removeDueTime removes the property that a move has added to the message of a delay level.
func removeDueTime(rec *message.Record) {
	rec.Properties = string(message.AppendWithout(nil, rec.Properties, message.PropTimerOutMs))
}

// limitToLevels lets a message that has moved out of a delay level wait no longer than that level's
// present delay, counted from Start. It acts once for each Start, with the lock held.
func (s *Service) limitToLevels() {
	from, moved := s.state.toLimit()
	if from == 0 {
		return
	}
	shortest := slices.Min(s.levels)
	limits := make(map[int64]int64)
	for _, e := range moved {
		if e.Due <= after(from, shortest) {
			continue
		}
		v, err := s.log.Read(e.Position)
		if err != nil {
			continue // its delivery reports the error
		}
		if level := levelOf(v); level > 0 {
			limits[e.Position] = after(from, message.LevelDelay(s.levels, level))
		}
	}
	s.state.limit(limits)
}

// after adds a delay to Unix milliseconds. It rounds up, as the delay levels do.
func after(millis int64, d time.Duration) int64 {
	return millis + (d + time.Millisecond - 1).Milliseconds()
}

// beginLimit holds back the delay levels until limit, so that each keeps its order.
func (s *State) beginLimit(now time.Time) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.limitFrom = now.UnixMilli()
}

// toLimit returns the time of beginLimit and the pending moved timers, or 0 after limit.
func (s *State) toLimit() (from int64, moved []logstate.Entry) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	if s.limitFrom == 0 || len(s.origins) == 0 {
		return s.limitFrom, nil
	}
	for e := range s.Table.All() {
		if s.origins.of(e.Position) != e.Position {
			moved = append(moved, e)
		}
	}
	return s.limitFrom, moved
}

// limit lowers the due times of timers, by position.
func (s *State) limit(limits map[int64]int64) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.limitFrom = 0
	lowered := false
	slots := s.Table.Slots()
	for i, e := range slots {
		if due, ok := limits[e.Position]; ok && due < e.Due {
			slots[i].Due = due
			lowered = true
		}
	}
	if lowered {
		s.reindex()
	}
}
