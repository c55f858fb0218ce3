// Package node holds what servers and clients have in common: the lifecycle,
// background tasks, the event queue, change notification, and for servers the
// sessions and the table of request handlers.
//
// [Mux.Measure] wraps all handlers, so a new command is timed without further code.
//
// Close called from an event callback cannot join its own goroutine. It returns
// ErrHandlersRunning after [CloseTimeout].
//
// Lock order: a [Session], then the table in which its handler registers state (the broker's
// members or requesters, or the route table).
package node
