package groups

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Replace atomically copies a master's settings and version to a slave. It returns the
// added, changed and removed groups, sorted. A group that only the slave had is recreated
// on its next use. configs is not retained.
// Java: SlaveSynchronize.syncSubscriptionGroupConfig.
//
// Errors: protocol.ErrStaleVersion for a former master's settings, InvalidParameter for an
// illegal name or retry queue count, or the save error.
func (s *Settings) Replace(configs []protocol.GroupConfig, version protocol.DataVersion) (changed []string, err error) {
	want := make(map[string]protocol.GroupConfig, len(configs))
	for _, c := range configs {
		if err := checkConfig(c); err != nil {
			return nil, err
		}
		want[c.Name] = cloneConfig(c)
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	var stale error
	err = s.save(func() *change {
		if stale = version.Follows(s.version, "group settings"); stale != nil {
			return nil
		}
		changed = s.diff(want)
		if len(changed) == 0 && version == s.version && len(s.unsaved) == 0 {
			return nil
		}
		edits := make(map[string]*protocol.GroupConfig, len(changed))
		for _, name := range changed {
			edits[name] = nil
			if c, ok := want[name]; ok {
				edits[name] = &c
			}
		}
		return &change{version, edits}
	})
	if err = cmp.Or(stale, err); err != nil {
		return nil, err
	}
	return changed, nil
}

// Edit is Replace for some groups: it stores configs as they are, then deletes groups, and
// takes the next version.
func (s *Settings) Edit(now time.Time, configs []protocol.GroupConfig, deleted []string) (changed []string, err error) {
	edits := make(map[string]*protocol.GroupConfig)
	for _, c := range configs {
		if err := checkConfig(c); err != nil {
			return nil, err
		}
		c = cloneConfig(c)
		edits[c.Name] = &c
	}
	for _, name := range deleted {
		edits[name] = nil
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	if err := s.save(func() *change {
		for name, c := range edits {
			if old, ok := s.Get(name); ok != (c != nil) || ok && !reflect.DeepEqual(old, *c) {
				changed = append(changed, name)
			}
		}
		return &change{next(s.version, now), edits}
	}); err != nil {
		return nil, err
	}
	slices.Sort(changed)
	return changed, nil
}

// diff lists the groups that want adds, changes or removes, sorted.
func (s *Settings) diff(want map[string]protocol.GroupConfig) (names []string) {
	have := make(map[string]bool)
	for _, old := range s.Snapshot() {
		have[old.Name] = true
		if c, ok := want[old.Name]; !ok || !reflect.DeepEqual(old, c) {
			names = append(names, old.Name)
		}
	}
	for name := range want {
		if !have[name] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// SetStateVersion raises the state version to the broker group's epoch and saves the
// table. It ignores an older epoch. The error is the save error.
func (s *Settings) SetStateVersion(now time.Time, state int64) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return s.save(func() *change {
		if state <= s.version.StateVersion {
			return nil
		}
		version := next(s.version, now)
		version.StateVersion = state
		return &change{version: version}
	})
}

func checkConfig(c protocol.GroupConfig) error {
	if err := message.ValidateGroup(c.Name); err != nil {
		return protocol.BadName(err)
	}
	if c.RetryQueues < 0 || c.RetryQueues > MaxRetryQueues {
		return protocol.Errorf(protocol.InvalidParameter,
			"group %s: %d retry queues; must be 0 (failed messages are dropped) to %d", c.Name, c.RetryQueues, MaxRetryQueues)
	}
	return nil
}
