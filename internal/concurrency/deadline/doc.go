// Package deadline has contexts that end at a given time more cheaply than context.WithDeadline: no
// timer is created until a caller waits.
package deadline
