// Package recall encodes the handle that identifies a timer message for cancellation.
// Java: RecallMessageHandle.
package recall
