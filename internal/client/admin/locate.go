package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// FindMessage takes both kinds of ID. They look alike, and a producer's ID read as an offset ID
// names an arbitrary host, so only registered brokers are dialled. topic limits the search for a producer's ID.
func (a *Admin) FindMessage(ctx context.Context, topic, id string) (*message.Ext, error) {
	groups, err := a.BrokerGroups(ctx)
	if err != nil {
		return nil, err
	}
	host, position, malformed := message.ParseOffsetMsgID(id)
	host = netip.AddrPortFrom(host.Addr().Unmap(), host.Port())
	var notFound error
	if !slices.ContainsFunc(groups, func(g protocol.BrokerData) bool { return slices.Contains(replicasOf(g).addrs, host.String()) }) {
		var m *message.Ext
		if m, notFound = a.messageInTopics(ctx, topic, id); malformed != nil || !errors.Is(notFound, protocol.ErrNotFound) {
			return m, notFound
		}
	}
	m, err := a.Locate(ctx, host, position, false)
	if err != nil {
		return nil, cmp.Or(notFound, err)
	}
	return m, nil
}

// messageInTopics is MessageByUniqueKey, with "" in every topic.
func (a *Admin) messageInTopics(ctx context.Context, topic, id string) (*message.Ext, error) {
	if topic != "" {
		return a.MessageByUniqueKey(ctx, topic, id)
	}
	topics, failure := a.ClusterTopics(ctx, false)
	if failure != nil {
		return nil, fmt.Errorf("without a topic all topics are listed: %w", failure)
	}
	for _, topic := range topics {
		if m, err := a.MessageByUniqueKey(ctx, topic, id); err == nil || ctx.Err() != nil {
			return m, err
		} else if !errors.Is(err, protocol.ErrNotFound) {
			failure = cmp.Or(failure, err)
		}
	}
	return nil, fmt.Errorf("found no message in %d topic(s): %w", len(topics), cmp.Or(failure, protocol.ErrNotFound))
}

// Locate finds the record that host stored at a position. Replicas have it at the same
// position, with the same store host. They are queried once host has failed or is slow.
// An unregistered host is dialled only with anyHost.
func (a *Admin) Locate(ctx context.Context, host netip.AddrPort, position int64, anyHost bool) (*message.Ext, error) {
	ctx, cancel := a.limit(ctx)
	defer cancel()
	origin, others := a.possibleHolders(ctx, host.String())
	ctx, found := context.WithCancel(ctx)
	defer found()
	patience, widen := withShare(ctx, 3)
	defer widen()
	var originErr error // explains a failure better than those of the others
	results, _ := onMasters(ctx, append(others, origin), func(ctx context.Context, b master) (*message.Ext, error) {
		if b != origin {
			<-patience.Done()
			if ctx.Err() != nil {
				return nil, nil
			}
		}
		m, err := (*message.Ext)(nil), protocol.ErrNotFound
		if anyHost || b.name != "" {
			m, err = a.view(ctx, *b.addr, host, position)
		}
		if err == nil {
			m.Queue.BrokerName = b.name
			found()
		} else if b == origin {
			originErr = err
			widen()
		}
		return m, nil
	})
	for _, result := range results {
		if result.value != nil {
			return result.value, nil
		}
	}
	return nil, originErr
}

// possibleHolders returns the broker at addr and the other members of its broker group.
// If addr is not registered, its group is unknown, and others are all brokers.
func (a *Admin) possibleHolders(ctx context.Context, addr string) (origin master, others []master) {
	ctx, cancel := withShare(ctx, 2)
	defer cancel()
	groups, err := a.client.ClusterInfo(ctx)
	if err != nil {
		a.cfg.Log.Debug("broker name lookup failed", "addr", addr, "err", err)
	}
	origin.addr = &addr
	for _, b := range groups {
		for _, member := range b.Addrs {
			if member == addr {
				origin.name = b.BrokerName
			} else if a.inCluster(b) {
				others = append(others, master{b.BrokerName, &member})
			}
		}
	}
	return origin, slices.DeleteFunc(others, func(b master) bool { return origin.name != "" && b.name != origin.name })
}

// view queries the broker at addr for the record that host stored at a position.
func (a *Admin) view(ctx context.Context, addr string, host netip.AddrPort, position int64) (*message.Ext, error) {
	resp, err := client.Call(ctx, a.client, addr, &protocol.ViewMessageRequest{Position: position})
	switch {
	case errors.Is(err, protocol.ErrNotFound):
		return nil, fmt.Errorf("%w; the message has expired or was never stored there", err)
	case err != nil:
		return nil, err
	}
	m, err := a.codec.DecodeExt(resp.Record, "", "")
	if err == nil && (m.CommitLogOffset != position || m.StoreHost != host) {
		return nil, fmt.Errorf("the broker at %v has message %s at that position: %w", addr, m.OffsetMsgID, protocol.ErrNotFound)
	}
	return m, err
}
