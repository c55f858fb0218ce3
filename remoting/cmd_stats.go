package remoting

import "github.com/pocketmq/pocketmq/protocol"

func statsCommands() []codec {
	return []codec{
		define(spec{to: toBroker}, noFields[protocol.GetRuntimeInfoRequest],
			func(b *binder, r *protocol.GetRuntimeInfoResponse) { b.kvTable(b.f.object, &r.Values) }),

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
	items := map[string]*protocol.StatsItem{"statsMinute": &r.Minute, "statsHour": &r.Hour, "statsDay": &r.Day}
	b.object(func(w *writer) {
		for _, name := range sortedKeys(items) {
			w.object(name)
			w.float("avgpt", items[name].PerRequest)
			w.int("sum", items[name].Sum)
			w.float("tps", items[name].Rate)
			w.close('}')
		}
	}, func(v Value) {
		for name, item := range items {
			s := v.Get(name)
			*item = protocol.StatsItem{Sum: s.Get("sum").Int(0), Rate: s.Get("tps").float(), PerRequest: s.Get("avgpt").float()}
		}
	})
}

func brokerConsumeStatsResponse(b *binder, r *protocol.GetBrokerConsumeStatsResponse) {
	b.object(func(w *writer) {
		var lag, inFlight int64
		w.text("brokerAddr", r.BrokerAddr)
		w.list("consumeStatsList")
		for _, group := range sortedKeys(r.Groups) {
			w.open('{')
			w.list(group)
			for _, topic := range r.Groups[group] {
				w.open('{')
				w.consumeStats(b.broker, &topic)
				w.close('}')
				for _, s := range topic.Queues {
					lag, inFlight = lag+s.BrokerOffset-max(s.ConsumerOffset, 0), inFlight+s.InFlight+s.Pulled
				}
			}
			w.close(']')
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
					r.Groups[group.Text()] = append(r.Groups[group.Text()], consumeStatsOf(topic))
				}
			})
		}
	})
}

func timeSpanResponse(b *binder, r *protocol.GetConsumeTimeSpanResponse) {
	b.object(func(w *writer) {
		w.list("consumeTimeSpanSet")
		for _, s := range r.Queues {
			w.open('{')
			w.int("consumeTimeStamp", toInstant(s.Consumed))
			w.int("delayTime", s.Delay.Milliseconds())
			w.int("maxTimeStamp", toInstant(s.Last))
			w.name("messageQueue")
			w.queue(b.broker, b.request.Info().Topic, s.QueueID)
			w.int("minTimeStamp", toInstant(s.First))
			w.close('}')
		}
		w.close(']')
	}, func(v Value) {
		for _, s := range v.Get("consumeTimeSpanSet").List() {
			r.Queues = append(r.Queues, protocol.TimeSpan{
				QueueID: queueOf(s.Get("messageQueue")).QueueID,
				First:   fromMillis(s.Get("minTimeStamp").Int(0)), Last: fromMillis(s.Get("maxTimeStamp").Int(0)),
				Consumed: fromMillis(s.Get("consumeTimeStamp").Int(0)), Delay: duration(s.Get("delayTime").Int(0)),
			})
		}
	})
}
