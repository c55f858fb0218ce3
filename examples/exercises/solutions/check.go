package main

import (
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// check rolls back only an order that can no longer commit. It reads the clock before the database,
// or the order could commit between the two.
func check(db judge.Orders, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	expired := time.Since(m.BornTime) > judge.TransactionTimeout
	switch committed, err := db.Committed(m.Keys[0]); {
	case err != nil:
		return pocketmq.TransactionUnknown, err
	case committed:
		return pocketmq.TransactionCommit, nil
	case expired:
		return pocketmq.TransactionRollback, nil
	}
	return pocketmq.TransactionUnknown, nil
}
