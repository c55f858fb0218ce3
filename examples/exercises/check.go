package main

import (
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// check decides a transaction whose producer has crashed: TransactionCommit, TransactionRollback or
// TransactionUnknown. The order is m.Keys[0], and the database has one method:
// Committed(order string) (bool, error).
//
//	go run ./examples/exercises check
func check(db judge.Orders, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	return pocketmq.TransactionCommit, nil
}
