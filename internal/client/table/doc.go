// Package table keeps a key-value view of a compacted topic. It implements pocketmq.Table
// with sends and pulls only, so it also works with RocketMQ's brokers.
//
// Compaction works per queue, so the view holds a key's latest record in each queue.
// The one stored last is the key's value, and a tombstone removes only the record of its
// own queue. The result depends neither on the order in which queues are read nor on
// what has been compacted. A table writes a key to the queue that holds it, so a key is
// in several queues only after other producers or concurrent first writes put it there,
// or after its broker became read-only.
//
// A queue is read again from its start, and the difference applied in one step, whenever
// the view may have missed something: the broker lost its tail, the topic was created again, or
// compaction removed records that were not read yet.
//
// Black-box tests: test/table*_test.go.
package table
