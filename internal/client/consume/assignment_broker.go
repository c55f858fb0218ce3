package consume

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// fromBrokers queries the topic's brokers for this member's assignment, and records in rd which
// queues are popped. Java: RebalanceImpl.getRebalanceResultFromBroker.
//
// Differs: Java queries one broker. A broker added after the mode was set does not know it, so
// here all are queried and POP wins. That keeps the members in one mode.
func (al *allocator) fromBrokers(ctx context.Context, rd *round, route *client.Route) ([]message.Queue, error) {
	var resp *protocol.QueryAssignmentResponse
	var errs []error
	for _, b := range route.Brokers {
		errs = append(errs, al.brokers.callInRound(ctx, rd, b.BrokerName, func(ctx context.Context, conn protocol.Conn) error {
			one, err := protocol.Call(ctx, conn, &protocol.QueryAssignmentRequest{
				Group: al.cfg.Group, Topic: route.Topic, ClientID: al.cfg.ClientID, Strategy: al.cfg.Strategy.Name(), Model: al.cfg.Model,
			})
			switch {
			case err != nil:
			case !one.Decided:
				return protocol.Errorf(protocol.SystemError, "%s lacks the route or the strategy %s", b.BrokerName, al.cfg.Strategy.Name())
			case assignsPop(one) && !assignsPop(resp), !assignsPop(resp) && (resp == nil || b.BrokerName == al.lister):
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
