package stats

import (
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/node/metrics"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
)

// Type is the type of a sent message. Java: TopicMessageType.
type Type int

// The message types.
const (
	Normal Type = iota
	Ordered
	Delayed
	Transactional
	Types // their number
)

func (t Type) String() string { return [Types]string{"normal", "fifo", "delay", "transaction"}[t] }

// SizeBounds returns the inclusive upper bounds of RocketMQ's buckets of message sizes.
func SizeBounds() [6]int64 { return [...]int64{1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20} }

// Stats holds a broker's instruments. Meters count messages and their stored bytes.
type Stats struct {
	OriginBytes int // that a message has beyond its stored record; set before use

	Began    time.Time
	Requests node.Requests

	In, Out                metrics.Meter // a call of Out is a response with messages
	Misses                 metrics.Meter // reads of pulls that found nothing
	Acked                  metrics.Meter
	TimersSet, TimersFired metrics.Meter
	ReadTime               metrics.Histogram // of the reads of pulls

	Topics metrics.Series[Topic]
	Groups metrics.Series[Group]

	Senders Senders
}

// Topic holds the instruments of a topic.
type Topic struct {
	In                                 [Types]metrics.Meter
	Sizes                              [Types][7]atomic.Int64 // by SizeBounds
	Committed, RolledBack, TimersFired atomic.Int64
}

// Group holds the instruments of a consumer group in a topic.
type Group struct {
	Out, Acked, SentBack metrics.Meter
	Retries, DeadLetters atomic.Int64
	Deleted              atomic.Int64 // by retention, before the group had finished them
}

// KeyOf returns the key of a topic's series, or with a group that of the group's.
// Lite topics have their parent's.
func KeyOf(topic, group string) metrics.Key {
	return metrics.Key{Topic: lite.Topic(lite.Topic(topic).Owner()).Series(), Group: group}
}

// Topic returns the instruments of a topic.
func (s *Stats) Topic(topic string) *Topic { return s.Topics.At(KeyOf(topic, "")) }

// Group returns the instruments of a group in a topic.
func (s *Stats) Group(group, topic string) *Group { return s.Groups.At(KeyOf(topic, group)) }

// Stored counts a send of n messages. Those of a batch count with their mean size.
func (s *Stats) Stored(now time.Time, topic string, kind Type, n, bytes int) {
	t, bucket := s.Topic(topic), 0
	bytes += n * s.OriginBytes
	for _, bound := range SizeBounds() {
		if int64(bytes) <= bound*int64(n) {
			break
		}
		bucket++
	}
	t.Sizes[kind][bucket].Add(int64(n))
	t.In[kind].Add(now, int64(n), int64(bytes))
	s.In.Add(now, int64(n), int64(bytes))
}

// Delivered counts a response with records.
func (s *Stats) Delivered(now time.Time, group, topic string, records [][]byte) {
	var bytes int64
	for _, r := range records {
		bytes += int64(len(r) + s.OriginBytes)
	}
	s.Group(group, topic).Out.Add(now, int64(len(records)), bytes)
	s.Out.Add(now, int64(len(records)), bytes)
}

// SentBack counts a failed message that was stored as a retry or a dead letter.
func (s *Stats) SentBack(now time.Time, group, topic string, dead bool) {
	g := s.Group(group, topic)
	g.SentBack.Add(now, 1, 0)
	if dead {
		g.DeadLetters.Add(1)
	} else {
		g.Retries.Add(1)
	}
}

// Acknowledged counts popped messages that a group has finished.
func (s *Stats) Acknowledged(now time.Time, group, topic string, n int) {
	s.Group(group, topic).Acked.Add(now, int64(n), 0)
	s.Acked.Add(now, int64(n), 0)
}

// DropTopic removes the series of a deleted topic.
func (s *Stats) DropTopic(topic string) {
	s.Topics.DeleteTopic(topic)
	s.Groups.DeleteTopic(topic)
}

// DropGroup removes the series of a deleted group.
func (s *Stats) DropGroup(group string) { s.Groups.DeleteGroup(group) }

// Meters returns the meters of all types.
func (t *Topic) Meters() (meters []*metrics.Meter) {
	for i := range t.In {
		meters = append(meters, &t.In[i])
	}
	return meters
}

// Backlog is what a broker has stored and not yet made consumable.
type Backlog struct {
	Transactions, Timers map[string]int // by topic
	OverdueTimers        int
	TimerLag             time.Duration // since the oldest of them was due
	Levels               []Level       // the first is delay level 1
}

// Level is the progress of a delay level, in offsets of its queue.
type Level struct{ Next, End int64 }
