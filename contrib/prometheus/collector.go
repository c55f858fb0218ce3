package prometheus

import (
	"iter"
	"net/http"
	"strings"
	"time"

	prom "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pocketmq/pocketmq"
)

// Handler serves the metrics of a cluster's servers, and those of the Go runtime and the
// process. It has no access control. To add clients or metrics of your own, register the
// collectors in your own registry instead.
func Handler(c *pocketmq.Cluster) http.Handler {
	registry := prom.NewRegistry()
	registry.MustRegister(NewClusterCollector(c), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

// NewClusterCollector returns a collector for a cluster's name servers and brokers,
// including those that are added or restarted later. It does not cover clients.
func NewClusterCollector(c *pocketmq.Cluster) prom.Collector {
	return collector(func(out sink) {
		for i := 0; c.NameServer(i) != nil; i++ {
			nameServer(out, c.NameServer(i).Metrics())
		}
		unknown := make(map[string]bool) // by consumer group
		noteUnknown := func() {
			for group := range c.UnknownLag() {
				unknown[group] = true
			}
		}
		noteUnknown() // before and after the brokers, one of which may start or stop meanwhile
		for b := range c.Brokers() {
			m := b.Metrics()
			broker(out, m)
			for _, g := range m.Groups {
				unknown[g.Group] = unknown[g.Group] || g.LagUnknown
			}
		}
		noteUnknown()
		for group, is := range unknown {
			out.with("consumer_group", group).flag("pocketmq_consumer_lag_unknown", "Whether a part of a group's lag is unknown and not exported.", is)
		}
	})
}

// NewNameServerCollector returns a collector for one name server.
func NewNameServerCollector(s *pocketmq.NameServer) prom.Collector {
	return collector(func(out sink) { nameServer(out, s.Metrics()) })
}

// NewBrokerCollector returns a collector for one broker.
func NewBrokerCollector(b *pocketmq.Broker) prom.Collector {
	return collector(func(out sink) { broker(out, b.Metrics()) })
}

// NewProducerCollector returns a collector for one producer.
func NewProducerCollector(p *pocketmq.Producer) prom.Collector {
	return collector(func(out sink) { producer(out, p.Metrics()) })
}

// Consumer is a pocketmq.Consumer, PullConsumer or SimpleConsumer.
type Consumer interface {
	Metrics() pocketmq.ConsumerMetrics
}

// NewConsumerCollector returns a collector for one consumer.
func NewConsumerCollector(c Consumer) prom.Collector {
	return collector(func(out sink) { consumer(out, c.Metrics()) })
}

// collector describes no metrics, which lets a registry hold several of a kind.
type collector func(sink)

// Describe implements prom.Collector.
func (collector) Describe(chan<- *prom.Desc) {}

// Collect implements prom.Collector.
func (c collector) Collect(ch chan<- prom.Metric) {
	c(sink{ch: ch, descs: make(map[string]*prom.Desc)})
}

// sink emits metrics that share labels.
type sink struct {
	ch            chan<- prom.Metric
	descs         map[string]*prom.Desc // by name and label names
	names, values []string
}

// with returns a sink with further labels, given as pairs of name and value.
func (s sink) with(pairs ...string) sink {
	s.names, s.values = s.names[:len(s.names):len(s.names)], s.values[:len(s.values):len(s.values)]
	for i := 0; i < len(pairs); i += 2 {
		s.names, s.values = append(s.names, pairs[i]), append(s.values, strings.ToValidUTF8(pairs[i+1], "?"))
	}
	return s
}

func (s sink) desc(name, help string) *prom.Desc {
	key := name + " " + strings.Join(s.names, " ")
	if s.descs[key] == nil {
		s.descs[key] = prom.NewDesc(name, help, s.names, nil)
	}
	return s.descs[key]
}

func (s sink) counter(name, help string, n int64) {
	s.ch <- prom.MustNewConstMetric(s.desc(name, help), prom.CounterValue, float64(n), s.values...)
}

func (s sink) gauge(name, help string, v float64) {
	s.ch <- prom.MustNewConstMetric(s.desc(name, help), prom.GaugeValue, v, s.values...)
}

// withUnit yields a metric's name and help as RocketMQ's exporter has them, with the unit
// appended, and then under the released name without it.
func withUnit(unit, name, help string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		_ = yield(name+"_"+unit, help) && yield(name, "Deprecated: use "+name+"_"+unit+".")
	}
}

func (s sink) gaugeIn(unit, name, help string, v float64) {
	for name, help := range withUnit(unit, name, help) {
		s.gauge(name, help, v)
	}
}

func (s sink) flag(name, help string, on bool) {
	if on {
		s.gauge(name, help, 1)
	} else {
		s.gauge(name, help, 0)
	}
}

// histogram takes counts by bucket. The last one is beyond all bounds.
func (s sink) histogram(name, help string, bounds []float64, counts []int64, sum float64) {
	buckets, total := make(map[float64]uint64, len(bounds)), uint64(0)
	for i, n := range counts {
		total += uint64(n)
		if i < len(bounds) {
			buckets[bounds[i]] = total
		}
	}
	s.ch <- prom.MustNewConstHistogram(s.desc(name, help), total, sum, buckets, s.values...)
}

// durations emits h in a unit.
func (s sink) durations(name, help string, h pocketmq.Histogram, unit time.Duration) {
	bounds := make([]float64, len(h.Bounds))
	for i, bound := range h.Bounds {
		bounds[i] = float64(bound) / float64(unit)
	}
	s.histogram(name, help, bounds, h.Counts, float64(h.Sum)/float64(unit))
}

func millis(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
