package rebalance

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Sticky assigns queues evenly, like [Averagely], and moves few of them when members join
// or leave. It scores each pair of a queue and a member by hashing their names. It then
// matches pairs in score order, skipping members that have enough queues.
//
// Unlike Kafka's sticky assignor it does not know the current owners, so a few queues also
// move between members that stay. A call hashes and sorts queues × members pairs. Its Name
// is "STICKY". RocketMQ has no equivalent, so all members must be PocketMQ consumers.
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
		held[p.member]++
		if p.member == me {
			share = append(share, queues[p.queue])
		}
	}
	slices.SortFunc(share, message.Queue.Compare)
	return share, nil
}
