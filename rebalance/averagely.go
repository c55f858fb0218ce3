package rebalance

import (
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Averagely assigns each member one contiguous block of the sorted queues. If the queues do
// not divide evenly, the first members get one more: 8 queues among 3 members gives 3, 3
// and 2. It is the default strategy.
//
// When a member joins or leaves, the blocks of all later members move. Members beyond the
// number of queues get none. Its Name is "AVG". Java: AllocateMessageQueueAveragely.
var Averagely Strategy = averagely{}

type averagely struct{}

func (averagely) Name() string { return "AVG" }

func (s averagely) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	return s.ShareAt(slices.Index(members, self), len(members), queues), nil
}

// ShareAt is Allocate for the member at index i. Consumers use it to avoid building the
// member list.
func (averagely) ShareAt(i, members int, queues []message.Queue) []message.Queue {
	if i < 0 || i >= members {
		return nil
	}
	size, extra := len(queues)/members, len(queues)%members
	start := i*size + min(i, extra)
	if i < extra {
		size++
	}
	return slices.Clone(queues[start : start+size : start+size])
}
