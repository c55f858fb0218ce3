package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq"
)

// allocate is rendezvous hashing with a limit per member. A queue's ranking of two members does not
// depend on the others, so it moves only to a newcomer, from a leaver, or because of the limit.
func allocate(self string, queues []pocketmq.MessageQueue, members []string) []pocketmq.MessageQueue {
	limit := (len(queues) + len(members) - 1) / len(members)
	shares := make(map[string][]pocketmq.MessageQueue)
	for _, q := range queues {
		withRoom := slices.DeleteFunc(slices.Clone(members), func(m string) bool { return len(shares[m]) == limit })
		owner := slices.MaxFunc(withRoom, func(a, b string) int { return bytes.Compare(weight(q, a), weight(q, b)) })
		shares[owner] = append(shares[owner], q)
	}
	return shares[self]
}

func weight(q pocketmq.MessageQueue, member string) []byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %s", q.BrokerName, q.QueueID, member))
	return sum[:]
}
