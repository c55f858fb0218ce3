package prometheus

import (
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const helpUp = "Whether the server is running."

func nameServer(out sink, m pocketmq.NameServerMetrics) {
	out = out.with("node_type", "nameserver", "node_id", m.Name)
	out.flag("pocketmq_up", helpUp, m.Running)
	if !m.Running {
		return
	}
	out.gauge("pocketmq_namesrv_brokers", "Brokers in the routes.", float64(len(m.Status.Brokers)))
	out.gauge("pocketmq_namesrv_topics", "Topics with a route.", float64(m.Status.Topics))
	out.counter("pocketmq_namesrv_route_changes_total", "Changes of a topic's route.", m.Status.RouteChanges)
	out.counter("pocketmq_namesrv_registrations_total", "Brokers that entered the routes.", m.Registrations)
	out.counter("pocketmq_namesrv_expirations_total", "Brokers that were dropped from the routes.", m.Expirations)
	for _, b := range m.Status.Brokers {
		out.with("broker_name", b.Name, "broker_id", strconv.FormatInt(b.ID, 10)).
			gauge("pocketmq_namesrv_heartbeat_age_seconds", "Time since a broker last registered or sent a heartbeat.", b.Age.Seconds())
	}
	requests(out, m.Requests)
}

func requests(out sink, list []pocketmq.RequestMetrics) {
	for _, r := range list {
		longPoll := r.Code == protocol.CodePullMessage || r.Code == protocol.CodePopMessage || r.Code == protocol.CodeNotification
		out := out.with("protocol_type", "remoting", "request_code", strconv.Itoa(int(r.Code)), "is_long_polling", strconv.FormatBool(longPoll))
		for name, help := range withUnit("milliseconds", "rocketmq_rpc_latency", "Milliseconds in the handler of a request.") {
			out.durations(name, help, r.Time, time.Millisecond)
		}
		out.counter("pocketmq_rpc_failures_total", "Requests whose handler returned an error.", r.Failed)
	}
}

func broker(out sink, m pocketmq.BrokerMetrics) {
	out = out.with("cluster", m.Cluster, "node_type", "broker", "node_id", m.Name, "broker_id", strconv.FormatInt(m.ID, 10))
	out.flag("pocketmq_up", helpUp, m.Running)
	if !m.Running {
		return
	}
	out.flag("pocketmq_broker_master", "Whether the broker is its group's master.", m.Status.Role == pocketmq.RoleMaster)
	out.flag("pocketmq_broker_writable", "Whether the broker accepts sends.", m.Status.Writable)
	out.gauge("pocketmq_broker_epoch", "Epoch of the master that the broker is or follows.", float64(m.Status.Epoch))
	out.gauge("pocketmq_broker_connections", "Open client connections.", float64(m.Status.Connections))
	out.gauge("pocketmq_broker_long_polls", "Pulls and pops that wait for a message.", float64(m.Status.HeldPulls))
	out.gauge("rocketmq_broker_permission", "Permission of the broker: 4 to read plus 2 to write.", float64(m.Perm))
	out.gauge("rocketmq_topic_number", "Topics, including system topics.", float64(m.TopicCount))
	out.gauge("rocketmq_consumer_group_number", "Consumer groups.", float64(m.GroupCount))
	requests(out, m.Requests)
	storage(out, m)
	replication(out, m.Status)
	for _, t := range m.Topics {
		topic(out.with("topic", t.Topic), &m, t)
	}
	for _, g := range m.Groups {
		group(out.with("topic", g.Topic, "consumer_group", g.Group), &m, g)
	}
	for _, c := range m.Clients {
		clients(out.with("language", c.Language, "version", strconv.Itoa(c.Version)), c)
	}
}

func storage(out sink, m pocketmq.BrokerMetrics) {
	s := m.Store
	out.durations("pocketmq_store_read_seconds", "Time of reading the store for a pull.", m.ReadTime, time.Second)
	out.gauge("pocketmq_store_cache_bytes", "Size of the cached blocks.", float64(s.CacheBytes))
	out.gauge("pocketmq_store_cache_limit_bytes", "Limit of the block cache.", float64(s.CacheLimit))
	out.counter("pocketmq_store_cache_hits_total", "Random reads of older files that the cache served.", s.CacheHits)
	out.counter("pocketmq_store_cache_misses_total", "Random reads of older files that went to the disk.", s.CacheMisses)
	if s.DirBytes > 0 {
		out.gauge("pocketmq_store_size_bytes", "Size of the data directory.", float64(s.DirBytes))
	}
	if s.MaxBytes > 0 {
		out.gauge("pocketmq_store_limit_bytes", "Limit of the data directory.", float64(s.MaxBytes))
	}
	if s.RoomBytes >= 0 {
		out.gauge("pocketmq_store_room_bytes", "Bytes that sends may still add, under the limit and on the disk.", float64(s.RoomBytes))
	}
	if s.DiskBytes > 0 {
		out.gauge("pocketmq_disk_size_bytes", "Size of the file system of the data directory.", float64(s.DiskBytes))
		out.gauge("pocketmq_disk_free_bytes", "Free space on the file system of the data directory.", float64(s.FreeBytes))
	}
	if m.Status.Role == pocketmq.RoleMaster {
		out.gauge("pocketmq_delayed_messages", "Messages that wait for their delay level, including retries.", float64(m.PendingDelayed))
	}
	out = out.with("storage_type", "local", "storage_medium", "disk")
	out.gaugeIn("bytes", "rocketmq_storage_size", "Bytes of the commit log.", float64(s.LogBytes))
	out.gauge("rocketmq_storage_flush_behind_bytes", "Bytes that are written and not yet synced.", float64(s.UnsyncedBytes))
	out.gauge("rocketmq_storage_dispatch_behind_bytes", "Bytes that are written and not yet in their queues.", float64(s.UndispatchedBytes))
	var age time.Duration
	if !s.Oldest.IsZero() {
		age = time.Since(s.Oldest)
	}
	out.gaugeIn("milliseconds", "rocketmq_storage_message_reserve_time", "Age of the oldest record in milliseconds.", millis(age))
	out.gauge("rocketmq_timer_dequeue_lag", "Timers that are due and not delivered.", float64(m.OverdueTimers))
	out.gaugeIn("milliseconds", "rocketmq_timer_dequeue_latency", "Milliseconds since the oldest undelivered timer was due.", millis(m.TimerLag))
}

func replication(out sink, st pocketmq.BrokerStatus) {
	if st.Role == pocketmq.RoleSlave {
		out.flag("pocketmq_ha_master_connected", "Whether a slave is connected to its master.", st.Master.Connected)
	}
	for _, s := range st.Slaves {
		out := out.with("replica", strconv.FormatInt(s.ID, 10))
		out.flag("pocketmq_ha_in_sync", "Whether a slave counts for acknowledgements.", s.InSync)
		out.gauge("pocketmq_ha_lag_messages", "Records that a slave has not acknowledged.", float64(s.LagMessages))
		out.gauge("pocketmq_ha_lag_bytes", "Estimated size of the records that a slave has not acknowledged.", float64(s.LagBytes))
		out.gauge("pocketmq_ha_lag_seconds", "Age of the oldest record that a slave has not acknowledged.", s.Lag.Seconds())
	}
}

// topic leaves out retries and dead letters, as RocketMQ does. Only a master reports
// pending messages, so that a sum over the brokers counts each once.
func topic(out sink, m *pocketmq.BrokerMetrics, t pocketmq.TopicMetrics) {
	if isRetry(t.Topic) {
		return
	}
	for _, part := range t.Types {
		out := out.with("message_type", part.Type, "is_system", strconv.FormatBool(message.IsSystemTopic(t.Topic, m.Cluster, m.Name)))
		out.counter("rocketmq_messages_in_total", "Messages stored for producers.", part.In.Messages)
		out.counter("rocketmq_throughput_in_total", "Bytes of messages stored for producers.", part.In.Bytes)
		bounds := make([]float64, len(part.SizeBounds))
		for i, bound := range part.SizeBounds {
			bounds[i] = float64(bound)
		}
		out.histogram("rocketmq_message_size", "Stored bytes of a message.", bounds, part.SizeCounts, float64(part.In.Bytes))
	}
	out.counter("rocketmq_commit_messages_total", "Committed transactions.", t.Committed)
	out.counter("rocketmq_rollback_messages_total", "Transactions that were rolled back.", t.RolledBack)
	out.counter("rocketmq_timer_dequeue_total", "Timers that were delivered.", t.FiredTimers)
	if m.Status.Role == pocketmq.RoleMaster {
		out.gauge("rocketmq_half_messages", "Open transactions.", float64(t.OpenTransactions))
		out.gauge("rocketmq_timing_messages", "Pending timers.", float64(t.PendingTimers))
	}
}

func group(out sink, m *pocketmq.BrokerMetrics, g pocketmq.GroupMetrics) {
	out = out.with("is_system", strconv.FormatBool(message.IsSystemGroup(g.Group) || message.IsSystemTopic(g.Topic, m.Cluster, m.Name)))
	out.counter("rocketmq_send_to_dlq_messages_total", "Messages that became dead letters.", g.DeadLetters)
	out.counter("pocketmq_retry_messages_total", "Messages that were sent back or popped again.", g.Retries)
	out.counter("pocketmq_unconsumed_deleted_messages_total", "Unconsumed messages and dead letters that retention deleted.", g.Deleted)
	out.counter("pocketmq_acked_messages_total", "Popped messages that were acknowledged.", g.Acked)
	out = out.with("is_retry", strconv.FormatBool(isRetry(g.Topic)))
	out.counter("rocketmq_messages_out_total", "Messages pulled or popped.", g.Out.Messages)
	out.counter("rocketmq_throughput_out_total", "Stored bytes of messages pulled or popped.", g.Out.Bytes)
	if m.Status.Role != pocketmq.RoleMaster || g.LagUnknown {
		return
	}
	out.gauge("rocketmq_consumer_lag_messages", "Messages that a group has not consumed.", float64(g.Lag))
	out.gaugeIn("milliseconds", "rocketmq_consumer_lag_latency", "Age of the oldest unconsumed message in milliseconds.", millis(g.LagAge))
	out.gauge("rocketmq_consumer_inflight_messages", "Messages that are pulled or popped, and not committed.", float64(g.InFlight))
	out.gauge("rocketmq_consumer_ready_messages", "Messages that are not pulled or popped yet.", float64(g.Ready))
	out.gaugeIn("milliseconds", "rocketmq_consumer_queueing_latency", "Age of the oldest ready message in milliseconds.", millis(g.ReadyAge))
}

func clients(out sink, c pocketmq.ClientMetrics) {
	protocol := "remoting"
	if c.GRPC {
		protocol = "grpc"
	}
	out = out.with("protocol_type", protocol)
	if c.Group == "" {
		out.gauge("rocketmq_producer_connections", "Connected producers.", float64(c.Count))
		return
	}
	mode := "pull"
	if c.Push {
		mode = "push"
	}
	out.with("consumer_group", c.Group, "consume_mode", mode, "is_system", strconv.FormatBool(message.IsSystemGroup(c.Group))).
		gauge("rocketmq_consumer_connections", "Connected consumers.", float64(c.Count))
}

func isRetry(topic string) bool { return message.IsRetryTopic(topic) || message.IsDLQTopic(topic) }
