package main

import (
	"hash/crc32"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

// router is the state of the producer.
//
//	go run ./examples/exercises route
type router struct{}

func newRouter() judge.Router { return &router{} }

// Route returns the queue for a customer's next message. queues is sorted by broker and queue ID,
// and each has a MessageQueue and the offsets Next and Consumed.
func (r *router) Route(customer string, queues []judge.Queue) pocketmq.MessageQueue {
	return queues[crc32.ChecksumIEEE([]byte(customer))%uint32(len(queues))].MessageQueue
}
