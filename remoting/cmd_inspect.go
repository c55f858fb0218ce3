package remoting

import (
	"cmp"
	"strings"

	"github.com/pocketmq/pocketmq/protocol"
)

func inspectCommands() []codec {
	return []codec{
		// Java: ProducerConnection.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetProducerConnectionRequest) { b.text("producerGroup", &q.Group) },
			func(b *binder, r *protocol.GetProducerConnectionResponse) {
				b.object(func(w *writer) { w.connections(r.Members) }, func(v Value) { r.Members = connectionsOf(v) })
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
				b.object(func(w *writer) {
					w.text("group", b.request.Info().Group)
					w.subscriptionData(r.Subscription)
					w.text("topic", b.request.Info().Topic)
				}, func(v Value) { r.Subscription = subscriptionDataOf(v) })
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

// subscriptionData writes nothing for nil.
func (w *writer) subscriptionData(s *protocol.Subscription) {
	if s != nil {
		w.name("subscriptionData")
		w.subscription(s)
	}
}

func subscriptionDataOf(v Value) *protocol.Subscription {
	if s := v.Get("subscriptionData"); !s.Null() {
		return new(subscriptionOf(s))
	}
	return nil
}

func producersResponse(b *binder, r *protocol.GetProducersResponse) {
	b.object(func(w *writer) {
		w.object("data")
		for _, group := range sortedKeys(r.Groups) {
			w.list(group)
			for _, p := range r.Groups[group] {
				w.open('{')
				w.text("clientId", p.ClientID)
				w.text("language", cmp.Or(p.Language, LanguageOther.String()))
				w.int("lastUpdateTimestamp", toMillis(p.LastHeartbeat))
				w.text("remoteIP", p.Addr)
				w.int("version", int64(p.Version))
				w.close('}')
			}
			w.close(']')
		}
		w.close('}')
	}, func(v Value) {
		r.Groups = make(map[string][]protocol.ProducerConnection)
		v.Get("data").Each(func(group, producers Value) {
			for _, p := range producers.List() {
				r.Groups[group.Text()] = append(r.Groups[group.Text()], protocol.ProducerConnection{
					Connection: protocol.Connection{
						ClientID: p.Get("clientId").Text(), Addr: strings.TrimPrefix(p.Get("remoteIP").Text(), "/"), // Java's InetSocketAddress
						Language: p.Get("language").Text(), Version: p.Get("version").int32(0),
					},
					LastHeartbeat: fromMillis(p.Get("lastUpdateTimestamp").Int(0)),
				})
			}
		})
	})
}

func consumeQueueResponse(b *binder, r *protocol.QueryConsumeQueueResponse) {
	b.object(func(w *writer) {
		if q := b.request.Info(); q.Group != "" && r.Subscription == nil {
			w.text("filterData", q.Group+"@"+q.Topic+" is not online!")
		}
		w.int("maxQueueIndex", r.MaxOffset)
		w.int("minQueueIndex", r.MinOffset)
		w.list("queueData")
		for _, e := range r.Entries {
			w.open('{')
			w.bool("eval", e.Matches)
			w.int("physicOffset", e.Position)
			w.int("physicSize", int64(e.Size))
			w.int("tagsCode", e.TagsCode)
			w.close('}')
		}
		w.close(']')
		w.subscriptionData(r.Subscription)
	}, func(v Value) {
		r.MinOffset, r.MaxOffset, r.Subscription = v.Get("minQueueIndex").Int(0), v.Get("maxQueueIndex").Int(0), subscriptionDataOf(v)
		for _, e := range v.Get("queueData").List() {
			r.Entries = append(r.Entries, protocol.QueueEntry{
				Position: e.Get("physicOffset").Int(0), Size: e.Get("physicSize").int32(0), TagsCode: e.Get("tagsCode").Int(0), Matches: e.Get("eval").Bool(false),
			})
		}
	})
}
