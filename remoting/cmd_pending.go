package remoting

import (
	"encoding/base64"
	"fmt"

	"github.com/pocketmq/pocketmq/protocol"
)

func pendingCommands() []codec {
	return []codec{
		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListScheduledRequest) {
				b.text("topic", &q.Topic, omitZero)
				b.long("after", &q.After, omitZero)
			},
			func(b *binder, r *protocol.ListScheduledResponse) {
				b.object(func(o object) {
					list(o, "messages", &r.Messages, func(o object, m *protocol.ScheduledRecord) {
						o.time("dueTimestamp", &m.Due)
						enum(o, "record", &m.Record, base64.StdEncoding.EncodeToString, func(text string) []byte {
							record, err := base64.StdEncoding.DecodeString(text)
							if err != nil {
								b.check(fmt.Errorf("%w: record: %v", errBadHeader, err))
							}
							return record
						})
						o.text("topic", &m.Topic)
					})
					o.long("next", &r.Next)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListLightQueuesRequest) { b.text("after", &q.After, omitZero) },
			func(b *binder, r *protocol.ListLightQueuesResponse) {
				b.object(func(o object) {
					o.text("next", &r.Next)
					o.texts("topics", &r.Topics)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListUnfinishedRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("topic", &q.Topic)
				b.int("queueId", &q.QueueID)
				b.long("from", &q.From, omitZero)
			},
			func(b *binder, r *protocol.ListUnfinishedResponse) {
				b.object(func(o object) {
					o.long("end", &r.End)
					list(o, "messages", &r.Messages, func(o object, m *protocol.UnfinishedMessage) {
						o.time("dueTimestamp", &m.Due)
						integer(o, "failures", &m.Failures)
						o.long("queueOffset", &m.Offset)
					})
					o.long("next", &r.Next)
					o.bool("popped", &r.Popped)
				})
			}),

		define(spec{to: toBroker, body: bodyTable},
			func(b *binder, q *protocol.DeleteDeadLettersRequest) {
				b.text("consumerGroup", &q.Group)
				b.int("queueId", &q.QueueID)
				b.object(func(o object) {
					list(o, "letters", &q.Letters, func(o object, l *protocol.StoredLetter) {
						o.long("commitLogOffset", &l.Position)
						o.long("queueOffset", &l.Offset)
					})
				})
			}, nil),
	}
}
