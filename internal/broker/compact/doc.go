// Package compact decides when a master compacts the queues of compacted topics. The
// store does the work, and slaves follow through the log. Java: CompactionStore.
package compact
