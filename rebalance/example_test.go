package rebalance_test

import (
	"fmt"
	"log"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/rebalance"
)

// A third consumer joins a group. Each consumer computes only its own assignment, and every
// queue still has exactly one owner.
func Example() {
	var queues []message.Queue
	for id := range 8 {
		queues = append(queues, message.Queue{Topic: "orders", BrokerName: "broker-a", QueueID: id})
	}
	held := make(map[string][]message.Queue)
	for _, members := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		fmt.Println("members", members)
		for _, self := range members {
			assigned, err := rebalance.Averagely.Allocate("billing", self, queues, members)
			if err != nil {
				log.Fatal(err)
			}
			revoked, added := rebalance.Diff(held[self], assigned)
			held[self] = assigned
			fmt.Println(self, "releases", ids(revoked), "acquires", ids(added), "holds", ids(assigned))
		}
	}
	// Output:
	// members [a b]
	// a releases [] acquires [0 1 2 3] holds [0 1 2 3]
	// b releases [] acquires [4 5 6 7] holds [4 5 6 7]
	// members [a b c]
	// a releases [3] acquires [] holds [0 1 2]
	// b releases [6 7] acquires [3] holds [3 4 5]
	// c releases [] acquires [6 7] holds [6 7]
}

func ids(queues []message.Queue) (list []int) {
	for _, q := range queues {
		list = append(list, q.QueueID)
	}
	return list
}
