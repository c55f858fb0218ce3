// Package bufpool recycles the memory of stored records on their way from the log to a handler.
// Under the race detector it overwrites released memory, so that a later use shows.
package bufpool
