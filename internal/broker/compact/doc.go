// Package compact decides when a master compacts the queues of compacted topics, and carries
// the messages that outlive their log files. The store does the work, and slaves follow through the log. Java: CompactionStore.
//
// Black-box tests: test/compaction*_test.go.
package compact
