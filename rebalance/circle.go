package rebalance

import (
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// AveragelyByCircle deals the sorted queues out to the sorted members one by
// one, as cards: 8 queues among 3 members are 0 3 6, 1 4 7 and 2 5. The numbers
// are those of Averagely; each member's queues are spread over the brokers.
//
// A member that joins or leaves changes nearly everybody's share. Members
// beyond the number of queues hold none. Name is "AVG_BY_CIRCLE".
// Java: AllocateMessageQueueAveragelyByCircle.
var AveragelyByCircle Strategy = averagelyByCircle{}

type averagelyByCircle struct{}

func (averagelyByCircle) Name() string { return "AVG_BY_CIRCLE" }

func (s averagelyByCircle) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	return s.ShareAt(slices.Index(members, self), len(members), queues), nil
}

// ShareAt is Allocate for the member with index i. Consumers use it to do without the list.
func (averagelyByCircle) ShareAt(i, members int, queues []message.Queue) []message.Queue {
	if i < 0 || i >= min(members, len(queues)) {
		return nil
	}
	share := make([]message.Queue, (len(queues)-i-1)/members+1)
	for n := range share {
		share[n] = queues[i+n*members]
	}
	return share
}
