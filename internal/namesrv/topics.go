package namesrv

import (
	"context"
	"maps"
	"slices"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/namesrv/routetable"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// handleTopics registers the commands about topics and their routes.
func (s *Server) handleTopics() {
	handleWhenReady(s, s.getRoute, s.mayLookUp)
	handleWhenReady(s, s.getAbsentBrokers, access.Account)
	handleWhenReady(s, s.getAllTopics, access.Admin)
	handleWhenReady(s, s.getTopicsByCluster, access.Admin)
	handleWhenReady(s, s.getSystemTopics, access.Admin)
	handleWhenReady(s, s.getUnitTopics, access.Admin)
	handleWhenReady(s, s.registerTopic, access.Admin)
	handleWhenReady(s, s.deleteTopic, access.Admin)
	handleWhenReady(s, s.wipeWritePerm, access.Admin)
	handleWhenReady(s, s.addWritePerm, access.Admin)
}

// mayLookUp gives an existing route to anyone, as RocketMQ does. Official clients report
// every failed lookup as a missing topic, but show a broker's denial. Without a route no
// broker would tell a client that it lacks access, so the name server does.
func (s *Server) mayLookUp(c *access.Caller, q protocol.Request) error {
	if topic := s.resolve(q.Info().Topic); s.table.HasTopic(topic) || c.Known() && topic == message.AutoCreateTopic || c.Unverifiable() {
		return access.ErrAllowAnyone
	}
	return access.DescribeTopic(c, q)
}

// resolve returns the topic whose route a lookup gets.
//
// Differs: RocketMQ 5 does not know the old name of the template.
func (s *Server) resolve(topic string) string {
	if topic == apache.OldTemplate && !s.cfg.Strict && !s.table.HasTopic(topic) {
		return message.AutoCreateTopic
	}
	return topic
}

func (s *Server) getRoute(_ context.Context, _ *node.Session, q *protocol.GetRouteRequest) (*protocol.GetRouteResponse, error) {
	route, ok := s.table.Route(s.resolve(q.Topic))
	if !ok {
		return nil, protocol.Errorf(protocol.TopicNotExist, "No topic route info in name server for the topic: %s", q.Topic)
	}
	if q.Zone != "" {
		route = routetable.InZone(route, q.Zone)
	}
	if s.settings.orderConf.Load() {
		route.OrderConf, _ = s.kv.Get(protocol.NamespaceOrderTopic, q.Topic)
		if route.OrderConf == "" && q.Zone == "" {
			route.OrderConf = s.table.KeyedQueues(q.Topic, func() map[string]int {
				queues := s.absent(q.Topic, false)
				maps.DeleteFunc(queues, func(_ string, n int) bool { return n == 0 })
				return queues
			})
		}
	}
	return &protocol.GetRouteResponse{Route: route}, nil
}

func (s *Server) getAbsentBrokers(_ context.Context, _ *node.Session, q *protocol.GetAbsentBrokersRequest) (*protocol.GetAbsentBrokersResponse, error) {
	return &protocol.GetAbsentBrokersResponse{BrokerNames: slices.Sorted(maps.Keys(s.absent(q.Topic, q.Possibly)))}, nil
}

func (s *Server) getAllTopics(_ context.Context, _ *node.Session, _ *protocol.GetAllTopicsRequest) (*protocol.GetAllTopicsResponse, error) {
	if !s.settings.allTopicList.Load() {
		return nil, disabled("enableAllTopicList")
	}
	return &protocol.GetAllTopicsResponse{Topics: s.table.Topics()}, nil
}

func (s *Server) getTopicsByCluster(_ context.Context, _ *node.Session, q *protocol.GetTopicsByClusterRequest) (*protocol.GetTopicsByClusterResponse, error) {
	if !s.settings.topicLists.Load() {
		return nil, disabled("enableTopicList")
	}
	return &protocol.GetTopicsByClusterResponse{Topics: s.table.TopicsOf(q.Cluster)}, nil
}

func (s *Server) getSystemTopics(_ context.Context, _ *node.Session, _ *protocol.GetSystemTopicsRequest) (*protocol.GetSystemTopicsResponse, error) {
	if !s.settings.topicLists.Load() {
		return nil, disabled("enableTopicList")
	}
	topics, broker := s.table.SystemTopics()
	return &protocol.GetSystemTopicsResponse{Topics: topics, BrokerAddr: broker}, nil
}

func (s *Server) getUnitTopics(_ context.Context, _ *node.Session, q *protocol.GetUnitTopicsRequest) (*protocol.GetUnitTopicsResponse, error) {
	if !s.settings.topicLists.Load() {
		return nil, disabled("enableTopicList")
	}
	return &protocol.GetUnitTopicsResponse{Topics: s.table.UnitTopics(q.Which)}, nil
}

// registerTopic adds a route that no broker has registered.
//
// Differs: an illegal name is refused.
func (s *Server) registerTopic(_ context.Context, _ *node.Session, q *protocol.RegisterTopicRequest) (*protocol.RegisterTopicResponse, error) {
	if err := message.ValidateTopic(q.Topic); err != nil {
		return nil, protocol.BadName(err)
	}
	s.routesChanged(s.table.RegisterTopic(q.Topic, q.Queues).Topics)
	return &protocol.RegisterTopicResponse{}, nil
}

func (s *Server) deleteTopic(_ context.Context, _ *node.Session, q *protocol.DeleteTopicRouteRequest) (*protocol.DeleteTopicRouteResponse, error) {
	defer s.noteDeletion(q.Topic, q.Cluster)
	if s.table.DeleteTopic(q.Topic, q.Cluster) {
		s.cfg.Log.Info("topic deleted", "topic", q.Topic, "cluster", q.Cluster)
		s.routesChanged([]string{q.Topic})
	}
	return &protocol.DeleteTopicRouteResponse{}, nil
}

func (s *Server) wipeWritePerm(_ context.Context, _ *node.Session, q *protocol.WipeWritePermRequest) (*protocol.WipeWritePermResponse, error) {
	topics, change := s.table.WipeWritePerm(q.BrokerName)
	if topics > 0 {
		s.cfg.Log.Info("write permission wiped", "broker", q.BrokerName, "topics", topics)
	}
	s.routesChanged(change.Topics)
	return &protocol.WipeWritePermResponse{Topics: topics}, nil
}

// addWritePerm makes all topics of a broker readable and writable.
func (s *Server) addWritePerm(_ context.Context, _ *node.Session, q *protocol.AddWritePermRequest) (*protocol.AddWritePermResponse, error) {
	topics, change := s.table.AddWritePerm(q.BrokerName)
	s.cfg.Log.Info("write permission added", "broker", q.BrokerName, "topics", topics)
	s.routesChanged(change.Topics)
	return &protocol.AddWritePermResponse{Topics: topics}, nil
}
