// Package metrics has the instruments of servers and clients: meters with rate windows,
// histograms, and bounded sets of labelled series. They start no goroutine or timer and
// take the time from their callers. All are safe for concurrent use.
package metrics
