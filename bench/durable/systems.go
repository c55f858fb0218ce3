package main

import "context"

const (
	ourTitle  = "PocketMQ"
	topic     = "jobs"
	group     = "workers"
	workers   = 8
	bodyBytes = 128
)

// queue is an open system.
type queue interface {
	// send returns when the n-th message is synced. Safe for concurrent use.
	send(ctx context.Context, n int64) error
	// fill stores and syncs the backlog by the fastest means.
	fill(ctx context.Context) error
	// backlog returns the number of messages that fill stores.
	backlog() int64
	// consume starts the workers, which call handle for each message until close.
	consume(ctx context.Context, handle func()) error
	close() error
}

type system struct {
	name, title string
	open        func(ctx context.Context, dir string) (queue, error)
}

// modes are the ways to consume from PocketMQ.
var modes = []system{
	{"pull", "pulls", pocketMode{}.open},
	{"pop", "POP", pocketMode{pop: true}.open},
	{"lite", "ordered, 1,000 keys", pocketMode{keys: 1000}.open},
	{"lite-1", "ordered, one key", pocketMode{keys: 1}.open},
	{"lite-100k", "ordered, 100,000 keys", pocketMode{keys: 100_000}.open},
	{"lite-16", "ordered, 1,000 keys, 16 consumers", pocketMode{keys: 1000, members: 16}.open},
}

var peers = []system{
	{"nats", "NATS", openNATS},
	{"sqlite", "SQLite", openSQLite},
}

// body is shared by all messages, and never changes.
var body = make([]byte, bodyBytes)
