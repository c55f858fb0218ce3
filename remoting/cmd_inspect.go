package remoting

import (
	"cmp"
	"maps"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

func inspectCommands() []codec {
	return []codec{
		// Java: ProducerConnection.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetProducerConnectionRequest) { b.text("producerGroup", &q.Group) },
			func(b *binder, r *protocol.GetProducerConnectionResponse) {
				b.object(func(o object) { o.connections(&r.Members) })
			}),

		// Java: ProducerTableInfo.
		define(spec{to: toBroker}, noFields[protocol.GetProducersRequest], producersResponse),

		define(spec{to: toBroker}, noFields[protocol.GetBrokerSystemTopicsRequest],
			func(b *binder, r *protocol.GetBrokerSystemTopicsResponse) { b.topicList(&r.Topics, new(string)) }),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetGroupTopicsRequest) { b.text("group", &q.Group) },
			func(b *binder, r *protocol.GetGroupTopicsResponse) { b.topicList(&r.Topics, &r.BrokerAddr) }),

		// Java: QuerySubscriptionResponseBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetSubscriptionRequest) {
				b.text("group", &q.Group)
				b.text("topic", &q.Topic)
			},
			func(b *binder, r *protocol.GetSubscriptionResponse) {
				b.object(func(o object) {
					o.text("group", new(b.requestInfo().Group))
					o.subscriptionData(&r.Subscription)
					o.text("topic", new(b.requestInfo().Topic))
				})
			}),

		// Java: QueryConsumeQueueResponseBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.QueryConsumeQueueRequest) {
				b.queue(&q.Topic, &q.QueueID)
				b.long("index", &q.Offset)
				b.int("count", &q.Count)
				b.text("consumerGroup", &q.Group, omitZero)
			}, consumeQueueResponse),
	}
}

// subscriptionData binds a subscription that is absent if nil.
func (o object) subscriptionData(s **protocol.Subscription) {
	if o.has("subscriptionData", *s != nil) {
		decoded(o.b, s, new(protocol.Subscription))
		nested(o, "subscriptionData", *s, subscription)
	}
}

func producersResponse(b *binder, r *protocol.GetProducersResponse) {
	b.object(func(o object) {
		decoded(b, &r.Groups, map[string][]protocol.ProducerConnection{})
		mapping(o, "data", &r.Groups, func(o object, group string, producers *[]protocol.ProducerConnection) {
			list(o, group, producers, producerInfo)
		})
		if o.decoding {
			maps.DeleteFunc(r.Groups, func(_ string, producers []protocol.ProducerConnection) bool { return producers == nil })
		}
	})
}

// Java: ProducerInfo.
func producerInfo(o object, p *protocol.ProducerConnection) {
	language := cmp.Or(p.Language, LanguageOther.String())
	o.text("clientId", &p.ClientID)
	o.text("language", &language)
	o.time("lastUpdateTimestamp", &p.LastHeartbeat)
	o.text("remoteIP", &p.Addr)
	o.int("version", &p.Version)
	decoded(o.b, &p.Language, language)
	decoded(o.b, &p.Addr, strings.TrimPrefix(p.Addr, "/")) // Java's InetSocketAddress
}

func consumeQueueResponse(b *binder, r *protocol.QueryConsumeQueueResponse) {
	b.object(func(o object) {
		if q := b.requestInfo(); q.Group != "" && r.Subscription == nil {
			o.text("filterData", new(q.Group+"@"+q.Topic+" is not online!"))
		}
		o.long("maxQueueIndex", &r.MaxOffset)
		o.long("minQueueIndex", &r.MinOffset)
		list(o, "queueData", &r.Entries, func(o object, e *protocol.QueueEntry) {
			o.bool("eval", &e.Matches)
			o.long("physicOffset", &e.Position)
			o.int("physicSize", &e.Size)
			o.long("tagsCode", &e.TagsCode)
		})
		o.subscriptionData(&r.Subscription)
	})
}
