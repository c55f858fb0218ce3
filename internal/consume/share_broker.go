package consume

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// brokerShare asks the broker that has just listed this member for its share of a topic.
// It notes in rd which of the queues are popped. Java: RebalanceImpl.getRebalanceResultFromBroker.
func (r *run) brokerShare(ctx context.Context, rd *round, topic string) ([]message.Queue, error) {
	var resp *protocol.QueryAssignmentResponse
	err := r.callInRound(ctx, rd, r.lister, func(ctx context.Context, conn protocol.Conn) (err error) {
		resp, err = protocol.Call(ctx, conn, &protocol.QueryAssignmentRequest{
			Group: r.cfg.Group, Topic: topic, ClientID: r.cfg.ClientID, Strategy: r.cfg.Strategy.Name(), Model: r.cfg.Model,
		})
		return err
	})
	switch {
	case err != nil:
		return nil, fmt.Errorf("assignment from %s: %w", r.lister, err)
	case !resp.Decided:
		return nil, fmt.Errorf("%s gives no assignment: it lacks the route or the strategy %s", r.lister, r.cfg.Strategy.Name())
	}
	share := make([]message.Queue, len(resp.Assignments))
	for i, a := range resp.Assignments {
		share[i], rd.popped[a.Queue] = a.Queue, a.Pop
	}
	return share, nil
}

// pops reports whether q of this round's share is read with POP.
func (r *run) pops(rd *round, q message.Queue, sub subscription) bool {
	return !sub.internal && r.cfg.Pop || rd.popped[q]
}

// inOtherMode returns the held queues of share that have changed between pull and POP.
func (r *run) inOtherMode(rd *round, share []message.Queue, sub subscription) (changed []message.Queue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, q := range share {
		if h := r.held[q]; h != nil && (h.pop != nil) != r.pops(rd, q, sub) {
			changed = append(changed, q)
		}
	}
	return changed
}
