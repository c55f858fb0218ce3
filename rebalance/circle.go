package rebalance

import (
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// AveragelyByCircle assigns the sorted queues to the sorted members round-robin: 8 queues
// among 3 members gives 0 3 6, 1 4 7 and 2 5. Each member gets as many queues as with
// [Averagely], but spread over the brokers.
//
// When a member joins or leaves, nearly every assignment changes. Members beyond the number
// of queues get none. Its Name is "AVG_BY_CIRCLE". Java:
// AllocateMessageQueueAveragelyByCircle.
var AveragelyByCircle Strategy = averagelyByCircle{}

type averagelyByCircle struct{}

func (averagelyByCircle) Name() string { return "AVG_BY_CIRCLE" }

func (s averagelyByCircle) Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error) {
	if err := check(group, self, queues, members); err != nil {
		return nil, err
	}
	return s.ShareAt(slices.Index(members, self), len(members), queues), nil
}

// ShareAt is Allocate for the member at index i. Consumers use it to avoid building the
// member list.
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
