package main

import (
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

type biller struct{}

func newBiller() judge.Biller { return &biller{} }

// Charge deduplicates by the order, because a repeated send has another message ID and offset. The
// lookup is inside the transaction, or two processes could both miss the key.
func (b *biller) Charge(db judge.Database, m *pocketmq.MessageExt) error {
	order := m.Keys[0]
	return db.Transaction(func() error {
		if paid, err := db.Has(order); paid || err != nil {
			return err
		}
		if err := db.Put(order); err != nil {
			return err
		}
		return db.Pay(order)
	})
}
