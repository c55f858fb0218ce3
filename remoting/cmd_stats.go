package remoting

import "github.com/pocketmq/pocketmq/protocol"

func statsCommands() []codec {
	return []codec{
		define(spec{to: toBroker}, noFields[protocol.GetRuntimeInfoRequest],
			func(b *binder, r *protocol.GetRuntimeInfoResponse) { b.object(func(o object) { o.kvTable(&r.Values) }) }),

		// Java: BrokerStatsData.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetStatsRequest) {
				b.text("statsName", &q.Name)
				b.text("statsKey", &q.Key)
			}, statsResponse),

		// Java: ConsumeStatsList.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetBrokerConsumeStatsRequest) { b.bool("isOrder", &q.OrderedOnly) },
			brokerConsumeStatsResponse),

		// Java: QueryConsumeTimeSpanBody.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumeTimeSpanRequest) {
				b.text("topic", &q.Topic)
				b.text("group", &q.Group)
			}, timeSpanResponse),
	}
}

func statsResponse(b *binder, r *protocol.GetStatsResponse) {
	item := func(o object, s *protocol.StatsItem) {
		o.float("avgpt", &s.PerRequest)
		o.long("sum", &s.Sum)
		o.float("tps", &s.Rate)
	}
	b.object(func(o object) {
		nested(o, "statsDay", &r.Day, item)
		nested(o, "statsHour", &r.Hour, item)
		nested(o, "statsMinute", &r.Minute, item)
	})
}

func brokerConsumeStatsResponse(b *binder, r *protocol.GetBrokerConsumeStatsResponse) {
	b.irregular(func(w *writer) {
		var lag, inFlight int64
		w.text("brokerAddr", r.BrokerAddr)
		w.list("consumeStatsList")
		for _, group := range sortedKeys(r.Groups) {
			w.open('{')
			list(object{b: b, w: w}, group, new(r.Groups[group]), consumeStats)
			for _, topic := range r.Groups[group] {
				for _, s := range topic.Queues {
					lag, inFlight = lag+s.Lag(), inFlight+s.InFlight+s.Pulled
				}
			}
			w.close('}')
		}
		w.close(']')
		w.int("totalDiff", lag)
		w.int("totalInflightDiff", inFlight)
	}, func(v Value) {
		r.BrokerAddr, r.Groups = v.Get("brokerAddr").Text(), make(map[string][]protocol.GetConsumeStatsResponse)
		for _, groups := range v.Get("consumeStatsList").List() {
			groups.Each(func(group, topics Value) {
				for _, topic := range topics.List() {
					stats := r.Groups[group.Text()]
					consumeStats(object{b: b, decoding: true, v: topic}, appendZero(&stats))
					r.Groups[group.Text()] = stats
				}
			})
		}
	})
}

func timeSpanResponse(b *binder, r *protocol.GetConsumeTimeSpanResponse) {
	b.object(func(o object) {
		list(o, "consumeTimeSpanSet", &r.Queues, func(o object, s *protocol.TimeSpan) {
			q := b.ownQueue(s.QueueID)
			converted(o, "consumeTimeStamp", &s.Consumed, toInstant, fromMillis)
			o.duration("delayTime", &s.Delay)
			converted(o, "maxTimeStamp", &s.Last, toInstant, fromMillis)
			nested(o, "messageQueue", &q, queue)
			converted(o, "minTimeStamp", &s.First, toInstant, fromMillis)
			decoded(b, &s.QueueID, q.QueueID)
		})
	})
}
