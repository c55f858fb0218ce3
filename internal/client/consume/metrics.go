package consume

import (
	"maps"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// topicMeters are a run's instruments for one topic. Java: ConsumerStatsManager.
type topicMeters struct {
	pulls            metrics.Meter // that brought messages; Sum is their time
	consumed, failed metrics.Meter // Sum is the time of the handler calls
	handlerTime      metrics.Histogram
}

// stats holds the counters and meters of a run. The meters need no lock.
type stats struct {
	began    time.Time // when Start was called
	meters   metrics.Series[topicMeters]
	counters Status // guarded by queueTable.mu; without Running and Idle
}

// of returns the meters of a topic. All light queues count as one topic.
func (s *stats) of(topic string) *topicMeters { return s.meters.At(meterKey(topic)) }

func meterKey(topic string) metrics.Key { return metrics.Key{Topic: lite.Topic(topic).Series()} }

// countPull counts a pull or pop that brought n messages.
func (s *stats) countPull(topic string, n int, took time.Duration) {
	if n > 0 {
		s.of(topic).pulls.Add(time.Now(), int64(n), int64(took))
	}
}

// countCall counts a handler call for n messages that has just ended.
func (s *stats) countCall(topic string, n int, began time.Time, err error) {
	m := s.of(topic)
	took := time.Since(began)
	v := judge(err, n)
	done := v.done
	m.handlerTime.Observe(took)
	if done == n {
		m.consumed.Add(began.Add(took), int64(n), int64(took))
		return
	}
	m.failed.Add(began.Add(took), int64(n-done-v.untried), int64(took))
	if done > 0 {
		m.consumed.Add(began.Add(took), int64(done), 0)
	}
}

// countConsumed counts messages that were consumed without a handler.
func (s *stats) countConsumed(topic string, n int) {
	if n > 0 {
		s.of(topic).consumed.Add(time.Now(), int64(n), 0)
	}
}

// TopicMetrics is a consumer's work on one topic. pocketmq.ConsumerTopicMetrics documents the
// fields.
type TopicMetrics struct {
	Topic                      string
	Received, Consumed, Failed int64
	ConsumeRate                float64
	ConsumeTime                metrics.Distribution
	Cached                     int
	CachedBytes                int64
}

// Metrics returns the figures of the topics that are subscribed or held, sorted.
func (c *Consumer) Metrics() (list []TopicMetrics) {
	r, now := c.run.Load(), time.Now()
	if r == nil {
		return nil
	}
	topics := r.meteredTopics()
	for _, k := range slices.SortedFunc(maps.Keys(topics), metrics.Key.Compare) {
		t, m := topics[k], r.stats.meters.At(k)
		consumed := m.consumed.Traffic(r.stats.began, now)
		t.Topic = k.Topic
		t.Received = m.pulls.Total().Count
		t.Consumed = consumed.Messages
		t.Failed = m.failed.Total().Count
		t.ConsumeRate, t.ConsumeTime = consumed.Rate, m.handlerTime.Snapshot()
		list = append(list, t)
	}
	return list
}

// meteredTopics returns the current topics with their cached messages, and forgets all others.
func (r *run) meteredTopics() map[metrics.Key]TopicMetrics {
	topics := make(map[metrics.Key]TopicMetrics)
	for _, s := range r.subs.forHeartbeat() {
		topics[meterKey(s.Topic)] = TopicMetrics{}
	}
	r.table.mu.Lock()
	for q, h := range r.table.held {
		t := topics[meterKey(q.Topic)]
		t.Cached, t.CachedBytes = t.Cached+h.pq.count, t.CachedBytes+h.pq.bytes
		topics[meterKey(q.Topic)] = t
	}
	r.table.mu.Unlock()
	r.stats.meters.DeleteFunc(func(k metrics.Key) bool {
		_, current := topics[k]
		return !current
	})
	return topics
}

// statusTable returns the figures of a consumer's running info. Java: ConsumerStatsManager.consumeStatus.
func (r *run) statusTable(now time.Time) map[string]protocol.ConsumeStatus {
	table := make(map[string]protocol.ConsumeStatus)
	for k := range r.meteredTopics() {
		m := r.stats.meters.At(k)
		pulls := m.pulls.Window(metrics.Minute, r.stats.began, now)
		ok, failed := m.consumed.Window(metrics.Minute, r.stats.began, now), m.failed.Window(metrics.Minute, r.stats.began, now)
		table[k.Topic] = protocol.ConsumeStatus{
			PullRate: pulls.PerSecond(pulls.Count), PullTime: time.Duration(pulls.Sum / max(pulls.Calls, 1)),
			ConsumeRate: ok.PerSecond(ok.Count), ConsumeTime: time.Duration((ok.Sum + failed.Sum) / max(ok.Calls+failed.Calls, 1)),
			FailRate: failed.PerSecond(failed.Count), FailedLastHour: m.failed.Window(metrics.Hour, r.stats.began, now).Count,
		}
	}
	return table
}
