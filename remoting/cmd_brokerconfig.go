package remoting

import "github.com/pocketmq/pocketmq/protocol"

func brokerConfigCommands() []codec {
	return []codec{
		// Java: AdminBrokerProcessor.getBrokerConfig.
		define(spec{to: toBroker}, noFields[protocol.GetBrokerConfigRequest],
			func(b *binder, r *protocol.GetBrokerConfigResponse) { b.settings(&r.Settings) }),

		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UpdateBrokerConfigRequest) { b.properties(&q.Settings) }, nil),
	}
}
