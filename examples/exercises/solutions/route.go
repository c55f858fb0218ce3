package main

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/exercises/internal/judge"
)

type router struct {
	last map[string]judge.Queue // by customer; Next is the offset of its last message
}

func newRouter() judge.Router { return &router{last: make(map[string]judge.Queue)} }

// Route keeps a customer on its queue until the consumer has finished its last message. After that
// any queue keeps the order, so it takes the shortest. An index would not do: new queues shift it.
func (r *router) Route(customer string, queues []judge.Queue) pocketmq.MessageQueue {
	last := r.last[customer]
	q := slices.MinFunc(queues, func(a, b judge.Queue) int { return cmp.Compare(a.Next-a.Consumed, b.Next-b.Consumed) })
	for _, old := range queues {
		if old.MessageQueue == last.MessageQueue && old.Consumed <= last.Next {
			q = old
		}
	}
	r.last[customer] = q
	return q.MessageQueue
}
