package remoting

import (
	"cmp"
	"strings"
	"time"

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
				b.object(func(o object) { o.texts("consumerIdList", &r.ClientIDs) })
			}),

		// Java: NotifyConsumerIdsChangedRequestHeader.
		define(spec{to: toClient},
			func(b *binder, q *protocol.NotifyConsumerIDsChangedRequest) {
				b.text("consumerGroup", &q.Group)
				b.bool(fieldElected, &q.Elected, omitZero)
				b.text(fieldResetTopic, &q.Reset.Topic, omitZero)
				b.text(fieldResetBroker, &q.Reset.BrokerName, omitZero)
				b.int(fieldResetQueue, &q.Reset.QueueID, omitZero)
			}, nil),

		// Java: ClientManageProcessor.checkClientConfig.
		define(spec{to: toBroker}, checkConfigRequest, nil),
	}
}

// heartbeatRequest carries the client's language and version as those of the frame.
func heartbeatRequest(b *binder, q *protocol.HeartbeatRequest) {
	if b.decoding {
		q.Version = int(b.f.Version)
		if name, ok := languageName(b.f.Language); ok {
			q.Language = name
		}
	} else if q.Language != "" {
		b.f.Language, b.f.Version = languageOf(q.Language), int32(q.Version)
	}
	b.text("grpcAddr", &q.GRPCAddr, omitZero)
	b.object(func(o object) {
		o.text("clientID", &q.ClientID)
		list(o, "consumerDataSet", &q.Consumers, func(o object, c *protocol.ConsumerData) {
			enum(o, "consumeFromWhere", &c.From, nameOfFrom, fromOf)
			enum(o, "consumeType", &c.Passive, nameOfType, isPassive)
			o.text("groupName", &c.Group)
			enum(o, "messageModel", &c.Model, protocol.MessageModel.String, modelOf)
			list(o, "subscriptionDataSet", &c.Subscriptions, func(o object, s *protocol.Subscription) {
				decoded(b, &s.Version, time.Now().UnixMilli()) // the default, as in Java
				subscription(o, s)
			})
			o.bool("unitMode", &c.UnitMode)
		})
		integer(o, "heartbeatFingerprint", &q.Fingerprint)
		list(o, "producerDataSet", &q.Producers, func(o object, group *string) { o.text("groupName", group) })
		o.bool("withoutSub", &q.WithoutSubscriptions)
	})
}

func checkConfigRequest(b *binder, q *protocol.CheckClientConfigRequest) {
	b.object(func(o object) {
		o.text("clientId", &q.ClientID)
		o.text("group", &q.Group)
		o.text("namespace", &q.Namespace)
		nested(o, "subscriptionData", &q.Subscription, subscription)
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

// subscription is Java's SubscriptionData.
func subscription(o object, s *protocol.Subscription) {
	var byClass bool
	o.bool("classFilterMode", &byClass)
	member(o, "codeSet", &s.Codes, writeNumbers, func(v Value) []int32 { return itemsOf(v, func(c Value) int32 { return int32(c.Int(0)) }) })
	o.text("expressionType", &s.ExpressionType)
	o.text("subString", &s.Expression)
	o.long("subVersion", &s.Version)
	o.texts("tagsSet", &s.Tags)
	o.text("topic", &s.Topic)
	decoded(o.b, &s.ExpressionType, cmp.Or(s.ExpressionType, protocol.ExpressionTag))
	if byClass { // no broker runs such a filter, so it matches everything
		s.Expression = "*"
		s.Tags = nil
		s.Codes = nil
	}
}
