package rebalance

import (
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Averagely gives each member one contiguous block of the sorted queues; the
// first members of the sorted list get one queue more when the numbers do not
// divide: 8 queues among 3 members are 3, 3 and 2. It is the default.
//
// A member that joins or leaves moves the blocks of all members after it.
// Members beyond the number of queues hold none. Name is "AVG".
// Java: AllocateMessageQueueAveragely.
var Averagely Strategy = averagely{}

type averagely struct{}

func (averagely) Name() string { return "AVG" }

func (s averagely) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	return s.ShareAt(slices.Index(members, self), len(members), queues), nil
}

// ShareAt is Allocate for the member with index i. Consumers use it to do without the list.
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
