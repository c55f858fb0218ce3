package consume

import (
	"maps"
	"slices"
	"sync"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// Owners remembers which of a Cluster's consumers last held each queue, to name the former owner at a
// reassignment. It forgets a group whose consumers are all closed. The zero value is ready to use.
type Owners struct {
	mu     sync.Mutex // guards groups; a leaf
	groups map[string]map[message.Queue]Owner
}

// Owner is a consumer.
type Owner struct {
	Client string
	Closed func() bool
}

// Owner returns the consumer as an Owner.
func (c *Consumer) Owner() Owner {
	return Owner{c.ID(), func() bool { return c.Life.State() > node.Running }}
}

// Move is the reassignment of queues from one consumer.
type Move struct {
	From   string
	Queues []message.Queue
	Reason string // "joined", "left", or Rebalanced.Reason
}

// Record notes a consumer's new assignment, and returns the queues that it took from others,
// sorted by their former owner.
func (o *Owners) Record(group string, to Owner, r Rebalanced) (moves []Move) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.groups == nil {
		o.groups = make(map[string]map[message.Queue]Owner)
	}
	owners := o.groups[group]
	if owners == nil {
		maps.DeleteFunc(o.groups, func(_ string, other map[message.Queue]Owner) bool { return allClosed(other) })
		owners = make(map[message.Queue]Owner)
		o.groups[group] = owners
	}
	byOwner := make(map[string]Move)
	for _, q := range r.After {
		from, known := owners[q]
		if q.QueueID < 0 || slices.Contains(r.Before, q) {
			continue // popped by all members, or not new: its next owner may already have recorded it
		}
		owners[q] = to
		if !known || from.Client == to.Client {
			continue
		}
		move := Move{from.Client, append(byOwner[from.Client].Queues, q), r.Reason}
		if from.Closed() {
			move.Reason = "left"
		} else if r.Reason == starting.String() {
			move.Reason = "joined"
		}
		byOwner[from.Client] = move
	}
	if r.Reason == subscribed.String() && len(r.After) == 0 { // the topic may never be used again
		maps.DeleteFunc(owners, func(q message.Queue, of Owner) bool { return q.Topic == r.Topic && of.Client == to.Client })
	}
	for _, from := range slices.Sorted(maps.Keys(byOwner)) {
		moves = append(moves, byOwner[from])
	}
	return moves
}

func allClosed(owners map[message.Queue]Owner) bool {
	for _, owner := range owners {
		if !owner.Closed() {
			return false
		}
	}
	return true
}
