// Package txn ends transactions and checks open ones with their producers.
// Java: TransactionStateService (3.0), EndTransactionProcessor.
//
// A transaction is a prepared record under its real topic. One later record closes it:
// the committed copy, a rollback, or a copy in message.DiscardedTransactionTopic. Until then it may
// move out of a file that retention wants to delete.
//
// Differs: RocketMQ 4 and 5 keep transactions in two system topics, and deliver a message
// once for each commit request.
//
// Black-box tests: test/broker_transaction_test.go, test/transaction_client_test.go.
package txn
