package remoting

import "github.com/pocketmq/pocketmq/protocol"

func brokerListCommands() []codec {
	return []codec{
		define(spec{to: toNameServer, body: bodyTable},
			func(b *binder, q *protocol.MergeBrokerListRequest) {
				b.bool("durable", &q.Durable, omitZero)
				b.bytes(&q.List)
			},
			func(b *binder, r *protocol.MergeBrokerListResponse) { b.bytes(&r.List) }),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.DeferChangeRequest) {
				b.object(func(o object) {
					o.texts("brokerNames", &q.BrokerNames)
					o.document("change", &q.Change)
				})
			}, nil),

		define(spec{to: toBroker, body: bodyTable}, func(b *binder, q *protocol.CatchUpRequest) { b.bytes(&q.List) }, nil),
	}
}

// document binds an optional JSON document as a string.
func (o object) document(name string, v *[]byte) {
	text := string(*v)
	o.text(name, &text, omitZero)
	if o.decoding && text != "" {
		*v = []byte(text)
	}
}
