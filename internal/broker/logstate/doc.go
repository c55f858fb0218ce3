// Package logstate maintains state that is derived from the commit log: open
// transactions, pending timers, delivered delay levels and popped messages.
//
// State changes only when a record is dispatched, and one record is one transition. The
// state is therefore the same live, after a replay, after a restore and at a slave.
// A Runner feeds each Machine, saves snapshots and pins the log. A master changes state
// through a Log. See docs/internals/log-state.md.
//
// Lock order: a transaction's or the timers' slowlock.Mutex, the Runner, then a Machine.
package logstate
