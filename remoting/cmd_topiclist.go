package remoting

import (
	"cmp"

	"github.com/pocketmq/pocketmq/protocol"
)

func topicListCommands() []codec {
	return []codec{
		define(spec{to: toNameServer},
			noFields[protocol.GetAllTopicsRequest],
			func(b *binder, r *protocol.GetAllTopicsResponse) { b.topicList(&r.Topics, new(string)) }),

		define(spec{to: toNameServer},
			func(b *binder, q *protocol.GetTopicsByClusterRequest) { b.text("cluster", &q.Cluster) },
			func(b *binder, r *protocol.GetTopicsByClusterResponse) { b.topicList(&r.Topics, new(string)) }),

		define(spec{to: toNameServer},
			func(b *binder, q *protocol.GetAbsentBrokersRequest) {
				b.text("topic", &q.Topic)
				b.bool("possibly", &q.Possibly, omitZero)
			},
			func(b *binder, r *protocol.GetAbsentBrokersResponse) {
				b.object(func(o object) { o.texts("brokerNames", &r.BrokerNames) })
			}),

		define(spec{to: toNameServer},
			noFields[protocol.GetSystemTopicsRequest],
			func(b *binder, r *protocol.GetSystemTopicsResponse) { b.topicList(&r.Topics, &r.BrokerAddr) }),

		define(spec{to: toNameServer, codes: []protocol.Code{protocol.CodeGetUnitTopics, codeUnitSubscribed, codeUnitForeign}},
			unitTopicsRequest,
			func(b *binder, r *protocol.GetUnitTopicsResponse) { b.topicList(&r.Topics, new(string)) }),
	}
}

// topicList binds topics, sorted when decoded, and an optional broker address. Java: TopicList.
func (b *binder) topicList(topics *[]string, brokerAddr *string) {
	b.object(func(o object) {
		o.text("brokerAddr", brokerAddr, omitZero)
		o.texts("topicList", topics)
		sortDecoded(o, *topics, cmp.Compare)
	})
}

// unitTopicsRequest binds Which to the request code.
func unitTopicsRequest(b *binder, q *protocol.GetUnitTopicsRequest) {
	codes := map[protocol.UnitTopics]protocol.Code{
		protocol.UnitTopicsOwn:        protocol.CodeGetUnitTopics,
		protocol.UnitTopicsSubscribed: codeUnitSubscribed,
		protocol.UnitTopicsForeign:    codeUnitForeign,
	}
	if !b.decoding {
		b.f.Code = int32(cmp.Or(codes[q.Which], protocol.CodeGetUnitTopics))
		return
	}
	for which, code := range codes {
		if b.f.Code == int32(code) {
			q.Which = which
			return
		}
	}
	b.h.fail("code %d is not a request for unit topics", b.f.Code)
}

// The other wire codes of GetUnitTopics.
const (
	codeUnitSubscribed protocol.Code = 312
	codeUnitForeign    protocol.Code = 313
)
