package rebalance

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pocketmq/pocketmq/message"
)

// Strategy computes which of a topic's queues are assigned to a member of a consumer group.
// All members must use the same strategy. An implementation must be a pure function of its
// arguments, be safe for concurrent use, and not block.
//
// A consumer calls Allocate for itself in every rebalance. To [Verify] a custom strategy,
// it also calls it for the other members whenever the queues or members change. Java:
// AllocateMessageQueueStrategy.
type Strategy interface {
	// Name returns the strategy's name for configurations and reports. Built-in strategies
	// use RocketMQ's names.
	Name() string

	// Allocate returns the queues assigned to the member with client id self. The caller
	// owns the result. If self is not in members, the result is empty and the error nil.
	//
	// Allocate neither sorts nor modifies its arguments, as in RocketMQ. The caller sorts
	// queues with [message.Queue.Compare] and members with [SortMembers], so that all
	// members use the same order.
	Allocate(group, self string, queues []message.Queue, members []string) ([]message.Queue, error)
}

// ErrInvalidArguments reports that Allocate was called with an empty self, no queues or no
// members, or that the strategy was created with invalid arguments. Java:
// AbstractAllocateMessageQueueStrategy.check throws IllegalArgumentException.
var ErrInvalidArguments = errors.New("rebalance: invalid arguments")

// check refuses arguments from which no assignment can be computed.
func check(group, self string, queues []message.Queue, members []string) error {
	switch {
	case self == "":
		return fmt.Errorf("%w: group %q: the member's own client id is empty", ErrInvalidArguments, group)
	case len(queues) == 0:
		return fmt.Errorf("%w: group %q: no queues to assign; wait until the topic has a route", ErrInvalidArguments, group)
	case len(members) == 0:
		return fmt.Errorf("%w: group %q: no members; wait until a broker has returned the member list", ErrInvalidArguments, group)
	}
	return nil
}

// BuiltIn reports whether s, and its inner strategy if it has one, comes from this package.
// Such a strategy needs no [Verify]. It returns false for nil.
func BuiltIn(s Strategy) bool {
	switch s := s.(type) {
	case averagely, averagelyByCircle, sticky, *consistentHash, machineRoom, byConfig:
		return true
	case machineRoomNearby:
		return BuiltIn(s.inner)
	}
	return false
}

// Diff compares the queues that a member holds with its new assignment. revoked lists the
// queues to release, in the order of held. added lists the queues to acquire, in the order
// of assigned. Duplicates count once. Diff does not modify its arguments, and the caller
// owns the results.
func Diff(held, assigned []message.Queue) (revoked, added []message.Queue) {
	return without(held, assigned), without(assigned, held)
}

// without returns the queues of a that are not in b, each once.
func without(a, b []message.Queue) []message.Queue {
	if slices.Equal(a, b) {
		return nil
	}
	skip := make(map[message.Queue]struct{}, len(a)+len(b))
	for _, q := range b {
		skip[q] = struct{}{}
	}
	var rest []message.Queue
	for _, q := range a {
		if _, ok := skip[q]; !ok {
			skip[q] = struct{}{}
			rest = append(rest, q)
		}
	}
	return rest
}

// SortMembers sorts client ids in place, in the order that every client of a
// group uses. Java: Collections.sort of the ids.
func SortMembers(members []string) { slices.SortFunc(members, compareNames) }

// compareNames orders client ids and rooms like topic and broker names. All clients in a
// group must agree on this order.
func compareNames(a, b string) int {
	return message.Queue{Topic: a}.Compare(message.Queue{Topic: b})
}
