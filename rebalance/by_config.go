package rebalance

import (
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// ByConfig returns a strategy that assigns exactly these queues, regardless of the other
// members. Each member has its own list, and the caller must avoid gaps and overlaps
// between the lists. The queues of a member that fails are not reassigned.
//
// Allocate ignores its arguments and never fails. It returns the whole list in the order
// given, or nil if it is empty. A consumer of several topics lists the queues of all of
// them, and for each topic uses those that exist. Its Name is "CONFIG". Java:
// AllocateMessageQueueByConfig.
func ByConfig(queues ...message.Queue) Strategy {
	return byConfig{slices.Clone(queues)}
}

type byConfig struct {
	queues []message.Queue // immutable
}

func (byConfig) Name() string { return "CONFIG" }

func (s byConfig) Allocate(string, string, []message.Queue, []string) ([]message.Queue, error) {
	return slices.Clone(s.queues), nil
}
