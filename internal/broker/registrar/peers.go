package registrar

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// VisitMasters calls visit concurrently for the masters of the cluster's other broker groups,
// except those for which skip, if not nil, reports true.
func (r *Registrar) VisitMasters(ctx context.Context, skip func(group string) bool, visit func(ctx context.Context, group string, master protocol.Handler) error) error {
	if err := r.turn.LockContext(ctx); err != nil {
		return err
	}
	addrs := make(map[string]string)
	var listErr error
	for l := range slices.Chunk(r.links, 1) {
		listErr = errors.Join(listErr, r.callAll(ctx, l, Timeout, func(ctx context.Context, l *link) error {
			resp, err := protocol.Call(ctx, l.conn, &protocol.GetClusterInfoRequest{})
			if err != nil {
				return err
			}
			for _, b := range resp.Brokers {
				if addr := b.Addrs[protocol.MasterID]; addr != "" && b.Cluster == r.env.Cluster && b.BrokerName != r.env.Name {
					addrs[b.BrokerName] = addr
				}
			}
			return nil
		}))
	}
	r.turn.Unlock()
	maps.DeleteFunc(addrs, func(group, _ string) bool { return skip != nil && skip(group) })
	return errors.Join(listErr, node.Each(slices.Collect(maps.Keys(addrs)), func(group string) error {
		ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
		defer cancel()
		conn, err := r.cfg.Transport.DialBroker(ctx, protocol.Dial{Node: r.env.Node(), Addr: addrs[group], Cluster: r.env.Cluster, Broker: group})
		if err == nil {
			defer conn.Close()
			err = visit(ctx, group, protocol.FromBrokerConn(conn))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", group, err)
		}
		return nil
	}))
}
