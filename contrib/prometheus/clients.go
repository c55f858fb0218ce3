package prometheus

import (
	"time"

	"github.com/pocketmq/pocketmq"
)

func producer(out sink, m pocketmq.ProducerMetrics) {
	out = out.with("client_id", m.ClientID, "producer_group", m.Group)
	const help = "Milliseconds of a send, including its retries."
	out.with("invocation_status", "success").durations("rocketmq_send_cost_time", help, m.SendTime, time.Millisecond)
	out.with("invocation_status", "failure").durations("rocketmq_send_cost_time", help, m.FailedTime, time.Millisecond)
	out.counter("pocketmq_producer_sent_total", "Sends that succeeded.", m.Status.Sent)
	out.counter("pocketmq_producer_failed_total", "Sends that returned an error.", m.Status.Failed)
	out.counter("pocketmq_producer_retries_total", "Attempts after the first of a send.", m.Status.Retried)
	out.gauge("pocketmq_producer_inflight_sends", "Sends that are running.", float64(m.Status.InFlight))
	connections(out, m.Connections)
}

func consumer(out sink, m pocketmq.ConsumerMetrics) {
	out = out.with("client_id", m.ClientID, "consumer_group", m.Group)
	out.counter("pocketmq_consumer_sent_back_total", "Failed messages that a broker accepted for retry or as dead letters.", m.Status.SentBack)
	out.counter("pocketmq_consumer_undecodable_total", "Messages that were corrupt or did not decode.", m.Status.Undecodable)
	out.gauge("pocketmq_consumer_running_handlers", "Handler calls that are running.", float64(m.Status.Running))
	for _, t := range m.Topics {
		out := out.with("topic", t.Topic)
		out.durations("rocketmq_process_time", "Milliseconds of a handler call.", t.ConsumeTime, time.Millisecond)
		out.gauge("rocketmq_consumer_cached_messages", "Messages that are pulled and not finished.", float64(t.Cached))
		out.gauge("rocketmq_consumer_cached_bytes", "Stored bytes of messages that are pulled and not finished.", float64(t.CachedBytes))
		out.counter("pocketmq_consumer_received_total", "Messages pulled or popped.", t.Received)
		out.counter("pocketmq_consumer_consumed_total", "Messages that were consumed.", t.Consumed)
		out.counter("pocketmq_consumer_failed_total", "Messages whose handler failed.", t.Failed)
	}
	connections(out, m.Connections)
}

func connections(out sink, list []pocketmq.ConnectionStatus) {
	for _, c := range list {
		out.with("broker_name", c.Broker, "address", c.Addr).
			flag("pocketmq_client_connected", "Whether a client is connected to a name server or broker.", c.Connected)
	}
}
