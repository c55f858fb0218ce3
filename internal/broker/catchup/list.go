package catchup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// List returns the broker's copy, also after the broker has stopped.
func (s *Service) List() brokerlist.List {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.list
}

// Refresh reads the list of the name servers.
func (s *Service) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return s.publish(ctx, &protocol.MergeBrokerListRequest{})
}

// HadSlave reports whether a name server has seen a slave beside the group's master. It is for a master with an empty log.
func (s *Service) HadSlave(ctx context.Context) bool {
	return s.Refresh(ctx) == nil && s.List()[s.env.Name].HadSlave
}

// Digest returns that of the broker's copy, for a registration.
func (s *Service) Digest() string { return brokerlist.Digest(s.merge(nil)) }

// Receive merges a name server's list, if it has sent one. It returns the result to it if that has more.
func (s *Service) Receive(ctx context.Context, server protocol.Handler, data []byte) {
	defer s.update(func() { s.state.registration = s.state.registration.afterResponse() })
	theirs, err := brokerlist.Decode(data)
	if own := s.merge(theirs); err == nil && len(data) > 0 && string(own) != string(data) {
		err = s.exchange(ctx, server, &protocol.MergeBrokerListRequest{List: own})
	}
	if err != nil && ctx.Err() == nil {
		s.env.Log.Warn("a name server may lack stopped broker groups or their changes until the next registration", "err", err)
	}
}

// merge adds a list and the broker's own entry to its copy, and returns that encoded.
func (s *Service) merge(theirs brokerlist.List) (data []byte) {
	s.mu.Lock()
	data = s.data
	s.mu.Unlock()
	if len(theirs) == 0 && data != nil {
		return data
	}
	s.update(func() {
		next := s.list.Merge(theirs)
		if own := (brokerlist.State{Cluster: s.env.Cluster, Addr: s.broker.Addr, CatchesUp: true}); s.cfg.Access != nil {
			if !s.cfg.InCluster {
				own.AccessKey = s.cfg.Credentials.AccessKey
			}
			next = next.Merge(next.Set(s.env.Node(), own))
		}
		var err error
		if data, err = next.Encode(); err != nil { // two lists that fit may not fit together
			next = theirs
			data, _ = next.Encode() // it was decoded, or is one entry
		}
		s.list, s.data = next, data
	})
	return data
}

// exchange sends a list to a name server, and merges the response.
func (s *Service) exchange(ctx context.Context, server protocol.Handler, q *protocol.MergeBrokerListRequest) error {
	resp, err := protocol.Call(ctx, server, q)
	if err != nil || bytes.Equal(resp.List, s.merge(nil)) {
		return err
	}
	theirs, err := brokerlist.Decode(resp.List)
	s.merge(theirs)
	return err
}

// publish is exchange with all name servers. It fails unless one has responded.
func (s *Service) publish(ctx context.Context, q *protocol.MergeBrokerListRequest) error {
	var accepted atomic.Bool
	err := s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		err := s.exchange(ctx, server, q)
		accepted.CompareAndSwap(false, err == nil)
		return err
	})
	if accepted.Load() {
		return nil
	}
	return cmp.Or(err, errors.New("the broker has no name server"))
}

// catchUp prefers the broker's own name servers to the list in the request. The sender has dialed a stored
// address, so it may belong to a copy of the cluster.
func (s *Service) catchUp(ctx context.Context, _ *node.Session, q *protocol.CatchUpRequest) (*protocol.CatchUpResponse, error) {
	if len(q.List) == 0 {
		return &protocol.CatchUpResponse{}, s.Refresh(ctx)
	}
	theirs, err := brokerlist.Decode(q.List)
	if err != nil {
		return nil, protocol.Errorf(protocol.InvalidParameter, "%v", err)
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout/2) // the sender waits for peerTimeout
	defer cancel()
	err = s.broker.NameServers(ctx, func(ctx context.Context, server protocol.Handler) error {
		return s.exchange(ctx, server, &protocol.MergeBrokerListRequest{})
	})
	if err != nil && s.knowsAddrs(theirs) {
		s.merge(theirs)
	}
	return &protocol.CatchUpResponse{}, nil
}

// knowsAddrs reports whether a list has every master at the address that the broker knows. A copy's run elsewhere.
func (s *Service) knowsAddrs(theirs brokerlist.List) bool {
	own := s.List()
	for key, e := range theirs {
		if s.isOther(key, e) && e.Addr != own[key].Addr {
			return false
		}
	}
	return true
}

// others returns the other broker groups of the cluster, sorted.
func (s *Service) others(list brokerlist.List) (keys []string) {
	for key, e := range list {
		if s.isOther(key, e) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// isOther reports whether an entry is another broker group of the cluster. Only its own Cluster can read an unconfigured one.
func (s *Service) isOther(key string, e brokerlist.Entry) bool {
	readable := !e.Unconfigured || e.Embedded && s.cfg.InCluster
	return brokerlist.IsGroup(key) && key != s.env.Name && e.Cluster == s.env.Cluster && !e.Removed && readable
}
