package consume

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// brokerShare asks the topic's brokers for this member's share, and notes in rd which of
// the queues are popped. Java: RebalanceImpl.getRebalanceResultFromBroker.
//
// Differs: Java asks one broker. A broker added after the mode was set does not know it,
// so here all are asked and POP wins, which keeps the members in one mode.
func (r *run) brokerShare(ctx context.Context, rd *round, route *client.Route) ([]message.Queue, error) {
	var resp *protocol.QueryAssignmentResponse
	var errs []error
	for _, b := range route.Brokers {
		errs = append(errs, r.brokers.callInRound(ctx, rd, b.BrokerName, func(ctx context.Context, conn protocol.Conn) error {
			one, err := protocol.Call(ctx, conn, &protocol.QueryAssignmentRequest{
				Group: r.cfg.Group, Topic: route.Topic, ClientID: r.cfg.ClientID, Strategy: r.cfg.Strategy.Name(), Model: r.cfg.Model,
			})
			switch {
			case err != nil:
			case !one.Decided:
				return protocol.Errorf(protocol.SystemError, "%s lacks the route or the strategy %s", b.BrokerName, r.cfg.Strategy.Name())
			case assignsPop(one) && !assignsPop(resp), !assignsPop(resp) && (resp == nil || b.BrokerName == r.lister):
				resp = one
			}
			return err
		}))
	}
	if resp == nil {
		return nil, fmt.Errorf("no assignment from a broker: %w", joinErrors(errs...))
	}
	share := make([]message.Queue, len(resp.Assignments))
	for i, a := range resp.Assignments {
		share[i], rd.popped[a.Queue] = a.Queue, a.Pop
	}
	return share, nil
}

func assignsPop(resp *protocol.QueryAssignmentResponse) bool {
	return resp != nil && len(resp.Assignments) > 0 && resp.Assignments[0].Pop
}

// pops reports whether q of this round's share is read with POP.
func (r *run) pops(rd *round, q message.Queue, sub subscription) bool {
	return !sub.internal && r.cfg.Pop || rd.popped[q]
}

// inOtherMode returns the held queues of share that have changed between pull and POP.
func (r *run) inOtherMode(rd *round, share []message.Queue, sub subscription) (changed []message.Queue) {
	r.table.mu.Lock()
	defer r.table.mu.Unlock()
	for _, q := range share {
		if h := r.table.held[q]; h != nil && (h.pop != nil) != r.pops(rd, q, sub) {
			changed = append(changed, q)
		}
	}
	return changed
}
