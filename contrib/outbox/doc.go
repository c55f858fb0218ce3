// Package outbox sends messages if and only if a database/sql transaction commits. [Add] inserts them
// into the table pocketmq_outbox. A [Relay] sends each committed row, and deletes it once a broker has
// acknowledged it. It supports SQLite and PostgreSQL, and imports no driver. See docs/jobs.md.
//
// Delivery is at least once. After a crash between the send and the deletion, a message is sent again
// with another MsgID. Recognize duplicates by a key of your own.
//
// A row that cannot be sent is never dropped. It keeps its error in the column last_error, and is
// retried after 1 s, doubling up to 30 s. A delayed message that the broker finds illegal, as it does
// beyond BrokerConfig.MaxDelay, is retried after half of its remaining delay. Delete a row to give it up.
//
// Undelayed messages with the same topic and ShardingKey or LiteTopic are sent in the order of Add,
// unless their transactions overlap. One that fails holds back the later ones of its key. Other messages
// have no guaranteed order, and higher priorities are sent first.
//
// In PostgreSQL, a row that another transaction has locked holds back only its key. The relay may send
// its committed version once, and deletes or postpones the row when the lock ends.
//
// # Drivers
//
// For PostgreSQL, pgx and lib/pq work with their defaults. The relay's role needs SELECT, UPDATE and DELETE on the table.
//
// In SQLite the relay is a second writer. Call SetMaxOpenConns(1), or transactions can fail with SQLITE_BUSY
// and starve the relay. If other processes open the file, also set these options, whose names depend on the driver:
//
//	modernc.org/sqlite           ?_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)&_txlock=immediate
//	github.com/mattn/go-sqlite3  ?_busy_timeout=10000&_journal_mode=WAL&_txlock=immediate
//
// The tests need drivers, so they are in the module examples/jobs.
package outbox
