package remoting

import "github.com/pocketmq/pocketmq/protocol"

func subscriptionCommands() []codec {
	return []codec{
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UpdateSubscriptionRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("topic", &q.Topic)
				b.text("state", (*string)(&q.State))
				b.bool("fromStart", &q.FromStart, omitZero)
				b.bool("deferred", &q.Deferred, omitZero)
			}, nil),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListSubscriptionsRequest) { b.text("consumerGroup", &q.Group, omitZero) },
			func(b *binder, r *protocol.ListSubscriptionsResponse) {
				b.object(func(o object) {
					list(o, "subscriptions", &r.Subscriptions, func(o object, s *protocol.SubscriptionBacklog) {
						o.long("backlog", &s.Backlog)
						o.text("group", &s.Group)
						nested(o, "record", &s.Record, subscriptionRecord)
					})
				})
			}),
	}
}

func subscriptionRecord(o object, r *protocol.SubscriptionRecord) {
	o.bool("fromStart", &r.FromStart)
	o.long("since", &r.Since)
	o.text("state", (*string)(&r.State))
	o.text("topic", &r.Topic)
	o.long("unusedMillis", &r.UnusedMillis)
	o.long("version", &r.Version)
	o.bool("wasBound", &r.WasBound)
}
