package main

import (
	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// biller is the state of one consumer process. A crash loses it.
//
//	go run ./examples/exercises charge
type biller struct{}

func newBiller() judge.Biller { return &biller{} }

// Charge handles one message. After an error it is delivered again. The database has these methods:
//
//	Pay(order string) error
//	Has(key string) (bool, error)
//	Put(key string) error
//	Transaction(f func() error) error
func (b *biller) Charge(db judge.Database, m *pocketmq.MessageExt) error {
	return db.Pay(m.Keys[0])
}
