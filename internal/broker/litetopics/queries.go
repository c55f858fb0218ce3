package litetopics

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/progress"
	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// These are the requests of mqadmin and migrate. Java: LiteManagerProcessor.

func first[T any](list []T, limit int) []T {
	return list[:min(len(list), max(limit, 0), lite.MaxListed)]
}

func (s *Service) brokerInfo(context.Context, *node.Session, *protocol.GetBrokerLiteInfoRequest) (*protocol.GetBrokerLiteInfoResponse, error) {
	resp := &protocol.GetBrokerLiteInfoResponse{Expirations: make(map[string]int), Bound: s.boundGroups()}
	for range s.Storage.Store().Queues() {
		resp.Queues++
	}
	resp.LightQueues, resp.MaxLightQueues = s.Storage.Store().LightQueueCount(), cmp.Or(s.MaxLightQueues, -1)
	resp.Clients, resp.Subscriptions = s.Lite.Len()
	for _, c := range s.Meta.Topics.All() {
		if topics.MessageType(c.Attributes) == topics.Lite || resp.Bound[c.Name] != nil {
			resp.Expirations[c.Name] = topics.LiteExpiration(c.Attributes)
		}
		for _, group := range resp.Bound[c.Name] {
			for q := range s.LiteQueues(group, c.Name, false) {
				resp.Offsets += int(min(q.ConsumerOffset+1, 1))
				resp.Blocked += int(min(q.InFlight, 1))
			}
		}
	}
	return resp, nil
}

func (s *Service) listLightQueues(_ context.Context, _ *node.Session, q *protocol.ListLightQueuesRequest) (*protocol.ListLightQueuesResponse, error) {
	resp := &protocol.ListLightQueuesResponse{}
	for id := range s.Storage.Store().Queues() {
		if message.IsLightQueue(id.Topic) && id.Topic > q.After {
			resp.Topics = append(resp.Topics, id.Topic)
		}
	}
	slices.Sort(resp.Topics)
	if len(resp.Topics) > lite.MaxListed {
		resp.Topics, resp.Next = resp.Topics[:lite.MaxListed], resp.Topics[lite.MaxListed-1]
	}
	return resp, nil
}

func (s *Service) parentInfo(_ context.Context, _ *node.Session, q *protocol.GetParentTopicInfoRequest) (*protocol.GetParentTopicInfoResponse, error) {
	c, err := s.parent(q.Topic)
	if err != nil {
		return nil, err
	}
	resp := &protocol.GetParentTopicInfoResponse{Topic: q.Topic, Expiration: topics.LiteExpiration(c.Attributes), Groups: s.boundGroups()[q.Topic]}
	resp.LightQueues = s.Storage.Store().LightQueueCount()
	for range s.Meta.LiteQueues(q.Topic) {
		resp.LiteTopics++
	}
	return resp, nil
}

func (s *Service) topicInfo(_ context.Context, _ *node.Session, q *protocol.GetLiteTopicInfoRequest) (_ *protocol.GetLiteTopicInfoResponse, err error) {
	if _, err := s.parent(q.Topic); err != nil {
		return nil, err
	}
	st, queue := s.Storage.Store(), lite.Queue(q.Topic, q.Name)
	stats := protocol.QueueStats{MinOffset: st.MinOffset(queue, 0), MaxOffset: st.MaxOffset(queue, 0)}
	if stats.LastStoreTime, err = s.Storage.StoreTimeBefore(queue, 0, stats.MaxOffset); err != nil {
		return nil, err
	}
	var list []subscribers.Key
	for _, c := range s.Lite.Claims("", queue) {
		list = append(list, c.Key)
	}
	for _, c := range s.Lite.Claims("", subscribers.Wildcard(q.Topic)) {
		list = append(list, subscribers.Key{Group: c.Group, ClientID: "*"})
	}
	slices.SortFunc(list, func(a, b subscribers.Key) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.ClientID, b.ClientID))
	})
	return &protocol.GetLiteTopicInfoResponse{Topic: q.Topic, Name: q.Name, Stats: stats, Subscribers: slices.Compact(list)}, nil
}

func (s *Service) clientInfo(_ context.Context, _ *node.Session, q *protocol.GetLiteClientInfoRequest) (*protocol.GetLiteClientInfoResponse, error) {
	_, topicErr := s.parent(q.Topic)
	bound, err := s.parentOf(q.Group)
	if err = cmp.Or(topicErr, err); err != nil {
		return nil, err
	}
	if bound != q.Topic {
		return nil, errOtherParent(q.Group, bound, q.Topic)
	}
	client := subscribers.Key{Group: q.Group, ClientID: q.ClientID}
	resp := &protocol.GetLiteClientInfoResponse{Topic: q.Topic, Group: q.Group, ClientID: q.ClientID, Count: -1}
	if status, known := s.Lite.Status(client); known {
		resp.Count, resp.LastPop, resp.Queues = status.Queues, status.LastPop, first(slices.Sorted(slices.Values(s.Lite.Queues(client))), q.Limit)
	}
	return resp, nil
}

func (s *Service) groupInfo(_ context.Context, _ *node.Session, q *protocol.GetLiteGroupInfoRequest) (*protocol.GetLiteGroupInfoResponse, error) {
	parent, err := s.parentOf(q.Group)
	if err != nil {
		return nil, err
	}
	resp := &protocol.GetLiteGroupInfoResponse{Topic: parent, Group: q.Group}
	if q.At > 0 {
		resp.Progress = new(protocol.ConsumeStats)
		for queue := range s.Meta.LiteQueues(parent) {
			offset, readErr := s.Storage.Store().OffsetByTime(queue, 0, time.UnixMilli(q.At), store.LowerBoundary)
			resp.Progress.ConsumerOffset, err = resp.Progress.ConsumerOffset+offset, cmp.Or(err, readErr)
		}
		return resp, s.Storage.ReadError(err)
	}
	if q.Name != "" {
		one := s.Queue(progress.Scope{Group: q.Group}, lite.Queue(parent, q.Name), 0)
		resp.Total = s.lagOf(one)
		if one.BrokerOffset == 0 {
			resp.Total.Lag = -1
			return resp, nil
		}
		resp.Progress = &protocol.ConsumeStats{BrokerOffset: one.BrokerOffset, ConsumerOffset: one.BrokerOffset - one.Lag()}
		resp.Progress.LastTime, _ = s.Storage.StoreTimeBefore(one.Topic, 0, one.Next()) // zero if unreadable
		return resp, nil
	}
	var lags []protocol.LiteLag
	for one := range s.LiteQueues(q.Group, parent, false) {
		if one.Lag() > 0 {
			lags, resp.Total.Lag = append(lags, s.lagOf(one)), resp.Total.Lag+one.Lag()
		}
	}
	slices.SortFunc(lags, func(a, b protocol.LiteLag) int { return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(a.Name, b.Name)) })
	resp.Largest = slices.Clone(first(lags, q.Limit))
	slices.SortFunc(lags, func(a, b protocol.LiteLag) int {
		return cmp.Or(a.Oldest.Compare(b.Oldest), cmp.Compare(a.Name, b.Name))
	})
	resp.Oldest = first(lags, q.Limit)
	if len(lags) > 0 {
		resp.Total.Oldest = lags[0].Oldest
	}
	return resp, nil
}

func (s *Service) triggerDispatch(_ context.Context, _ *node.Session, q *protocol.TriggerLiteDispatchRequest) (*protocol.TriggerLiteDispatchResponse, error) {
	parent, err := s.parentOf(q.Group)
	if err != nil {
		return nil, err
	}
	s.dispatch(subscribers.Key{Group: q.Group, ClientID: q.ClientID}, parent)
	return &protocol.TriggerLiteDispatchResponse{}, nil
}

func (s *Service) lagOf(q protocol.ConsumeStats) protocol.LiteLag {
	_, name, _ := lite.Topic(q.Topic).Split()
	oldest, _ := s.Storage.Store().StoreTime(q.Topic, 0, q.Next()) // zero without lag
	return protocol.LiteLag{Name: name, Lag: q.Lag(), Oldest: oldest}
}

// parent returns a topic whose type allows lite topics.
func (s *Service) parent(topic string) (protocol.TopicConfig, error) {
	c, err := s.Meta.Topic(topic)
	if kind := topics.MessageType(c.Attributes); err == nil && kind != topics.Lite && kind != topics.Unspecified {
		err = protocol.Errorf(protocol.InvalidParameter, "topic %s has type %s and no lite topics: name a topic of type LITE", topic, kind)
	}
	return c, err
}

func (s *Service) parentOf(group string) (string, error) {
	if err := cmp.Or(s.Meta.CheckGroupName(group), s.Meta.RequireGroup(group)); err != nil {
		return "", err
	}
	parent := s.Meta.Groups.Lite(group).Parent
	if parent == "" {
		return "", protocol.Errorf(protocol.InvalidParameter, "group %s is not a LITE group: it has no attribute %s", group, lite.AttrParent)
	}
	return parent, nil
}

// boundGroups returns the consumer groups by parent.
func (s *Service) boundGroups() map[string][]string {
	bound := make(map[string][]string)
	for _, c := range s.Meta.Groups.All() {
		if parent := c.Attributes[lite.AttrParent]; parent != "" {
			bound[parent] = append(bound[parent], c.Name)
		}
	}
	return bound
}
