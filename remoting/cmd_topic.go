package remoting

import (
	"cmp"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

func topicCommands() []codec {
	return []codec{
		// Java: CreateTopicRequestHeader.
		define(spec{to: toBroker, traits: lasting}, createTopicRequest, nil),

		// Java: CreateTopicListRequestBody.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.CreateTopicListRequest) {
				b.object(func(o object) {
					b.expect("topicConfigList", !o.v.Get("topicConfigList").Null())
					list(o.strict(), "topicConfigList", &q.Configs, topicConfig)
				})
			}, nil),

		// Java: DeleteTopicRequestHeader.
		define(spec{to: toBroker, traits: lasting},
			func(b *binder, q *protocol.DeleteTopicRequest) { b.text("topic", &q.Topic) }, nil),

		define(spec{to: toBroker},
			func(b *binder, q *protocol.CompactTopicRequest) { b.text("topic", &q.Topic) }, nil),

		// Java: TopicStatsTable.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetTopicStatsRequest) { b.text("topic", &q.Topic) },
			topicStatsResponse),

		// Java: TopicConfigAndQueueMapping.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetTopicConfigRequest) {
				b.text("topic", &q.Topic)
				b.bool("masterOnly", &q.MasterOnly, omitZero)
			},
			func(b *binder, r *protocol.GetTopicConfigResponse) {
				b.object(func(o object) { topicConfig(o, &r.Config) })
			}),

		// Java: AdminBrokerProcessor.getAllTopicConfig.
		define(spec{to: toBroker},
			func(b *binder, q *protocol.GetAllTopicConfigRequest) {
				b.page("topicSeq", "maxTopicNum", &q.Page)
				b.bool("withIncarnations", &q.WithIncarnations, omitZero)
			},
			allTopicsResponse),
	}
}

// Java: TopicFilterType.
const (
	singleTag = "SINGLE_TAG"
	multiTag  = "MULTI_TAG"
)

func nameOfFilter(multi bool) string {
	if multi {
		return multiTag
	}
	return singleTag
}

// Java: TopicConfig.
func topicConfig(o object, t *protocol.TopicConfig) {
	decoded(o.b, t, protocol.TopicConfig{Name: t.Name, ReadQueues: 16, WriteQueues: 16, Perm: protocol.PermRead | protocol.PermWrite}) // Java's defaults
	if o = o.strict(); !o.decoding {
		o.w.textMap("attributes", t.Attributes.Map())
	} else if v := o.v.Get("attributes"); v.Len() > 0 {
		t.Attributes = protocol.AttributesOf(textMapOf(v))
	}
	o.text("incarnation", &t.Incarnation, omitZero)
	o.bool("order", &t.Order)
	integer(o, "perm", &t.Perm)
	o.int("readQueueNums", &t.ReadQueues)
	enum(o, "topicFilterType", &t.MultiTag, nameOfFilter, func(name string) bool { return name == multiTag })
	o.text("topicName", &t.Name)
	o.int("topicSysFlag", &t.SysFlag)
	o.int("writeQueueNums", &t.WriteQueues)
}

func (o object) topicTable(topics *[]protocol.TopicConfig) {
	byName(o, "topicConfigTable", topics, func(t *protocol.TopicConfig) *string { return &t.Name }, topicConfig)
}

// formatChanges formats attribute changes as "+name=value,-name". Java: AttributeParser.
func formatChanges(changes protocol.Attributes) string {
	m := changes.Map()
	var parts []string
	for _, name := range sortedKeys(m) {
		if strings.HasPrefix(name, "-") {
			parts = append(parts, name)
		} else {
			parts = append(parts, name+"="+m[name])
		}
	}
	return strings.Join(parts, ",")
}

// changesOf reads what formatChanges wrote.
func (h *header) changesOf(name string) protocol.Attributes {
	text := h.text(name)
	if text == "" {
		return ""
	}
	changes := make(map[string]string)
	for _, part := range strings.Split(text, ",") {
		key, value, set := strings.Cut(part, "=")
		_, known := changes[key]
		switch {
		case len(key) < 2 || known,
			set != strings.HasPrefix(key, "+"),
			!set && !strings.HasPrefix(key, "-"):
			h.fail("the field %s is %q: use +name=value,-name and list each name once", name, truncate.To(text, maxQuoted))
			return ""
		}
		changes[key] = value
	}
	return protocol.AttributesOf(changes)
}

func createTopicRequest(b *binder, q *protocol.CreateTopicRequest) {
	t := &q.Config
	perm, filter := int(t.Perm), nameOfFilter(t.MultiTag)
	b.text("topic", &t.Name)
	b.constant("defaultTopic", message.AutoCreateTopic)
	b.int("readQueueNums", &t.ReadQueues)
	b.int("writeQueueNums", &t.WriteQueues)
	b.int("perm", &perm)
	b.text("topicFilterType", &filter, optional)
	b.expect("topicFilterType", b.h.text("topicFilterType") != "")
	b.int("topicSysFlag", &t.SysFlag, optional)
	b.bool("order", &t.Order)
	b.text("pmq.template", &q.Template, omitZero)
	if b.decoding {
		t.Perm, t.MultiTag, t.Attributes = protocol.Perm(perm), filter == multiTag, b.h.changesOf("attributes")
		if filter != singleTag && filter != multiTag {
			b.h.fail("the field topicFilterType is %q: use %s or %s", truncate.To(filter, maxQuoted), singleTag, multiTag)
		}
	} else if t.Attributes != "" {
		b.f.put("attributes", formatChanges(t.Attributes))
	}
}

func topicStatsResponse(b *binder, r *protocol.GetTopicStatsResponse) {
	b.irregular(func(w *writer) {
		w.object("offsetTable")
		for i, s := range r.Queues {
			w.queueName(b.ownQueue(i))
			w.open('{')
			w.int("lastUpdateTimestamp", toMillis(s.LastStoreTime))
			w.int("maxOffset", s.MaxOffset)
			w.int("minOffset", s.MinOffset)
			w.close('}')
		}
		w.close('}')
		w.float("topicPutTps", r.Rate)
	}, func(v Value) {
		r.Rate = v.Get("topicPutTps").float()
		entries := v.Get("offsetTable").Len()
		r.Queues = make([]protocol.QueueStats, entries)
		seen := make([]bool, entries)
		v.Get("offsetTable").Each(func(name, value Value) {
			id := queueOf(name).QueueID
			if id < 0 || id >= entries || seen[id] {
				b.h.fail("queue ID %d is repeated or out of range for %d queues", id, entries)
				return
			}
			seen[id] = true
			r.Queues[id] = protocol.QueueStats{
				MinOffset: value.Get("minOffset").Int(0), MaxOffset: value.Get("maxOffset").Int(0),
				LastStoreTime: fromMillis(value.Get("lastUpdateTimestamp").Int(0)),
			}
		})
	})
}

func allTopicsResponse(b *binder, r *protocol.GetAllTopicConfigResponse) {
	b.object(func(o object) {
		nested(o.strict(), "dataVersion", &r.Version, dataVersion)
		nested(o, "mappingDataVersion", new(protocol.DataVersion), dataVersion)
		o.topicTable(&r.Topics)
		o.emptyObject("topicQueueMappingDetailMap")
		sortDecoded(o, r.Topics, func(a, b protocol.TopicConfig) int { return cmp.Compare(a.Name, b.Name) })
		decoded(b, &r.Total, len(r.Topics)) // unless the header has it
	})
	b.int("totalTopicNum", &r.Total, optional)
}
