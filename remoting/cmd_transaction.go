package remoting

import (
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func transactionCommands() []codec {
	return []codec{
		// Java: EndTransactionRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.EndTransactionRequest) {
				b.text("topic", &q.Topic, omitZero)
				b.text("producerGroup", &q.ProducerGroup)
				b.long("tranStateTableOffset", &q.TableIndex)
				b.long("commitLogOffset", &q.Position)
				b.transactionState("commitOrRollback", &q.State)
				b.bool("fromTransactionCheck", &q.FromCheck)
				b.text("msgId", &q.MsgID, optional)
				b.text("transactionId", &q.TransactionID, omitZero)
				b.oneway(&q.Oneway)
			}, nil),

		// Java: CheckTransactionStateRequestHeader.
		define(spec{to: toClient, body: bodyBytes},
			func(b *binder, q *protocol.CheckTransactionStateRequest) {
				b.text("topic", &q.Topic, omitZero)
				b.text(fieldBroker, &q.BrokerName, omitZero)
				b.long("tranStateTableOffset", &q.TableIndex)
				b.long("commitLogOffset", &q.Position)
				b.text("msgId", &q.MsgID, optional)
				b.text("transactionId", &q.TransactionID, optional)
				b.text("offsetMsgId", &q.OffsetMsgID, optional)
				b.bytes(&q.Record)
			}, nil),

		// Java: ResumeCheckHalfMessageRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.ResumeCheckHalfMessageRequest) {
				b.text("topic", &q.Topic, optional)
				b.text("msgId", &q.MsgID)
			}, nil),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.ListTransactionsRequest) {
				b.text("topic", &q.Topic, omitZero)
				b.text("producerGroup", &q.ProducerGroup, omitZero)
				b.long("after", &q.After, omitZero)
			}, listTransactionsResponse),
	}
}

// transactionState binds a state as the transaction bits of a system flag.
func (b *binder) transactionState(name string, v *protocol.TransactionState) {
	flags := []int{
		protocol.TransactionUnknown:  0,
		protocol.TransactionCommit:   int(message.FlagTransactionCommit),
		protocol.TransactionRollback: int(message.FlagTransactionRollback),
	}
	flag := -1 // the receiver refuses an invalid state
	if *v >= 0 && int(*v) < len(flags) {
		flag = flags[*v]
	}
	b.int(name, &flag)
	state := slices.Index(flags, flag)
	if state < 0 {
		b.check(fmt.Errorf("%s is %d: use 0 (unknown), 8 (commit) or 12 (rollback)", name, flag))
	}
	decoded(b, v, protocol.TransactionState(state))
}

func listTransactionsResponse(b *binder, r *protocol.ListTransactionsResponse) {
	b.object(func(o object) {
		o.long("next", &r.Next)
		list(o, "transactions", &r.Transactions, func(o object, t *protocol.OpenTransaction) {
			o.int("checks", &t.Checks)
			o.long("commitLogOffset", &t.Position)
			o.text("offsetMsgId", &t.OffsetMsgID)
			o.text("producerGroup", &t.ProducerGroup)
			o.int("queueId", &t.QueueID)
			converted(o, "storeTimestamp", &t.StoreTime, time.Time.UnixMilli, time.UnixMilli)
			o.text("topic", &t.Topic)
			o.long("tranStateTableOffset", &t.TableIndex)
			o.text("transactionId", &t.TransactionID)
		})
	})
}
