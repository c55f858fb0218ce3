package rebalance

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Sticky gives even shares, like Averagely, and moves few queues when members join or
// leave. Each pair of a queue and a member has a score, a hash of the two names. Pairs are
// matched in the order of their scores, and a member with a full share takes no more.
//
// Unlike Kafka's sticky assignor it does not know who holds a queue, so a few queues also
// move between members that stay. A call hashes and sorts queues × members pairs. Name is
// "STICKY". RocketMQ has no equivalent, so all members must be PocketMQ's consumers.
var Sticky Strategy = sticky{}

type sticky struct{}

func (sticky) Name() string { return "STICKY" }

func (sticky) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	type pair struct {
		score         uint64
		queue, member int
	}
	pairs := make([]pair, 0, len(queues)*len(members))
	for q, queue := range queues {
		name := []byte(queue.String())
		for m, member := range members {
			sum := sha256.Sum256(append(name, member...))
			pairs = append(pairs, pair{binary.BigEndian.Uint64(sum[:]), q, m})
		}
	}
	slices.SortFunc(pairs, func(a, b pair) int { return cmp.Or(cmp.Compare(b.score, a.score), a.queue-b.queue, a.member-b.member) })

	size, larger := len(queues)/len(members), len(queues)%len(members) // larger members get size+1
	me := slices.Index(members, self)
	assigned, held := make([]bool, len(queues)), make([]int, len(members))
	var share []message.Queue
	for _, p := range pairs {
		if assigned[p.queue] || held[p.member] > size || held[p.member] == size && larger == 0 {
			continue
		}
		if held[p.member] == size {
			larger--
		}
		assigned[p.queue] = true
		if held[p.member]++; p.member == me {
			share = append(share, queues[p.queue])
		}
	}
	slices.SortFunc(share, message.Queue.Compare)
	return share, nil
}
