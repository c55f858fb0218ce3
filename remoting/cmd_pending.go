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
						storedRecord(o, &m.Record)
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
				b.int("maxNum", &q.Max, omitZero)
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

		define(spec{to: toBroker},
			func(b *binder, q *protocol.CountJobsRequest) { b.text("consumerGroup", &q.Group) },
			func(b *binder, r *protocol.CountJobsResponse) {
				b.object(func(o object) {
					o.long("dead", &r.Dead)
					o.long("retrying", &r.Retrying)
					o.long("running", &r.Running)
					o.long("scheduled", &r.Scheduled)
					o.long("waiting", &r.Waiting)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListJobsRequest) {
				b.text("consumerGroup", &q.Group, omitZero)
				b.text("state", &q.State)
				b.int("maxNum", &q.Max)
				b.text("after", &q.After, omitZero)
				b.text("key", &q.Key, omitZero)
			},
			func(b *binder, r *protocol.ListJobsResponse) {
				b.object(func(o object) {
					list(o, "jobs", &r.Jobs, func(o object, j *protocol.JobRecord) {
						o.text("consumerGroup", &j.Group)
						o.time("dueTimestamp", &j.Due)
						storedRecord(o, &j.Record)
						o.text("state", &j.State, omitZero)
						o.text("topic", &j.Topic)
					})
					o.text("next", &r.Next)
				})
			}),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ChangeJobRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("topic", &q.Topic)
				b.text("msgId", &q.MsgID)
				b.bool("giveUp", &q.GiveUp)
				b.int("failures", &q.Failures, omitZero)
			}, nil),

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

// storedRecord binds a record in base64.
func storedRecord(o object, v *[]byte) {
	enum(o, "record", v, base64.StdEncoding.EncodeToString, func(text string) []byte {
		record, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			o.b.check(fmt.Errorf("%w: record: %v", errBadHeader, err))
		}
		return record
	})
}
