package remoting

import (
	"cmp"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

func liteCommands() []codec {
	return []codec{
		define(spec{to: toBroker, body: bodyTable}, syncLiteRequest,
			func(b *binder, r *protocol.SyncLiteResponse) { b.bool("wildcard", &r.Wildcard, omitZero) }),

		define(spec{to: toClient},
			func(b *binder, q *protocol.NotifyLiteTakeoverRequest) {
				b.text("liteTopic", &q.Name)
				b.text("consumerGroup", &q.Group)
				b.text("clientId", &q.ClientID)
				b.long("claim", &q.Claim, omitZero)
			}, nil),

		define(spec{to: toBroker}, noFields[protocol.GetBrokerLiteInfoRequest], brokerLiteResponse),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetParentTopicInfoRequest) { b.text("topic", &q.Topic) },
			func(b *binder, r *protocol.GetParentTopicInfoResponse) {
				b.object(func(o object) {
					o.texts("groups", &r.Groups)
					o.int("liteTopicCount", &r.LiteTopics)
					o.int("lmqNum", &r.LightQueues)
					o.text("topic", &r.Topic)
					o.int("ttl", &r.Expiration)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetLiteTopicInfoRequest) {
				b.text("parentTopic", &q.Topic)
				b.text("liteTopic", &q.Name)
			}, liteTopicResponse),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetLiteClientInfoRequest) {
				b.text("parentTopic", &q.Topic)
				b.text("group", &q.Group)
				b.text("clientId", &q.ClientID)
				b.int("maxCount", &q.Limit, optional)
			},
			func(b *binder, r *protocol.GetLiteClientInfoResponse) {
				b.object(func(o object) {
					o.text("clientId", &r.ClientID)
					o.text("group", &r.Group)
					timeOrNone(o, "lastAccessTime", &r.LastPop)
					o.int("liteTopicCount", &r.Count)
					o.texts("liteTopicSet", &r.Queues)
					o.text("parentTopic", &r.Topic)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetLiteGroupInfoRequest) {
				b.text("group", &q.Group)
				b.text("liteTopic", &q.Name, omitZero)
				b.int("topK", &q.Limit, optional)
				b.long("at", &q.At, omitZero)
			}, liteGroupResponse),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.TriggerLiteDispatchRequest) {
				b.text("group", &q.Group)
				b.text("clientId", &q.ClientID, omitZero)
			}, nil),
	}
}

func syncLiteRequest(b *binder, q *protocol.SyncLiteRequest) {
	b.text("consumerGroup", &q.Group)
	b.text("topic", &q.Topic)
	b.text("clientId", &q.ClientID)
	b.bool("replace", &q.Replace, omitZero)
	b.bool("leave", &q.Leave, omitZero)
	b.bool("wildcard", &q.Wildcard, omitZero)
	b.bool("checkOnly", &q.CheckOnly, omitZero)
	b.bool("forReader", &q.ForReader, omitZero)
	b.text("start", &q.Start, omitZero)
	b.long("at", &q.At, omitZero)
	b.object(func(o object) {
		mapping(o, "add", &q.Add, object.long)
		o.texts("remove", &q.Remove)
	})
}

func brokerLiteResponse(b *binder, r *protocol.GetBrokerLiteInfoResponse) {
	b.object(func(o object) {
		o.int("cqTableSize", &r.Queues)
		o.int("currentLmqNum", &r.LightQueues)
		o.int("eventMapSize", &r.Clients)
		mapping(o, "groupMeta", &r.Bound, object.texts)
		o.int("liteSubscriptionCount", &r.Subscriptions)
		o.int("maxLmqNum", &r.MaxLightQueues)
		o.int("offsetTableSize", &r.Offsets)
		o.int("orderInfoCount", &r.Blocked)
		o.text("storeType", new("default"))
		mapping(o, "topicMeta", &r.Expirations, object.int)
	})
}

func liteTopicResponse(b *binder, r *protocol.GetLiteTopicInfoResponse) {
	b.object(func(o object) {
		o.text("liteTopic", &r.Name)
		o.text("parentTopic", &r.Topic)
		o.bool("shardingToBroker", new(r.Stats.MaxOffset > 0)) // Differs: RocketMQ predicts the next send
		list(o, "subscriber", &r.Subscribers, func(o object, s *protocol.LiteSubscriber) {
			o.text("clientId", &s.ClientID)
			o.text("group", &s.Group)
		})
		o.object("topicOffset", func(o object) {
			o.time("lastUpdateTimestamp", &r.Stats.LastStoreTime)
			o.long("maxOffset", &r.Stats.MaxOffset)
			o.long("minOffset", &r.Stats.MinOffset)
		})
	})
}

func liteGroupResponse(b *binder, r *protocol.GetLiteGroupInfoResponse) {
	lag := func(o object, l *protocol.LiteLag) {
		timeOrNone(o, "earliestUnconsumedTimestamp", &l.Oldest)
		o.long("lagCount", &l.Lag)
		o.text("liteTopic", &l.Name)
	}
	b.object(func(o object) {
		timeOrNone(o, "earliestUnconsumedTimestamp", &r.Total.Oldest)
		o.text("group", &r.Group)
		list(o, "lagCountTopK", &r.Largest, lag)
		list(o, "lagTimestampTopK", &r.Oldest, lag)
		o.text("liteTopic", &r.Total.Name, omitZero)
		if o.has("liteTopicOffsetWrapper", r.Progress != nil) {
			decoded(b, &r.Progress, new(protocol.ConsumeStats))
			o.object("liteTopicOffsetWrapper", func(o object) {
				o.long("brokerOffset", &r.Progress.BrokerOffset)
				o.long("consumerOffset", &r.Progress.ConsumerOffset)
				o.time("lastTimestamp", &r.Progress.LastTime)
			})
		}
		o.text("parentTopic", &r.Topic)
		o.long("totalLagCount", &r.Total.Lag)
	})
}

// timeOrNone binds Unix milliseconds, with -1 for the zero time.
func timeOrNone(o object, name string, v *time.Time) {
	converted(o, name, v, func(t time.Time) int64 { return cmp.Or(toMillis(t), -1) }, func(ms int64) time.Time { return fromMillis(max(ms, 0)) })
}
