package groups

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/apache"
	"github.com/pocketmq/pocketmq/internal/statefile"
	"github.com/pocketmq/pocketmq/protocol"
)

// Replace is statefile.Table.Replace. It returns the added, changed and removed groups, sorted. A
// group that only the slave had is recreated on its next use. c is not retained.
// Java: SlaveSynchronize.syncSubscriptionGroupConfig.
//
// Errors: protocol.ErrStaleVersion, or InvalidParameter for an illegal name or retry queue count.
func (s *Settings) Replace(c statefile.Copy[protocol.GroupConfig], before int64) (changed []string, err error) {
	if c.Values, err = checkedCopies(c.Values); err != nil {
		return nil, err
	}
	return changedNames(s.stored.Replace(c, before, nil))
}

// Apply is Replace for a logged change of some groups, and of some records of others.
func (s *Settings) Apply(now time.Time, revision int64, configs []protocol.GroupConfig, deleted []string, records map[string]Records) (_ []string, err error) {
	if configs, err = checkedCopies(configs); err != nil {
		return nil, err
	}
	return changedNames(s.stored.Apply(now, revision, func(tx *tx) {
		tx.Put(configs...)
		tx.Delete(deleted...)
		for name, others := range records {
			mergeRecords(tx, name, others)
		}
	}), nil)
}

// Edit saves configs from another broker as they are, and returns the changed groups.
func (s *Settings) Edit(now time.Time, configs []protocol.GroupConfig) (changed []string, err error) {
	if configs, err = checkedCopies(configs); err != nil {
		return nil, err
	}
	return changedNames(s.stored.Edit(now, configs))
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
