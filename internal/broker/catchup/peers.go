package catchup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	visitTimeout = 3 * time.Second // of a visit to another broker
	peerTimeout  = time.Second     // likewise, while a request or the start waits for it
)

// Visitor talks to the master of a broker group.
type Visitor = func(ctx context.Context, group string, master protocol.Handler) error

// routed returns the broker groups of the cluster, once for each name server that responds.
func (s *Service) routed(ctx context.Context) (groups []protocol.BrokerData, _ error) {
	var mu sync.Mutex // guards groups
	err := s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		resp, err := protocol.Call(ctx, server, &protocol.GetClusterInfoRequest{})
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			groups = append(groups, resp.Brokers...)
		}
		return err
	})
	return slices.DeleteFunc(groups, func(b protocol.BrokerData) bool { return b.Cluster != s.env.Cluster }), err
}

// VisitMasters calls visit concurrently for the masters of the cluster's other broker groups,
// except those for which skip, if not nil, reports true.
func (s *Service) VisitMasters(ctx context.Context, skip func(group string) bool, visit Visitor) error {
	groups, err := s.routed(ctx)
	addrs := make(map[string]string)
	for _, b := range groups {
		if addr := b.Addrs[protocol.MasterID]; addr != "" && b.BrokerName != s.env.Name && (skip == nil || !skip(b.BrokerName)) {
			addrs[b.BrokerName] = addr
		}
	}
	return errors.Join(err, s.visit(ctx, addrs, visit))
}

// visit calls f concurrently for some brokers, by the keys of their entries.
func (s *Service) visit(ctx context.Context, addrs map[string]string, f Visitor) error {
	return node.Each(slices.Collect(maps.Keys(addrs)), func(key string) error {
		ctx, cancel := context.WithTimeout(ctx, visitTimeout)
		defer cancel()
		to := protocol.Dial{Node: s.env.Node(), Addr: addrs[key], Cluster: s.env.Cluster, Broker: brokerlist.GroupOf(key)}
		conn, err := s.broker.Transport.DialBroker(ctx, to)
		if err == nil {
			defer conn.Close()
			err = f(ctx, key, protocol.FromBrokerConn(conn))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
		return nil
	})
}

// visitListed is visit for the last addresses of the matching entries, which may have stopped.
func (s *Service) visitListed(ctx context.Context, match func(key string) bool, f Visitor) error {
	addrs := make(map[string]string)
	list := s.List()
	for key, e := range list {
		mayRun := e.Addr != "" && !list[brokerlist.GroupOf(key)].Unconfigured
		if match(key) && mayRun && e.Cluster == s.env.Cluster {
			addrs[key] = e.Addr
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return s.visit(ctx, addrs, f)
}

// notify sends the list to the brokers of the matching entries. One that it does not reach gets it by registering.
func (s *Service) notify(ctx context.Context, match func(key string) bool) {
	q := &protocol.CatchUpRequest{List: s.merge(nil)}
	_ = s.visitListed(ctx, match, func(ctx context.Context, _ string, broker protocol.Handler) error {
		_, err := protocol.Call(ctx, broker, q)
		return err
	})
}
