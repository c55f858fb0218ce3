package remoting

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func relayCommands() []codec {
	reset := define(spec{to: toClient}, resetConsumerRequest, nil)
	reset.adapt = adaptReset
	return []codec{
		reset,

		// Java: GetConsumerStatusBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumerStatusRequest) {
				b.text("topic", &q.Topic)
				b.text("group", &q.Group)
				b.text("clientAddr", &q.ClientID, omitZero)
			}, consumerStatusResponse),

		define(spec{to: toClient, name: "GetConsumerStatus"},
			func(b *binder, q *protocol.PeerConsumerStatusRequest) {
				b.text("topic", &q.Topic)
				b.text("group", &q.Group)
			}, peerStatusResponse),

		// Java: ConsumeMessageDirectlyResultRequestHeader.
		define(spec{to: toBroker | toClient},
			func(b *binder, q *protocol.ConsumeMessageDirectlyRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("clientId", &q.ClientID, omitZero)
				b.text("msgId", &q.MsgID, omitZero)
				b.text("topic", &q.Topic, omitZero)
				b.text("brokerName", &q.BrokerName, omitZero)
				b.int("topicSysFlag", &q.TopicSysFlag, optional)
				b.int("groupSysFlag", &q.GroupSysFlag, optional)
				b.bytes(&q.Record)
			}, consumeDirectlyResponse),

		// Java: GetConsumerRunningInfoRequestHeader.
		define(spec{to: toBroker | toClient},
			func(b *binder, q *protocol.GetConsumerRunningInfoRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("clientId", &q.ClientID)
				b.bool("jstackEnable", &q.Stacks)
			}, runningInfoResponse),
	}
}

// Java: RESET_CONSUMER_CLIENT_OFFSET.
func resetConsumerRequest(b *binder, q *protocol.ResetConsumerOffsetRequest) {
	b.text("topic", &q.Topic)
	b.text("group", &q.Group)
	b.time("timestamp", &q.Time, toInstant, fromInstant, optional)
	b.constant("isForce", "true")
	b.object(
		func(w *writer) { w.offsets("offsetTable", q.Offsets) },
		func(v Value) { q.Offsets = offsetsOf(v.Get("offsetTable")) })
}

// adaptReset writes the offsets as a list for C++ clients, which cannot read a map
// keyed by queue. Java: ResetOffsetBodyForC.
func adaptReset(client Language, q *protocol.ResetConsumerOffsetRequest, f *Frame) {
	if client != LanguageCPP {
		return
	}
	var w writer
	w.open('{')
	w.list("offsetTable")
	for _, queue := range sortedQueues(q.Offsets) {
		w.open('{')
		w.text("brokerName", queue.BrokerName)
		w.int("offset", q.Offsets[queue])
		w.int("queueId", int64(queue.QueueID))
		w.text("topic", queue.Topic)
		w.close('}')
	}
	w.close(']')
	w.close('}')
	f.Body = w.b
}

// offsets writes a map keyed by queue, which is not valid JSON: see queueName.
func (w *writer) offsets(name string, m map[message.Queue]int64) {
	w.object(name)
	for _, q := range sortedQueues(m) {
		w.queueName(q.BrokerName, q.Topic, q.QueueID)
		w.number(m[q])
	}
	w.close('}')
}

// offsetsOf reads a map keyed by queue, a list of pairs (gson), or a list of queues with
// an offset member. It skips negative offsets and invalid queues. The map is never nil.
func offsetsOf(v Value) map[message.Queue]int64 {
	m := make(map[message.Queue]int64)
	add := func(queue, offset Value) {
		if q, at := queueOf(queue), offset.Int(-1); at >= 0 && q.QueueID >= 0 && q.Topic != "" {
			m[q] = at
		}
	}
	v.Each(add)
	for _, item := range v.List() {
		if pair := item.List(); len(pair) == 2 {
			add(pair[0], pair[1])
		} else {
			add(item, item.Get("offset"))
		}
	}
	return m
}

// consumeResultOf reads a result by name, or by number as the Go client writes it. An
// unknown result is a failure.
func consumeResultOf(v Value) protocol.ConsumeResult {
	for r := protocol.ConsumeSuccess; r <= protocol.ConsumeReturnNull; r++ {
		if strings.EqualFold(v.Text(), r.String()) || v.Int(math.MinInt64) == int64(r) {
			return r
		}
	}
	return protocol.ConsumeException
}

// Properties of a consumer's running info. Java: ConsumerRunningInfo.
const (
	propOrderly = "PROP_CONSUMEORDERLY"
	propType    = "PROP_CONSUME_TYPE"
	propStart   = "PROP_CONSUMER_START_TIMESTAMP"
	propThreads = "PROP_THREADPOOL_CORE_SIZE"
)

// memberCachedBytes is cachedMsgSizeInMiB without rounding. RocketMQ ignores it.
const memberCachedBytes = "cachedMsgSizeInBytes"

func consumerStatusResponse(b *binder, r *protocol.GetConsumerStatusResponse) {
	b.object(func(w *writer) {
		w.object("consumerTable")
		for _, id := range sortedKeys(r.Offsets) {
			w.offsets(id, r.Offsets[id])
		}
		w.close('}')
		w.emptyObject("messageQueueTable")
	}, func(v Value) {
		r.Offsets = make(map[string]map[message.Queue]int64)
		v.Get("consumerTable").Each(func(id, offsets Value) { r.Offsets[id.Text()] = offsetsOf(offsets) })
	})
}

func peerStatusResponse(b *binder, r *protocol.PeerConsumerStatusResponse) {
	b.object(func(w *writer) {
		w.emptyObject("consumerTable")
		w.offsets("messageQueueTable", r.Offsets)
	}, func(v Value) {
		r.Offsets = offsetsOf(v.Get("messageQueueTable"))
	})
}

// relayed is object for a client's response that a broker forwards. Decoding keeps
// the body in verbatim, and encoding sends verbatim if it is set.
func (b *binder) relayed(verbatim *[]byte, write func(*writer), read func(Value)) {
	b.bytes(verbatim)
	if b.decoding || *verbatim == nil {
		b.object(write, read)
	}
}

func consumeDirectlyResponse(b *binder, r *protocol.ConsumeMessageDirectlyResponse) {
	b.relayed(&r.Verbatim, func(w *writer) {
		w.bool("autoCommit", r.AutoCommit)
		w.text("consumeResult", r.Result.String())
		w.bool("order", r.Orderly)
		if r.Remark != "" {
			w.text("remark", r.Remark)
		}
		w.int("spentTimeMills", r.Spent.Milliseconds())
	}, func(v Value) {
		r.AutoCommit = v.Get("autoCommit").Bool(true)
		r.Result = consumeResultOf(v.Get("consumeResult"))
		r.Orderly = v.Get("order").Bool(false)
		r.Remark = v.Get("remark").Text()
		r.Spent = duration(v.Get("spentTimeMills").Int(0))
	})
}

func runningInfoResponse(b *binder, r *protocol.GetConsumerRunningInfoResponse) {
	b.relayed(&r.Verbatim, func(w *writer) {
		w.emptyObject("mqPopTable")
		w.object("mqTable")
		for i := range r.Queues {
			q := &r.Queues[i]
			w.queueName(q.BrokerName, q.Topic, q.QueueID)
			w.open('{')
			w.int("cachedMsgCount", int64(q.CachedCount))
			w.int("cachedMsgMaxOffset", q.CachedMax)
			w.int("cachedMsgMinOffset", q.CachedMin)
			w.int(memberCachedBytes, q.CachedBytes)
			w.int("cachedMsgSizeInMiB", q.CachedBytes>>20)
			w.int("commitOffset", q.CommitOffset)
			w.bool("droped", q.Dropped)
			w.int("lastConsumeTimestamp", toMillis(q.LastConsume))
			w.int("lastLockTimestamp", toMillis(q.LastLock))
			w.int("lastPullTimestamp", toMillis(q.LastPull))
			w.bool("locked", q.Locked)
			w.int("transactionMsgCount", int64(q.InOrder.Count))
			w.int("transactionMsgMaxOffset", q.InOrder.Max)
			w.int("transactionMsgMinOffset", q.InOrder.Min)
			w.close('}')
		}
		w.close('}')
		w.object("properties")
		w.text(propOrderly, strconv.FormatBool(r.Orderly))
		w.text(propStart, strconv.FormatInt(toMillis(r.Start), 10))
		w.text(propType, nameOfType(r.Passive))
		w.text(propThreads, strconv.Itoa(r.Concurrency))
		w.close('}')
		w.statusTable(r.Status)
		w.subscriptions("subscriptionSet", r.Subscriptions)
	}, func(v Value) {
		props := v.Get("properties")
		r.Orderly = props.Get(propOrderly).Bool(false)
		r.Passive = strings.EqualFold(props.Get(propType).Text(), consumePassively)
		r.Start = fromMillis(props.Get(propStart).Int(0))
		r.Concurrency = props.Get(propThreads).int32(0)
		r.Subscriptions = subscriptionsOf(v.Get("subscriptionSet"))
		r.Status = statusTableOf(v.Get("statusTable"))
		v.Get("mqTable").Each(func(name, value Value) {
			q := queueOf(name)
			r.Queues = append(r.Queues, protocol.ProcessQueueInfo{
				Topic: q.Topic, BrokerName: q.BrokerName, QueueID: q.QueueID,
				CommitOffset: value.Get("commitOffset").Int(0),
				CachedMin:    value.Get("cachedMsgMinOffset").Int(0),
				CachedMax:    value.Get("cachedMsgMaxOffset").Int(0),
				CachedCount:  value.Get("cachedMsgCount").int32(0),
				CachedBytes:  value.Get(memberCachedBytes).Int(value.Get("cachedMsgSizeInMiB").Int(0) << 20),
				Locked:       value.Get("locked").Bool(false),
				Dropped:      value.Get("droped").Bool(value.Get("dropped").Bool(false)), // RocketMQ's name, and the Go client's
				LastLock:     fromMillis(value.Get("lastLockTimestamp").Int(0)),
				LastPull:     fromMillis(value.Get("lastPullTimestamp").Int(0)),
				LastConsume:  fromMillis(value.Get("lastConsumeTimestamp").Int(0)),
				InOrder: protocol.OffsetRange{
					Count: value.Get("transactionMsgCount").int32(0),
					Min:   value.Get("transactionMsgMinOffset").Int(0), Max: value.Get("transactionMsgMaxOffset").Int(0),
				},
			})
		})
		slices.SortFunc(r.Queues, func(a, b protocol.ProcessQueueInfo) int {
			return message.Queue{Topic: a.Topic, BrokerName: a.BrokerName, QueueID: a.QueueID}.
				Compare(message.Queue{Topic: b.Topic, BrokerName: b.BrokerName, QueueID: b.QueueID})
		})
	})
	if b.h.err != nil && b.f.Remark != "" {
		// The official Go client reports its failure in the remark of a success. It
		// fails from 10 to 20 s after it starts, while its statistics have one sample.
		b.h.err = fmt.Errorf("%w, %s", b.h.err, b.f.Remark)
	}
}

// statusTable writes times as milliseconds. Java: ConsumeStatus.
func (w *writer) statusTable(table map[string]protocol.ConsumeStatus) {
	w.object("statusTable")
	for _, topic := range sortedKeys(table) {
		s := table[topic]
		w.object(topic)
		w.int("consumeFailedMsgs", s.FailedLastHour)
		w.float("consumeFailedTPS", s.FailRate)
		w.float("consumeOKTPS", s.ConsumeRate)
		w.float("consumeRT", float64(s.ConsumeTime)/float64(time.Millisecond))
		w.float("pullRT", float64(s.PullTime)/float64(time.Millisecond))
		w.float("pullTPS", s.PullRate)
		w.close('}')
	}
	w.close('}')
}

func statusTableOf(v Value) map[string]protocol.ConsumeStatus {
	if v.Len() == 0 {
		return nil
	}
	table := make(map[string]protocol.ConsumeStatus)
	v.Each(func(topic, s Value) {
		millis := func(name string) time.Duration {
			return time.Duration(math.Round(max(min(s.Get(name).float(), 1e12), 0) * float64(time.Millisecond)))
		}
		table[topic.Text()] = protocol.ConsumeStatus{
			PullRate: s.Get("pullTPS").float(), ConsumeRate: s.Get("consumeOKTPS").float(), FailRate: s.Get("consumeFailedTPS").float(),
			PullTime: millis("pullRT"), ConsumeTime: millis("consumeRT"), FailedLastHour: s.Get("consumeFailedMsgs").Int(0),
		}
	})
	return table
}
