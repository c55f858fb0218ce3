package remoting

import (
	"strings"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func clientCommands() []codec {
	return []codec{
		// Java: ClientManageProcessor, HeartbeatData.
		define(spec{to: toBroker, traits: pinsConn},
			heartbeatRequest,
			func(b *binder, r *protocol.HeartbeatResponse) {
				b.constant(fieldSupportsV2, "true")
				b.bool(fieldSubChange, &r.SubscriptionsWanted)
			}),

		// Java: UnregisterClientRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UnregisterClientRequest) {
				b.text("clientID", &q.ClientID)
				b.text("producerGroup", &q.ProducerGroup, omitZero)
				b.text("consumerGroup", &q.ConsumerGroup, omitZero)
			}, nil),

		// Java: ConsumerManageProcessor.getConsumerListByGroup.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumerListRequest) {
				b.text("consumerGroup", &q.Group)
				b.text(fieldRankOf, &q.RankOf, omitZero)
			},
			func(b *binder, r *protocol.GetConsumerListResponse) {
				b.int(fieldRank, &r.Rank, omitZero)
				b.int(fieldMembers, &r.Members, omitZero)
				b.object(
					func(w *writer) { w.texts("consumerIdList", r.ClientIDs) },
					func(v Value) { r.ClientIDs = textsOf(v.Get("consumerIdList")) })
			}),

		// Java: NotifyConsumerIdsChangedRequestHeader.
		define(spec{to: toClient},
			func(b *binder, q *protocol.NotifyConsumerIDsChangedRequest) {
				b.text("consumerGroup", &q.Group)
				b.bool(fieldElected, &q.Elected, omitZero)
			}, nil),

		// Java: ClientManageProcessor.checkClientConfig.
		define(spec{to: toBroker}, checkConfigRequest, nil),
	}
}

// heartbeatRequest carries the client's language and version as those of the frame.
func heartbeatRequest(b *binder, q *protocol.HeartbeatRequest) {
	b.object(func(w *writer) {
		if q.Language != "" {
			b.f.Language, b.f.Version = languageOf(q.Language), int32(q.Version)
		}
		w.text("clientID", q.ClientID)
		w.list("consumerDataSet")
		for i := range q.Consumers {
			c := &q.Consumers[i]
			w.open('{')
			w.text("consumeFromWhere", nameOfFrom(c.From))
			w.text("consumeType", nameOfType(c.Passive))
			w.text("groupName", c.Group)
			w.text("messageModel", c.Model.String())
			w.subscriptions("subscriptionDataSet", c.Subscriptions)
			w.bool("unitMode", c.UnitMode)
			w.close('}')
		}
		w.close(']')
		w.int("heartbeatFingerprint", int64(q.Fingerprint))
		w.list("producerDataSet")
		for _, group := range q.Producers {
			w.open('{')
			w.text("groupName", group)
			w.close('}')
		}
		w.close(']')
		w.bool("withoutSub", q.WithoutSubscriptions)
	}, func(v Value) {
		*q = protocol.HeartbeatRequest{
			ClientID: v.Get("clientID").Text(), Version: int(b.f.Version),
			Fingerprint: int32(v.Get("heartbeatFingerprint").int32(0)), WithoutSubscriptions: v.Get("withoutSub").Bool(false),
		}
		if name, ok := languageName(b.f.Language); ok {
			q.Language = name
		}
		for _, p := range v.Get("producerDataSet").List() {
			q.Producers = append(q.Producers, p.Get("groupName").Text())
		}
		for _, c := range v.Get("consumerDataSet").List() {
			q.Consumers = append(q.Consumers, protocol.ConsumerData{
				Group:         c.Get("groupName").Text(),
				Model:         modelOf(c.Get("messageModel").Text()),
				From:          fromOf(c.Get("consumeFromWhere").Text()),
				Passive:       isPassive(c.Get("consumeType").Text()),
				UnitMode:      c.Get("unitMode").Bool(false),
				Subscriptions: subscriptionsOf(c.Get("subscriptionDataSet")),
			})
		}
	})
}

func checkConfigRequest(b *binder, q *protocol.CheckClientConfigRequest) {
	b.object(func(w *writer) {
		w.text("clientId", q.ClientID)
		w.text("group", q.Group)
		w.text("namespace", q.Namespace)
		w.name("subscriptionData")
		w.subscription(&q.Subscription)
	}, func(v Value) {
		q.ClientID = v.Get("clientId").Text()
		q.Group = v.Get("group").Text()
		q.Namespace = v.Get("namespace").Text()
		q.Subscription = subscriptionOf(v.Get("subscriptionData"))
	})
}

// Heartbeat response fields. Java: MixAll.
const (
	fieldSupportsV2 = "IS_SUPPORT_HEART_BEAT_V2"
	fieldSubChange  = "IS_SUB_CHANGE"
)

// Wire names of consumer group settings. An unknown name decodes as the zero value,
// because it must not fail a heartbeat. The C++ client writes Java's ordinals instead.
const (
	modelBroadcasting = "BROADCASTING"
	consumePassively  = "CONSUME_PASSIVELY"
	consumeActively   = "CONSUME_ACTIVELY"
	fromLast          = "CONSUME_FROM_LAST_OFFSET"
	fromFirst         = "CONSUME_FROM_FIRST_OFFSET"
	fromTimestamp     = "CONSUME_FROM_TIMESTAMP"
)

func modelOf(name string) protocol.MessageModel {
	if strings.EqualFold(name, modelBroadcasting) || name == "0" {
		return protocol.Broadcasting
	}
	return protocol.Clustering
}

func nameOfFrom(from protocol.ConsumeFrom) string {
	switch from {
	case protocol.ConsumeFromFirst:
		return fromFirst
	case protocol.ConsumeFromTime:
		return fromTimestamp
	}
	return fromLast
}

func fromOf(name string) protocol.ConsumeFrom {
	switch name {
	case fromFirst, "4":
		return protocol.ConsumeFromFirst
	case fromTimestamp, "5":
		return protocol.ConsumeFromTime
	}
	return protocol.ConsumeFromLast
}

func isPassive(name string) bool { return strings.EqualFold(name, consumePassively) || name == "1" }

func nameOfType(passive bool) string {
	if passive {
		return consumePassively
	}
	return consumeActively
}

// Java: SubscriptionData.
func (w *writer) subscription(s *protocol.Subscription) {
	w.open('{')
	w.bool("classFilterMode", false)
	w.list("codeSet")
	for _, code := range s.Codes {
		w.number(int64(code))
	}
	w.close(']')
	w.text("expressionType", s.ExpressionType)
	w.text("subString", s.Expression)
	w.int("subVersion", s.Version)
	w.texts("tagsSet", s.Tags)
	w.text("topic", s.Topic)
	w.close('}')
}

func (w *writer) subscriptions(name string, subs []protocol.Subscription) {
	w.list(name)
	for i := range subs {
		w.subscription(&subs[i])
	}
	w.close(']')
}

// subscriptionOf recomputes the tag codes. The Go client hashes a tag's bytes, but stored
// messages have RocketMQ's hash of its characters.
func subscriptionOf(v Value) protocol.Subscription {
	s := protocol.Subscription{
		Topic:          v.Get("topic").Text(),
		Expression:     v.Get("subString").Text(),
		ExpressionType: v.Get("expressionType").Text(),
		Tags:           textsOf(v.Get("tagsSet")),
		Version:        v.Get("subVersion").Int(0),
	}
	if s.ExpressionType == "" {
		s.ExpressionType = protocol.ExpressionTag
	}
	for _, code := range v.Get("codeSet").List() {
		s.Codes = append(s.Codes, int32(code.Int(0)))
	}
	if s.ExpressionType == protocol.ExpressionTag && len(s.Tags) > 0 {
		s.Codes = make([]int32, len(s.Tags))
		for i, tag := range s.Tags {
			s.Codes[i] = message.TagHash(tag)
		}
	}
	return s
}

func subscriptionsOf(v Value) []protocol.Subscription {
	var subs []protocol.Subscription
	for _, item := range v.List() {
		subs = append(subs, subscriptionOf(item))
	}
	return subs
}
