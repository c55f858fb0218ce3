package groups

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/apache"
	"github.com/pocketmq/pocketmq/internal/statefile"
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
	if configs, err = checkedCopies(configs); err != nil {
		return nil, err
	}
	return changedNames(s.stored.Replace(configs, version, nil))
}

// Edit is Replace for some groups: it stores configs as they are, then deletes groups, and
// takes the next version.
func (s *Settings) Edit(now time.Time, configs []protocol.GroupConfig, deleted []string) (changed []string, err error) {
	if configs, err = checkedCopies(configs); err != nil {
		return nil, err
	}
	return changedNames(s.stored.Edit(now, configs, deleted))
}

func checkedCopies(configs []protocol.GroupConfig) ([]protocol.GroupConfig, error) {
	copies := make([]protocol.GroupConfig, len(configs))
	for i, c := range configs {
		if err := CheckConfig(c); err != nil {
			return nil, err
		}
		copies[i] = cloneConfig(c)
	}
	return copies, nil
}

func changedNames(diff statefile.Diff[protocol.GroupConfig], err error) (names []string, _ error) {
	for _, c := range slices.Concat(diff.Put, diff.Deleted) {
		names = append(names, c.Name)
	}
	slices.Sort(names)
	return names, err
}

// CheckConfig returns an InvalidParameter error unless Put accepts c.
func CheckConfig(c protocol.GroupConfig) error {
	if err := apache.ValidateLongGroup(c.Name); err != nil {
		return protocol.BadName(err)
	}
	if c.RetryQueues < 0 || c.RetryQueues > MaxRetryQueues {
		return protocol.Errorf(protocol.InvalidParameter,
			"group %s: %d retry queues; must be 0 (failed messages are dropped) to %d", c.Name, c.RetryQueues, MaxRetryQueues)
	}
	if err := CheckRetryPolicy(c.RetryPolicy); err != nil {
		return protocol.Errorf(protocol.InvalidParameter, "group %s: groupRetryPolicy: %v", c.Name, err)
	}
	return nil
}
