package remoting

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

func routeCommands() []codec {
	return []codec{
		// Java: ClientRequestProcessor, TopicRouteData.
		define(spec{to: toNameServer}, routeRequest, routeResponse),

		// Java: ClusterInfo.
		define(spec{to: toNameServer}, noFields[protocol.GetClusterInfoRequest], clusterInfoResponse),

		// Java: GetBrokerMemberGroupRequestHeader, GetBrokerMemberGroupResponseBody.
		define(spec{to: toNameServer},
			func(b *binder, q *protocol.GetBrokerMemberGroupRequest) {
				b.text("clusterName", &q.Cluster)
				b.text("brokerName", &q.BrokerName)
			}, memberGroupResponse),

		// The body is a route, of which only the queues are used. Java: RegisterTopicRequestHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.RegisterTopicRequest) {
				b.text("topic", &q.Topic)
				b.body(b.f.body, func(o object) {
					o.texts("brokerDatas", new([]string))
					o.emptyObject("filterServerTable")
					list(o, "queueDatas", &q.Queues, queueData)
				})
			}, nil),

		// Java: DeleteTopicFromNamesrvRequestHeader.
		define(spec{to: toNameServer, traits: lasting, name: "DeleteTopic"},
			func(b *binder, q *protocol.DeleteTopicRouteRequest) {
				b.text("topic", &q.Topic)
				b.text("clusterName", &q.Cluster, omitZero)
			}, nil),

		// Java: WipeWritePermOfBrokerRequestHeader, WipeWritePermOfBrokerResponseHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.WipeWritePermRequest) { b.text("brokerName", &q.BrokerName) },
			func(b *binder, r *protocol.WipeWritePermResponse) { b.int("wipeTopicCount", &r.Topics) }),

		// Java: AddWritePermOfBrokerRequestHeader, AddWritePermOfBrokerResponseHeader.
		define(spec{to: toNameServer, traits: lasting},
			func(b *binder, q *protocol.AddWritePermRequest) { b.text("brokerName", &q.BrokerName) },
			func(b *binder, r *protocol.AddWritePermResponse) { b.int("addTopicCount", &r.Topics) }),
	}
}

func routeRequest(b *binder, q *protocol.GetRouteRequest) {
	b.text("topic", &q.Topic)
	zoneMode := q.Zone != ""
	b.bool(fieldZoneMode, &zoneMode, omitZero)
	b.text(fieldZone, &q.Zone, omitZero)
	if !zoneMode || strings.TrimSpace(q.Zone) == "" {
		decoded(b, &q.Zone, "")
	}
}

// routeResponse must write brokerAddrs, without spaces or escapes, because the Go client
// extracts it with string operations.
func routeResponse(b *binder, resp *protocol.GetRouteResponse) {
	r := &resp.Route
	b.object(func(o object) {
		list(o, "brokerDatas", &r.Brokers, brokerData)
		mapping(o, "filterServerTable", &r.FilterServers, object.texts)
		o.text("orderTopicConf", &r.OrderConf, omitZero)
		list(o, "queueDatas", &r.Queues, queueData)
		sortDecoded(o, r.Queues, func(a, b protocol.QueueData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
		sortDecoded(o, r.Brokers, compareBrokers)
	})
}

// Zone fields of registrations and route requests. Java: MixAll.
const (
	fieldZone     = "__ZONE_NAME"
	fieldZoneMode = "__ZONE_MODE"
)

// Java: BrokerData.
func brokerData(o object, b *protocol.BrokerData) {
	o.brokerAddrs(&b.Addrs)
	o.text("brokerName", &b.BrokerName)
	o.text("cluster", &b.Cluster)
	o.bool("enableActingMaster", new(false))
	o.text("zoneName", &b.Zone, omitZero)
}

// versionStandardJSON is the first client version that reads quoted broker IDs.
// Java: MQVersion.Version.V4_9_4.
const versionStandardJSON = 401

// bareIDs reports whether the client expects broker IDs as unquoted keys, which is not
// valid JSON. Java: ClientRequestProcessor.getRouteInfoByTopic.
//
// Differs: Go clients get valid JSON. The official one reports version 317 but reads both.
func (b *binder) bareIDs() bool {
	f := b.requestFrame
	if f == nil || f.Version >= versionStandardJSON || f.Language == LanguageGo {
		return false
	}
	standard, _ := f.Ext.Get("acceptStandardJsonOnly")
	return !strings.EqualFold(standard, "true")
}

// brokerAddrs binds the addresses of a broker group. A decoded map is never nil.
func (o object) brokerAddrs(addrs *map[int64]string) {
	o.object("brokerAddrs", func(table object) {
		if o.decoding {
			*addrs = make(map[int64]string)
			table.v.Each(func(id, addr Value) {
				n, err := strconv.ParseInt(id.Text(), 10, 64)
				if err != nil {
					broker := truncate.To(o.v.Get("brokerName").Text(), maxQuoted)
					o.b.h.fail("broker %q has an address with the invalid broker ID %q", broker, truncate.To(id.Text(), maxQuoted))
				}
				(*addrs)[n] = addr.Text()
			})
			return
		}
		for _, id := range sortedKeys(*addrs) {
			if o.b.bareIDs() {
				o.w.number(id)
				o.w.colon()
			} else {
				o.w.name(strconv.FormatInt(id, 10))
			}
			o.w.item((*addrs)[id])
		}
	})
}

// Java: QueueData.
func queueData(o object, q *protocol.QueueData) {
	o.text("brokerName", &q.BrokerName)
	integer(o, "perm", &q.Perm)
	o.int("readQueueNums", &q.ReadQueues)
	o.int(o.alias("topicSysFlag", "topicSynFlag"), &q.SysFlag) // RocketMQ 4 has the second name
	o.int("writeQueueNums", &q.WriteQueues)
}

func compareBrokers(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) }

func clusterInfoResponse(b *binder, r *protocol.GetClusterInfoResponse) {
	b.object(func(o object) {
		byName(o, "brokerAddrTable", &r.Brokers, func(d *protocol.BrokerData) *string { return &d.BrokerName }, brokerData)
		sortDecoded(o, r.Brokers, compareBrokers)
		if o.has("stoppedBrokers", len(r.Stopped) > 0) {
			list(o, "stoppedBrokers", &r.Stopped, brokerData)
		}
		if !o.decoding {
			clusters := make(map[string][]string)
			for _, data := range r.Brokers {
				clusters[data.Cluster] = append(clusters[data.Cluster], data.BrokerName)
			}
			mapping(o, "clusterAddrTable", &clusters, object.texts)
		}
	})
}

func memberGroupResponse(b *binder, r *protocol.GetBrokerMemberGroupResponse) {
	b.object(func(o object) {
		o.object("brokerMemberGroup", func(o object) {
			o.brokerAddrs(&r.Addrs)
			o.text("brokerName", &r.BrokerName)
			o.text("cluster", &r.Cluster)
		})
	})
}
