package remoting

import (
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func lockCommands() []codec {
	return []codec{
		// Java: LockBatchRequestBody, LockBatchResponseBody.
		define(spec{to: toBroker, traits: ordered},
			func(b *binder, q *protocol.LockQueuesRequest) { b.lockBody(&q.Group, &q.ClientID, &q.Queues) },
			func(b *binder, r *protocol.LockQueuesResponse) {
				b.object(func(o object) { o.queues("lockOKMQSet", &r.Locked) })
			}),

		// Java: UnlockBatchRequestBody.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UnlockQueuesRequest) {
				b.lockBody(&q.Group, &q.ClientID, &q.Queues)
				b.oneway(&q.Oneway)
			}, nil),
	}
}

func (b *binder) lockBody(group, clientID *string, queues *[]message.Queue) {
	b.object(func(o object) {
		o.text("clientId", clientID)
		o.text("consumerGroup", group)
		o.strict().queues("mqSet", queues)
		o.bool("onlyThisBroker", new(false))
	})
}

// queues binds a list of queues. An empty one decodes as empty, not nil.
func (o object) queues(name string, queues *[]message.Queue) {
	decoded(o.b, queues, make([]message.Queue, 0, len(o.v.Get(name).List())))
	list(o, name, queues, queue)
}
