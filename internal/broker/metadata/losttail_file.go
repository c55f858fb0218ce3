package metadata

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// savedLostTail is the content of config/lostTail.json. First is 0 without a loss.
type savedLostTail struct {
	First    int64            `json:"first,omitempty"`
	Epoch    int64            `json:"epoch,omitempty"`
	Settled  bool             `json:"settled,omitempty"` // the reconnectGrace has passed
	Suspects map[string]int64 `json:"suspects,omitempty"`
	Served   []savedReader    `json:"served,omitempty"`
}

type savedReader struct {
	reader
	Offset int64 `json:"offset"`
}

// loadLostTail resumes the checks of a former run. An unfinished grace begins again.
func (m *Metadata) loadLostTail() error {
	var saved savedLostTail
	if err := statefile.LoadJSON(m.lostTailFile, &saved, "restore it from a copy"); err != nil || saved.First <= 0 {
		return err
	}
	t := newLostTail(saved.First, saved.Epoch, time.Now().Add(reconnectGrace))
	if saved.Settled {
		t.recent = nil
	}
	maps.Copy(t.suspects, saved.Suspects)
	for _, s := range saved.Served {
		t.served[s.reader] = s.Offset
	}
	m.lostTail.Store(t)
	return nil
}

// PersistLostTail saves what has changed, and forgets a loss that retention has passed.
func (m *Metadata) PersistLostTail() error {
	m.savingLostTail.Lock()
	defer m.savingLostTail.Unlock()
	t := m.lostTail.Load()
	if t == nil {
		return nil
	}
	var saved savedLostTail
	expired := t.expired(m.storage.Store().Positions().Min) && !m.Carries() && // compacted records outlive their part of the log too
		!slices.ContainsFunc(m.Topics.All(), func(c protocol.TopicConfig) bool { return topics.IsCompacted(c.Attributes) })
	if !expired {
		if !t.setUnsaved(false) {
			return nil
		}
		saved = t.snapshot()
	}
	data, err := json.Marshal(saved)
	if err == nil {
		err = m.lostTailFile.Save(data)
	}
	if err != nil {
		t.setUnsaved(true)
		return fmt.Errorf("readers of a lost tail: %w", err)
	}
	if expired {
		m.lostTail.CompareAndSwap(t, nil)
	}
	return nil
}

// expired reports whether the grace period has ended and the log begins after the loss.
func (t *lostTail) expired(logBegins int64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.settleLocked() && logBegins > t.first
}

func (t *lostTail) setUnsaved(unsaved bool) (was bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	was, t.unsaved = t.unsaved, unsaved
	return was
}

func (t *lostTail) snapshot() savedLostTail {
	t.mu.Lock()
	defer t.mu.Unlock()
	saved := savedLostTail{First: t.first, Epoch: t.epoch, Settled: t.settleLocked(), Suspects: maps.Clone(t.suspects)}
	for at, next := range t.served {
		saved.Served = append(saved.Served, savedReader{at, next})
	}
	return saved
}
