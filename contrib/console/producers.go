package console

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/fault"
)

// producer is one that the cluster has started, or another one that has sent messages over a
// connection that is still open. Official clients of one host and producer group count as one.
type producer struct {
	Name    string           `json:"name"`
	Group   string           `json:"group"`
	Rate    float64          `json:"rate"`
	Brokers []producerBroker `json:"brokers"`
	Fault   *faultTolerance  `json:"faultTolerance,omitempty"` // unknown unless the cluster has started it
}

// producerBroker is a producer's view of one broker group.
type producerBroker struct {
	Name         string     `json:"name"`
	Share        float64    `json:"share"`
	Rate         float64    `json:"rate"`
	AvoidedUntil time.Time  `json:"avoidedUntil,omitzero"`
	LatencyMs    *float64   `json:"latencyMs,omitempty"` // of the last attempt
	Unreachable  bool       `json:"unreachable,omitempty"`
	Isolation    *isolation `json:"isolation,omitempty"` // the latest
	messages     int64
}

type isolation struct {
	LatencyMs   float64   `json:"latencyMs"`
	Failed      bool      `json:"failed"`
	ThresholdMs float64   `json:"thresholdMs"`
	Since       time.Time `json:"since"`
	Until       time.Time `json:"until"`
}

type faultTolerance struct {
	Enabled     bool          `json:"enabled"`
	Rules       []latencyRule `json:"rules"`
	FailureMs   float64       `json:"failureMs"`
	MaxIsolated float64       `json:"maxIsolated"`
}

type latencyRule struct {
	ThresholdMs float64 `json:"thresholdMs"`
	AvoidMs     float64 `json:"avoidMs"`
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// producerSet collects the producers of an overview, each with an entry for every broker group.
type producerSet struct {
	groups []string
	byName map[[2]string]*producer // by client and producer group
}

func (c *Console) newProducerSet() *producerSet {
	s := &producerSet{byName: make(map[[2]string]*producer)}
	for b := range c.cluster.Brokers() {
		s.groups = append(s.groups, b.Name())
	}
	s.groups = slices.Compact(s.groups)
	for _, p := range c.cluster.Producers() {
		m := p.Metrics()
		s.at(m.ClientID, m.Group).describeFaults(m.Fault, p.FaultTable(), m.Isolations)
	}
	return s
}

func (s *producerSet) at(client, group string) *producer {
	p := s.byName[[2]string{client, group}]
	if p == nil {
		p = &producer{Name: client, Group: group, Brokers: []producerBroker{}}
		for _, name := range s.groups {
			p.at(name)
		}
		s.byName[[2]string{client, group}] = p
	}
	return p
}

func (p *producer) at(broker string) *producerBroker {
	i := slices.IndexFunc(p.Brokers, func(b producerBroker) bool { return b.Name == broker })
	if i < 0 {
		i, p.Brokers = len(p.Brokers), append(p.Brokers, producerBroker{Name: broker})
	}
	return &p.Brokers[i]
}

func (p *producer) describeFaults(cfg fault.Config, table []fault.Item, isolations []fault.Isolation) {
	p.Fault = &faultTolerance{cfg.Enabled, []latencyRule{}, milliseconds(cfg.IsolationLatency), cfg.MaxIsolated}
	for i, threshold := range cfg.LatencyMax {
		p.Fault.Rules = append(p.Fault.Rules, latencyRule{milliseconds(threshold), milliseconds(cfg.NotAvailable[i])})
	}
	for _, item := range table {
		b := p.at(item.Broker)
		b.LatencyMs, b.Unreachable = new(milliseconds(item.Latency)), !item.Reachable
	}
	for _, i := range isolations {
		b := p.at(i.Broker)
		b.Isolation = (&isolation{milliseconds(i.Latency), i.Failed, milliseconds(i.Threshold), i.Since, i.Until})
		if i.Avoided {
			b.AvoidedUntil = i.Until
		}
	}
}

// count adds what one broker has stored.
func (s *producerSet) count(m *pocketmq.BrokerMetrics) {
	for _, sender := range m.Senders {
		b := s.at(sender.Client, sender.Group).at(m.Name)
		b.Rate, b.messages = b.Rate+sender.Rate, b.messages+sender.Messages
	}
}

// list returns the producers, sorted. The shares of an idle one are those of all its messages.
func (s *producerSet) list() []producer {
	list := make([]producer, 0, len(s.byName))
	for _, key := range slices.SortedFunc(maps.Keys(s.byName), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		p, messages := s.byName[key], int64(0)
		for _, b := range p.Brokers {
			p.Rate, messages = p.Rate+b.Rate, messages+b.messages
		}
		for i, b := range p.Brokers {
			p.Brokers[i].Share = float64(b.messages) / float64(cmp.Or(messages, 1))
			if p.Rate > 0 {
				p.Brokers[i].Share = b.Rate / p.Rate
			}
		}
		list = append(list, *p)
	}
	return list
}
