package remoting

import (
	"cmp"
	"slices"

	"github.com/pocketmq/pocketmq/internal/clip"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func groupCommands() []codec {
	return []codec{
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UpdateGroupRequest) {
				b.body(b.f.object,
					func(w *writer) { w.group(&q.Config) },
					func(v Value) { q.Config = b.groupUpdate(v) })
			}, nil),

		// Java: SubscriptionGroupList.
		define(spec{to: toBroker, traits: lasting}, groupListRequest, nil),

		// Java: DeleteSubscriptionGroupRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.DeleteGroupRequest) {
				b.text("groupName", &q.Group)
				b.bool("cleanOffset", &q.CleanOffsets)
			}, nil),

		// Java: ConsumeStats.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumeStatsRequest) {
				b.text("consumerGroup", &q.Group)
				b.text("topic", &q.Topic, omitZero)
				b.text("topicList", &q.TopicList, omitZero)
			}, consumeStatsResponse),

		// Java: ConsumerConnection.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumerConnectionRequest) { b.text("consumerGroup", &q.Group) },
			connectionsResponse),

		// Java: AdminBrokerProcessor.getAllSubscriptionGroup.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetAllGroupConfigRequest) { b.page("groupSeq", "maxGroupNum", &q.Page) },
			allGroupsResponse),

		// Java: GroupList.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetTopicConsumersRequest) { b.text("topic", &q.Topic) },
			func(b *binder, r *protocol.GetTopicConsumersResponse) {
				b.object(
					func(w *writer) { w.texts("groupList", r.Groups) },
					func(v Value) { r.Groups = textsOf(v.Get("groupList")) })
			}),
	}
}

func groupListRequest(b *binder, q *protocol.UpdateGroupListRequest) {
	b.object(func(w *writer) {
		w.list("groupConfigList")
		for i := range q.Configs {
			w.group(&q.Configs[i])
		}
		w.close(']')
	}, func(v Value) {
		for _, g := range b.strict.objects(v, "groupConfigList") {
			q.Configs = append(q.Configs, b.groupUpdate(g))
		}
	})
}

// group omits groupRetryPolicy, which configures a retry mode that we lack and has a
// default if absent. Java: SubscriptionGroupConfig.
func (w *writer) group(g *protocol.GroupConfig) {
	w.open('{')
	w.textMap("attributes", g.Attributes)
	w.int("brokerId", g.BrokerID)
	w.bool("consumeBroadcastEnable", g.ConsumeBroadcastEnable)
	w.bool("consumeEnable", g.ConsumeEnable)
	w.bool("consumeFromMinEnable", g.ConsumeFromMinEnable)
	w.bool("consumeMessageOrderly", g.ConsumeMessageOrderly)
	w.int("consumeTimeoutMinute", int64(g.ConsumeTimeoutMinute))
	w.text("groupName", g.Name)
	w.int("groupSysFlag", int64(g.GroupSysFlag))
	w.bool("notifyConsumerIdsChangedEnable", g.NotifyConsumerIDsChangedEnable)
	if g.RequestModes != nil {
		w.object(memberRequestModes)
		for _, topic := range sortedKeys(g.RequestModes) {
			w.object(topic)
			w.bool("pop", g.RequestModes[topic].Pop)
			w.int("popShareQueueNum", int64(g.RequestModes[topic].ShareQueues))
			w.close('}')
		}
		w.close('}')
	}
	w.int("retryMaxTimes", int64(g.RetryMaxTimes))
	w.int("retryQueueNums", int64(g.RetryQueues))
	w.int("whichBrokerWhenConsumeSlowly", g.WhichBrokerWhenConsumeSlowly)
	w.close('}')
}

// groupUpdate reads the new settings of a group, and refuses a retry policy other than
// RocketMQ's default.
func (b *binder) groupUpdate(v Value) protocol.GroupConfig {
	g, policy := b.strict.group(v), v.Get("groupRetryPolicy")
	if kind := policy.Get("type"); !kind.Null() && kind.Text() != "CUSTOMIZED" || !policy.Get("customizedRetryPolicy").Null() {
		b.check(protocol.Errorf(protocol.RequestCodeNotSupported,
			"group %q: groupRetryPolicy is not supported; retries follow the broker's delay levels", clip.To(g.Name, maxQuoted)))
	}
	return g
}

// group reads a group's settings. Absent members get their defaults.
func (m *members) group(v Value) protocol.GroupConfig {
	g := protocol.DefaultGroupConfig(v.Get("groupName").Text())
	g.ConsumeEnable = v.Get("consumeEnable").Bool(g.ConsumeEnable)
	g.ConsumeFromMinEnable = v.Get("consumeFromMinEnable").Bool(g.ConsumeFromMinEnable)
	g.ConsumeBroadcastEnable = v.Get("consumeBroadcastEnable").Bool(g.ConsumeBroadcastEnable)
	g.ConsumeMessageOrderly = v.Get("consumeMessageOrderly").Bool(g.ConsumeMessageOrderly)
	g.RetryQueues = m.int(v, "retryQueueNums", g.RetryQueues)
	g.RetryMaxTimes = m.int(v, "retryMaxTimes", g.RetryMaxTimes)
	g.BrokerID = m.long(v, "brokerId", g.BrokerID)
	g.WhichBrokerWhenConsumeSlowly = m.long(v, "whichBrokerWhenConsumeSlowly", g.WhichBrokerWhenConsumeSlowly)
	g.NotifyConsumerIDsChangedEnable = v.Get("notifyConsumerIdsChangedEnable").Bool(g.NotifyConsumerIDsChangedEnable)
	g.GroupSysFlag = m.int(v, "groupSysFlag", g.GroupSysFlag)
	g.ConsumeTimeoutMinute = m.int(v, "consumeTimeoutMinute", g.ConsumeTimeoutMinute)
	v.Get("attributes").Each(func(name, value Value) { g.Attributes[name.Text()] = value.Text() })
	if modes := v.Get(memberRequestModes); !modes.Null() {
		g.RequestModes = make(map[string]protocol.RequestMode)
		modes.Each(func(topic, mode Value) {
			g.RequestModes[topic.Text()] = protocol.RequestMode{Pop: mode.Get("pop").Bool(false), ShareQueues: m.int(mode, "popShareQueueNum", 0)}
		})
	}
	return g
}

// Members that RocketMQ ignores.
const (
	memberRequestModes = "requestModes"
	memberUncommitted  = "uncommitted" // the queue's consumerOffset is 0 because nothing is committed
	memberInFlight     = "inFlight"
	memberFinished     = "finished"
)

func consumeStatsResponse(b *binder, r *protocol.GetConsumeStatsResponse) {
	b.object(func(w *writer) { w.consumeStats(b.broker, r) }, func(v Value) { *r = consumeStatsOf(v) })
}

// consumeStats writes the members of Java's ConsumeStats.
func (w *writer) consumeStats(broker string, r *protocol.GetConsumeStatsResponse) {
	w.float("consumeTps", r.Rate)
	w.object("offsetTable")
	for _, s := range r.Queues {
		w.queueName(broker, s.Topic, s.QueueID)
		w.open('{')
		w.int("brokerOffset", s.BrokerOffset)
		w.int("consumerOffset", max(s.ConsumerOffset, 0))
		w.int("lastTimestamp", toMillis(s.LastTime))
		w.int("pullOffset", max(s.ConsumerOffset, 0)+s.InFlight+s.Pulled) // tools show the difference as in flight
		if s.InFlight != 0 || s.Finished != 0 {
			w.int(memberInFlight, s.InFlight)
			w.int(memberFinished, s.Finished)
		}
		if s.ConsumerOffset < 0 {
			w.bool(memberUncommitted, true)
		}
		w.close('}')
	}
	w.close('}')
}

func consumeStatsOf(v Value) protocol.GetConsumeStatsResponse {
	r := protocol.GetConsumeStatsResponse{Rate: v.Get("consumeTps").float()}
	v.Get("offsetTable").Each(func(name, value Value) {
		q := queueOf(name)
		s := protocol.ConsumeStats{
			Topic: q.Topic, QueueID: q.QueueID, BrokerOffset: value.Get("brokerOffset").Int(0),
			ConsumerOffset: value.Get("consumerOffset").Int(0), LastTime: fromMillis(value.Get("lastTimestamp").Int(0)),
			InFlight: value.Get(memberInFlight).Int(0), Finished: value.Get(memberFinished).Int(0),
		}
		s.Pulled = max(value.Get("pullOffset").Int(0)-s.ConsumerOffset-s.InFlight, 0)
		if value.Get(memberUncommitted).Bool(false) {
			s.ConsumerOffset = -1
		}
		r.Queues = append(r.Queues, s)
	})
	slices.SortFunc(r.Queues, func(a, b protocol.ConsumeStats) int {
		return message.Queue{Topic: a.Topic, QueueID: a.QueueID}.Compare(message.Queue{Topic: b.Topic, QueueID: b.QueueID})
	})
	return r
}

func connectionsResponse(b *binder, r *protocol.GetConsumerConnectionResponse) {
	b.object(func(w *writer) {
		w.connections(r.Members)
		w.text("consumeFromWhere", nameOfFrom(r.From))
		w.text("consumeType", nameOfType(r.Passive))
		w.text("messageModel", r.Model.String())
		w.object("subscriptionTable")
		for i := range r.Subscriptions {
			w.name(r.Subscriptions[i].Topic)
			w.subscription(&r.Subscriptions[i])
		}
		w.close('}')
	}, func(v Value) {
		r.Model = modelOf(v.Get("messageModel").Text())
		r.From = fromOf(v.Get("consumeFromWhere").Text())
		r.Passive = isPassive(v.Get("consumeType").Text())
		r.Members = connectionsOf(v)
		v.Get("subscriptionTable").Each(func(topic, value Value) {
			s := subscriptionOf(value)
			s.Topic = topic.Text()
			r.Subscriptions = append(r.Subscriptions, s)
		})
		slices.SortFunc(r.Subscriptions, func(a, b protocol.Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	})
}

func (w *writer) connections(members []protocol.Connection) {
	w.list("connectionSet")
	for _, m := range members {
		w.open('{')
		w.text("clientAddr", m.Addr)
		w.text("clientId", m.ClientID)
		w.text("language", m.Language)
		w.int("version", int64(m.Version))
		w.close('}')
	}
	w.close(']')
}

// connectionsOf returns the connectionSet of v, sorted by client ID.
func connectionsOf(v Value) (members []protocol.Connection) {
	for _, m := range v.Get("connectionSet").List() {
		members = append(members, protocol.Connection{
			ClientID: m.Get("clientId").Text(), Addr: m.Get("clientAddr").Text(), Language: m.Get("language").Text(), Version: m.Get("version").int32(0),
		})
	}
	slices.SortFunc(members, func(a, b protocol.Connection) int { return cmp.Compare(a.ClientID, b.ClientID) })
	return members
}

func allGroupsResponse(b *binder, r *protocol.GetAllGroupConfigResponse) {
	b.object(func(w *writer) {
		w.name("dataVersion")
		w.dataVersion(r.Version)
		w.emptyObject("forbiddenTable")
		w.object("subscriptionGroupTable")
		for i := range r.Groups {
			w.name(r.Groups[i].Name)
			w.group(&r.Groups[i])
		}
		w.close('}')
	}, func(v Value) {
		r.Version = b.strict.dataVersion(v.Get("dataVersion"))
		v.Get("subscriptionGroupTable").Each(func(name, g Value) {
			config := b.strict.group(g)
			config.Name = name.Text()
			r.Groups = append(r.Groups, config)
		})
		slices.SortFunc(r.Groups, func(a, b protocol.GroupConfig) int { return cmp.Compare(a.Name, b.Name) })
		r.Total = len(r.Groups) // unless the header has it
	})
	b.int("totalGroupNum", &r.Total, optional)
}
