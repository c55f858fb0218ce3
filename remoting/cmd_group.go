package remoting

import (
	"cmp"

	"github.com/pocketmq/pocketmq/protocol"
)

func groupCommands() []codec {
	return []codec{
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UpdateGroupRequest) {
				b.object(func(o object) { groupConfig(o, &q.Config) })
			}, nil),

		// Java: SubscriptionGroupList.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.UpdateGroupListRequest) {
				b.object(func(o object) {
					b.expect("groupConfigList", !o.v.Get("groupConfigList").Null())
					list(o.strict(), "groupConfigList", &q.Configs, groupConfig)
				})
			}, nil),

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
				b.bool("withScope", &q.WithScope, omitZero)
			},
			func(b *binder, r *protocol.GetConsumeStatsResponse) { b.object(func(o object) { consumeStats(o, r) }) }),

		// Java: ConsumerConnection.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetConsumerConnectionRequest) { b.text("consumerGroup", &q.Group) },
			connectionsResponse),

		// Java: AdminBrokerProcessor.getAllSubscriptionGroup.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetAllGroupConfigRequest) {
				b.page("groupSeq", "maxGroupNum", &q.Page)
				b.bool("withSubscribed", &q.WithSubscribed, omitZero)
				b.bool("masterOnly", &q.MasterOnly, omitZero)
			},
			allGroupsResponse),

		// Java: GetSubscriptionGroupConfigRequestHeader.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetGroupConfigRequest) { b.text("group", &q.Group) },
			func(b *binder, r *protocol.GetGroupConfigResponse) {
				b.object(func(o object) { groupConfig(o, &r.Config) })
			}),

		// Java: GroupList.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetTopicConsumersRequest) { b.text("topic", &q.Topic) },
			func(b *binder, r *protocol.GetTopicConsumersResponse) {
				b.object(func(o object) { o.texts("groupList", &r.Groups) })
			}),
	}
}

// groupConfig omits the default retry policy. Absent members decode as their defaults.
// Java: SubscriptionGroupConfig.
func groupConfig(o object, g *protocol.GroupConfig) {
	if o = o.strict(); o.decoding {
		*g = protocol.DefaultGroupConfig("")
	}
	member(o, "attributes", &g.Attributes, (*writer).textMap, textMapOf)
	o.long("brokerId", &g.BrokerID)
	o.bool("consumeBroadcastEnable", &g.ConsumeBroadcastEnable)
	o.bool("consumeEnable", &g.ConsumeEnable)
	o.bool("consumeFromMinEnable", &g.ConsumeFromMinEnable)
	o.bool("consumeMessageOrderly", &g.ConsumeMessageOrderly)
	o.int("consumeTimeoutMinute", &g.ConsumeTimeoutMinute)
	o.text("groupName", &g.Name)
	if o.has("groupRetryPolicy", g.RetryPolicy != nil) {
		decoded(o.b, &g.RetryPolicy, new(protocol.RetryPolicy))
		nested(o, "groupRetryPolicy", g.RetryPolicy, retryPolicy)
		decoded(o.b, &g.RetryPolicy, g.RetryPolicy.Clone())
	}
	o.int("groupSysFlag", &g.GroupSysFlag)
	o.bool("notifyConsumerIdsChangedEnable", &g.NotifyConsumerIDsChangedEnable)
	if o.has(memberRequestModes, g.RequestModes != nil) {
		decoded(o.b, &g.RequestModes, map[string]protocol.RequestMode{})
		mapping(o, memberRequestModes, &g.RequestModes, func(o object, topic string, m *protocol.RequestMode) {
			o.object(topic, func(o object) {
				o.bool("pop", &m.Pop)
				o.int("popShareQueueNum", &m.ShareQueues)
			})
		})
	}
	o.int("retryMaxTimes", &g.RetryMaxTimes)
	o.int("retryQueueNums", &g.RetryQueues)
	if s := &g.Subscribed; o.has(memberSubscribed, s.Version != 0 || len(s.Topics) > 0) {
		o.object(memberSubscribed, func(o object) {
			o.bool("broadcasting", &s.Broadcasting)
			if o.has("topics", len(s.Topics) > 0) {
				o.texts("topics", &s.Topics)
			}
			o.long("version", &s.Version)
		})
	}
	if o.has(memberRecords, len(g.Records) > 0) {
		list(o, memberRecords, &g.Records, subscriptionRecord)
	}
	o.long("whichBrokerWhenConsumeSlowly", &g.WhichBrokerWhenConsumeSlowly)
}

// Java: GroupRetryPolicy.
func retryPolicy(o object, p *protocol.RetryPolicy) {
	if o.has("customizedRetryPolicy", p.Customized != nil) {
		decoded(o.b, &p.Customized, new(protocol.CustomizedRetry))
		o.object("customizedRetryPolicy", func(o object) {
			member(o, "next", &p.Customized.Next, writeNumbers, func(v Value) []int64 {
				return itemsOf(v, func(v Value) int64 { return v.Int(0) }) // the broker refuses 0
			})
		})
	}
	if o.has("exponentialRetryPolicy", p.Exponential != nil) {
		decoded(o.b, &p.Exponential, new(protocol.DefaultExponentialRetry()))
		o.object("exponentialRetryPolicy", func(o object) {
			o.long("initial", &p.Exponential.Initial)
			o.long("max", &p.Exponential.Max)
			o.long("multiplier", &p.Exponential.Multiplier)
		})
	}
	o.text("type", &p.Type)
	decoded(o.b, &p.Type, cmp.Or(p.Type, protocol.RetryCustomized))
}

// Members that RocketMQ ignores.
const (
	memberRequestModes = "requestModes"
	memberUncommitted  = "uncommitted" // the queue's consumerOffset is 0 because nothing is committed
	memberInFlight     = "inFlight"
	memberFinished     = "finished"
	memberSkipped      = "skipped" // how far the queue's consumerOffset is beyond the committed offset
	memberSubscribed   = "subscribed"
	memberRecords      = "subscriptionRecords"
	memberBrokers      = "brokers"
	memberPassed       = "passed" // finished messages that consumerOffset includes; a released broker sends memberFinished
	memberUnknown      = "unknown"
)

// Java: ConsumeStats.
func consumeStats(o object, r *protocol.GetConsumeStatsResponse) {
	if o.has(memberBrokers, len(r.Brokers) > 0) {
		o.texts(memberBrokers, &r.Brokers)
	}
	o.float("consumeTps", &r.Rate)
	broker := o.b.broker // the same for all queues
	key := func(s *protocol.ConsumeStats) (*string, *string, *int) { return &broker, &s.Topic, &s.QueueID }
	byQueue(o, "offsetTable", &r.Queues, key, func(o object, s *protocol.ConsumeStats) {
		// Tools show brokerOffset - consumerOffset as the lag, and pullOffset - consumerOffset as in flight.
		committed, uncommitted := s.Next()+s.Finished, s.ConsumerOffset < 0
		pulled, passed := committed+s.InFlight+s.Pulled, s.Finished
		o.long("brokerOffset", &s.BrokerOffset)
		o.long("consumerOffset", &committed)
		o.time("lastTimestamp", &s.LastTime)
		o.long("pullOffset", &pulled)
		if o.decoding || s.InFlight != 0 || s.Finished != 0 {
			o.long(memberInFlight, &s.InFlight)
			o.long(memberPassed, &passed)
		}
		if o.decoding {
			o.long(memberFinished, &s.Finished)
			s.Finished += passed
		}
		if o.decoding || s.Skipped != 0 {
			o.long(memberSkipped, &s.Skipped)
		}
		if o.decoding || uncommitted {
			o.bool(memberUncommitted, &uncommitted)
		}
		decoded(o.b, &s.Pulled, max(pulled-committed-s.InFlight, 0))
		committed -= s.Skipped + passed
		if uncommitted {
			committed = -1
		}
		decoded(o.b, &s.ConsumerOffset, committed)
	})
	if o.has(memberUnknown, r.Unknown != "") {
		o.text(memberUnknown, &r.Unknown)
	}
}

func connectionsResponse(b *binder, r *protocol.GetConsumerConnectionResponse) {
	b.object(func(o object) {
		o.connections(&r.Members)
		enum(o, "consumeFromWhere", &r.From, nameOfFrom, fromOf)
		enum(o, "consumeType", &r.Passive, nameOfType, isPassive)
		enum(o, "messageModel", &r.Model, protocol.MessageModel.String, modelOf)
		byName(o, "subscriptionTable", &r.Subscriptions, func(s *protocol.Subscription) *string { return &s.Topic }, subscription)
		sortDecoded(o, r.Subscriptions, func(a, b protocol.Subscription) int { return cmp.Compare(a.Topic, b.Topic) })
	})
}

func (o object) connections(members *[]protocol.Connection) {
	list(o, "connectionSet", members, func(o object, m *protocol.Connection) {
		o.text("clientAddr", &m.Addr)
		o.text("clientId", &m.ClientID)
		o.text("language", &m.Language)
		o.int("version", &m.Version)
	})
	sortDecoded(o, *members, func(a, b protocol.Connection) int { return cmp.Compare(a.ClientID, b.ClientID) })
}

func allGroupsResponse(b *binder, r *protocol.GetAllGroupConfigResponse) {
	b.object(func(o object) {
		nested(o.strict(), "dataVersion", &r.Version, dataVersion)
		o.emptyObject("forbiddenTable")
		byName(o, "subscriptionGroupTable", &r.Groups, func(g *protocol.GroupConfig) *string { return &g.Name }, groupConfig)
		sortDecoded(o, r.Groups, func(a, b protocol.GroupConfig) int { return cmp.Compare(a.Name, b.Name) })
		decoded(b, &r.Total, len(r.Groups)) // unless the header has it
	})
	b.int("totalGroupNum", &r.Total, optional)
}
