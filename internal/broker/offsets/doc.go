// Package offsets holds a broker's consumer offsets: the first unconsumed message by
// group, topic and queue. Java: ConsumerOffsetManager.
//
// Commits only change memory. Persist writes the table atomically, in RocketMQ's format, or
// appends the changed entries of a large table to a journal:
//
//	{"offsetTable":{"orders@billing":{"0":12,"1":7}}}
//
// Pending resets are in "resetOffsetTable", in the same format. RocketMQ ignores the other
// members.
//
// A slave holds its master's table (Follow, Replace) and the commits that it receives
// while consumers cannot reach the master (Own). The master merges those (Merge) by the
// rule in slave_commits.go.
//
// After a crash a group resumes at the last persisted offsets, so some messages are
// redelivered. The log may have lost more than the table, so Clamp lowers each offset to
// the end of its queue before the broker serves.
//
// The caller validates names and queues.
//
// Administrative changes (moves) are numbered, so that they win over a slave's earlier commits.
// The higher offset cannot decide: the group may have been reset, and a killed master returns
// with lower offsets. Deleting a topic leaves a reset for each subscribed group, or a consumer
// that missed the deletion would resume beyond the end of the new queue and skip its messages.
//
// Lock order: the save, then the table or its state file.
package offsets
