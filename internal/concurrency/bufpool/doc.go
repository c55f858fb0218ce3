// Package bufpool recycles the memory of stored records on their way from the log to a handler.
// Under the race detector it overwrites released memory, so that a later use shows.
//
// A pool belongs to a store, a connection or a consumer. The garbage collector empties an idle one.
// A buffer returns to its pool:
//
//   - of a response that goes over TCP: when the server has encoded the frame
//   - of records in a consumer's cache: when workers or Poll have finished all of them
//   - of a handler call with ReuseMessages: when the handler returns nil. An error may refer to the messages
//   - with a record that was sent back, timed out or was dropped: never, because another goroutine may still read it
//   - from a consumer's custom transport: never, because the transport may retain the response
package bufpool
