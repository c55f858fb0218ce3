package namesrv

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/namesrv/routetable"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/protocol"
)

// handleBrokers registers the commands about brokers.
func (s *Server) handleBrokers() {
	node.Handle(s.mux, s.registerBroker, access.Admin)
	node.Handle(s.mux, s.unregisterBroker, access.Admin)
	node.Handle(s.mux, s.brokerHeartbeat, access.Admin)
	node.Handle(s.mux, s.queryDataVersion, access.Admin)
	node.Handle(s.mux, s.mergeBrokerList, access.Admin)
	handleWhenReady(s, s.getClusterInfo, access.Account)
	node.Handle(s.mux, s.getBrokerMemberGroup, access.Admin) // a starting master looks for its slaves
}

func (s *Server) registerBroker(_ context.Context, session *node.Session, q *protocol.RegisterBrokerRequest) (*protocol.RegisterBrokerResponse, error) {
	if host, port, _ := net.SplitHostPort(q.Addr); host == "" || port == "" {
		return nil, protocol.Errorf(protocol.SystemError, "broker %s registers with address %q, not host:port", q.BrokerName, q.Addr)
	}
	if q.BrokerID < 0 {
		return nil, protocol.Errorf(protocol.SystemError, "broker %s registers with ID %d: use 0 for a master, 1 or more for a slave", q.BrokerName, q.BrokerID)
	}
	if e := s.list.current.Load().List[q.BrokerName]; len(e.Changes) > 0 && q.ListDigest != "" { // without the topics that it is about to delete
		own := *q
		own.Topics = slices.DeleteFunc(slices.Clone(q.Topics), func(c protocol.TopicConfig) bool { return e.Deletes(c.Name) })
		q = &own
	}
	var resp *protocol.RegisterBrokerResponse
	var change routetable.Change
	var err error
	if ended := session.Register(func() { resp, change, err = s.table.Register(time.Now(), session.ID, q) }); ended != nil {
		return nil, ended
	}
	s.reportExpired(change.Replaced, "address reused")
	if err != nil {
		s.routesChanged(change.Topics) // a refused broker may have lost its previous ID
		return nil, err
	}
	if change.Displaced != "" {
		s.cfg.Log.Warn("a broker has replaced a connected one in the routes, whose messages clients no longer find; if both run, "+routetable.DistinctNames,
			"broker", q.BrokerName, "id", q.BrokerID, "addr", q.Addr, "replaced", change.Displaced, risk.Stalled())
	}
	if change.Registered {
		s.warmup.brokerRegistered()
		s.joined.Add(1)
		s.cfg.Log.Info("broker registered", "broker", q.BrokerName, "id", q.BrokerID, "addr", q.Addr, "topics", len(q.Topics))
		s.cfg.Events.BrokerRegistered(q.BrokerName, q.BrokerID, q.Addr)
	}
	s.routesChanged(change.Topics)
	s.minIDChanged(change.Min)
	list := s.noteGroup(q.BrokerName, s.registrationSaving(q), func(state *brokerlist.State) {
		if state.Removed && !state.Embedded {
			s.cfg.Log.Warn("a removed broker group has returned, and lacks the changes and revocations since it stopped", "broker", q.BrokerName,
				risk.Unprotected())
		}
		if state.Cluster == "" || state.Removed || q.BrokerID == protocol.MasterID {
			state.Cluster = q.Cluster
			state.Removed = false
			state.CatchesUp = q.ListDigest != ""
		}
	})
	if q.ListDigest != "" && q.ListDigest != list.digest {
		resp.List = list.data
	}
	resp.OrderTopics, _ = s.kv.List(protocol.NamespaceOrderTopic)
	return resp, nil
}

func (s *Server) unregisterBroker(_ context.Context, _ *node.Session, q *protocol.UnregisterBrokerRequest) (*protocol.UnregisterBrokerResponse, error) {
	change := s.table.Unregister(q)
	s.noteDeparture(q.BrokerName, change.Topics)
	s.routesChanged(change.Topics)
	s.minIDChanged(change.Min)
	return &protocol.UnregisterBrokerResponse{}, nil
}

func (s *Server) brokerHeartbeat(_ context.Context, _ *node.Session, q *protocol.BrokerHeartbeatRequest) (*protocol.BrokerHeartbeatResponse, error) {
	if !s.table.Heartbeat(time.Now(), q) {
		s.warmup.brokerReturned()
	}
	return &protocol.BrokerHeartbeatResponse{}, nil
}

func (s *Server) queryDataVersion(_ context.Context, _ *node.Session, q *protocol.QueryDataVersionRequest) (*protocol.QueryDataVersionResponse, error) {
	resp := s.table.DataVersion(time.Now(), q)
	return &resp, nil
}

func (s *Server) getClusterInfo(_ context.Context, _ *node.Session, _ *protocol.GetClusterInfoRequest) (*protocol.GetClusterInfoResponse, error) {
	routed := s.table.ClusterInfo()
	return &protocol.GetClusterInfoResponse{Brokers: routed, Stopped: s.stopped(routed)}, nil
}

func (s *Server) getBrokerMemberGroup(
	_ context.Context, _ *node.Session, q *protocol.GetBrokerMemberGroupRequest,
) (*protocol.GetBrokerMemberGroupResponse, error) {
	return &protocol.GetBrokerMemberGroupResponse{Cluster: q.Cluster, BrokerName: q.BrokerName, Addrs: s.table.Members(q.BrokerName)}, nil
}

// expireLoop drops unresponsive brokers. Java: RouteInfoManager.scanNotActiveBroker.
func (s *Server) expireLoop(ctx context.Context) {
	t := time.NewTimer(s.cfg.ScanDelay)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.settings.scanChanged:
			t.Reset(s.settings.scan.Get())
		case now := <-t.C:
			t.Reset(s.settings.scan.Get())
			if s.gate.Paused() {
				_ = s.gate.Pass(ctx) // skip this scan: waiting heartbeats go first
				continue
			}
			s.reportExpired(s.table.Expire(now), "silent")
		}
	}
}

func (s *Server) reportExpired(expired []routetable.Expired, reason string) {
	for _, e := range expired {
		s.noteDeparture(e.BrokerName, e.Topics)
		s.lost.Add(1)
		s.cfg.Log.Log(s.tasks.Context(), node.LostPeerLevel(s.cfg.Closing), "broker dropped",
			"broker", e.BrokerName, "id", e.ID, "addr", e.Addr, "reason", reason)
		s.cfg.Events.BrokerExpired(e.BrokerName, e.ID, e.Addr, reason)
		s.routesChanged(e.Topics)
		s.minIDChanged(e.Min)
	}
}
