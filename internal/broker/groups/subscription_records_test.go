package groups

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestTwoBrokersAgreeOnAMergedRecord(t *testing.T) {
	all := []protocol.SubscriptionRecord{{}}
	for _, state := range []protocol.SubscriptionState{
		protocol.SubscriptionActive, protocol.SubscriptionDeclared, protocol.SubscriptionExpired, protocol.SubscriptionDeleted,
	} {
		for i := range int64(8) {
			r := protocol.SubscriptionRecord{State: state, Version: 1 + i%2, UnusedMillis: i / 2 % 2}
			r.FromStart = Keeps(r) && i >= 4
			if state == protocol.SubscriptionDeclared {
				r.FromStart, r.UnusedMillis = true, 0
			}
			all = append(all, r)
			if state != protocol.SubscriptionDeleted {
				r.WasBound = true
				all = append(all, r)
			}
		}
	}
	for _, a := range all {
		for _, b := range all {
			merged := MergeRecord(a, b)
			assert.Equal(t, merged, MergeRecord(b, a), "%v, %v", a, b)
			assert.Equal(t, merged, MergeRecord(merged, a), "%v, %v", a, b)
			if a.WasBound && b.State != protocol.SubscriptionDeleted {
				assert.True(t, merged.WasBound, "%v, %v", a, b)
			}
			if a.State == protocol.SubscriptionDeclared && merged.State != a.State {
				assert.Equal(t, protocol.SubscriptionRecord{State: protocol.SubscriptionDeleted, Version: 2, UnusedMillis: b.UnusedMillis}, b)
			}
		}
	}
}
