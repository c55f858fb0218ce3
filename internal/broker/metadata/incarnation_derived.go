package metadata

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/store"
)

// Light queues and system topics have no stored config, so their incarnation is derived from the log.
// It is "OFFSET@POSITION": the queue's message at that offset was stored at or before that position.
// A queue that is created later lacks the offset, or has it at a later position. Replicas have the
// same positions, so they agree.

// deriveIncarnation returns an incarnation of a queue, or "" if it never had a message. Retention changes the
// result, but earlier ones stay valid.
func deriveIncarnation(st *store.Store, topic string, queue int) string {
	if units, _ := st.Units(topic, queue, st.MinOffset(topic, queue), 1); len(units) > 0 {
		return fmt.Sprintf("%d@%d", units[0].Offset, units[0].Position)
	}
	if end := st.MaxOffset(topic, queue); end > 0 {
		return fmt.Sprintf("%d@%d", end-1, st.Positions().Written)
	}
	return ""
}

// isOfEarlierQueue reports whether a derived incarnation is that of an earlier queue. It is false for
// any other string, and once retention has deleted the offset from the new queue too.
func isOfEarlierQueue(st *store.Store, topic string, queue int, named string) bool {
	left, right, ok := strings.Cut(named, "@")
	if !ok {
		return false
	}
	offset, offsetErr := strconv.ParseInt(left, 10, 64)
	position, positionErr := strconv.ParseInt(right, 10, 64)
	if offsetErr != nil || positionErr != nil {
		return false
	}
	units, _ := st.Units(topic, queue, offset, 1)
	if len(units) == 0 {
		return offset >= st.NextOffset(topic, queue)
	}
	if units[0].Offset != offset || units[0].Position <= position {
		return false
	}
	first, _ := st.FirstPosition(units[0].Position) // it may have been carried; 0 if it is unreadable
	return first > position
}
