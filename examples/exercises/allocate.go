package main

import (
	"slices"

	"github.com/pocketmq/pocketmq"
)

// allocate returns the queues of the member whose client ID is self. A queue has a BrokerName and a QueueID.
//
//	go run ./examples/exercises allocate
func allocate(self string, queues []pocketmq.MessageQueue, members []string) []pocketmq.MessageQueue {
	var own []pocketmq.MessageQueue
	for i := slices.Index(members, self); i < len(queues); i += len(members) {
		own = append(own, queues[i])
	}
	return own
}
