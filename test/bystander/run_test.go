package bystander_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

const (
	limit       = 64 << 20
	sendTimeout = 3 * time.Second // the default
	brokerName  = "broker-a"

	// Each name is that of a consumer group and of its topic.
	healthyName  = "healthy"
	troubledName = "troubled"

	// Each tick sends one message to each topic. Those to the healthy one add up to 1.5 times the limit.
	ticks       = 2000
	healthyBody = 50 << 10
	badTick     = 100
	keys        = 8
	badKey      = "bad"
)

// sent is the record of one message.
type sent struct {
	topic, key string
	tick       int
	bad        bool
	queue      int
	at         time.Time
	latency    time.Duration // until it was first finished
	finished   int
}

// run is one cell.
type run struct {
	t       *testing.T
	trouble trouble
	kind    consumerKind
	durable bool

	cluster    *pocketmq.Cluster
	producer   *pocketmq.Producer
	troubled   *pocketmq.Consumer
	starts     atomic.Int64 // of the troubled consumer
	tick       atomic.Int64
	background sync.WaitGroup
	log        logCounter

	// Owned by the sender.
	body      int // of the next message to the troubled topic; 0 = none is sent
	skippedTo int // the troubled group has given up the messages of earlier ticks
	sentBytes int
	failures  []error

	mu       sync.Mutex // guards the rest
	messages []*sent    // by the number in the body
	deleted  int64      // unconsumed messages that retention has reported
}

func runCell(t *testing.T, tr trouble, kind consumerKind, durable bool) {
	r := &run{t: t, trouble: tr, kind: kind, durable: durable, body: cmp.Or(tr.body, 1<<10)}
	r.start()
	before := writtenBytes()
	r.sendTraffic()
	r.background.Wait()
	r.awaitBacklog()
	r.checkCosts(writtenBytes() - before)
	r.checkStored()
	r.checkDeliveries()
	if !tr.lasts && len(r.failures) == 0 {
		assert.LessOrEqual(t, r.unfinished(), int64(0), "messages that were neither finished nor reported as deleted")
	}
}

func (r *run) start() {
	r.cluster = mqtest.Run(r.t, pocketmq.ClusterConfig{
		Dir: r.t.TempDir(), Durable: r.durable, MaxBytes: limit,
		Topics: map[string]int{healthyName: 4, troubledName: 4},
		Logger: slog.New(&r.log),
		OnEvent: func(e pocketmq.Event) {
			if lost, ok := e.(pocketmq.UnconsumedDeleted); ok {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.deleted += lost.Messages
			}
		},
	})
	var err error
	r.producer, err = r.cluster.StartProducer(r.t.Context(), pocketmq.ProducerConfig{CompressOver: -1}) // the bodies are zeros
	require.NoError(r.t, err)
	r.startConsumer(healthyName, nil)
	r.startTroubled()
}

func (r *run) startTroubled() {
	r.starts.Add(1)
	r.troubled = r.startConsumer(troubledName, r.trouble.handle)
}

func (r *run) startConsumer(name string, handle func(context.Context, *run, bool) error) *pocketmq.Consumer {
	c, err := r.cluster.StartConsumer(r.t.Context(), pocketmq.ConsumerConfig{
		Group: name, Subscriptions: map[string]pocketmq.Filter{name: {}},
		Orderly: r.kind == orderly, Pop: r.kind == pop, LiteTopics: r.kind == lite,
		Handler: pocketmq.EachMessage(func(ctx context.Context, m *pocketmq.MessageExt) error {
			r.mu.Lock()
			s := r.messages[binary.BigEndian.Uint32(m.Body)]
			r.mu.Unlock()
			if handle != nil {
				if err := handle(ctx, r, s.bad); err != nil {
					return err
				}
			}
			r.mu.Lock()
			defer r.mu.Unlock()
			if s.finished == 0 {
				s.latency = time.Since(s.at)
			}
			s.finished++
			return nil
		}),
	})
	assert.NoError(r.t, err)
	return c
}

func (r *run) sendTraffic() {
	interval := cmp.Or(r.trouble.duration, 200*time.Second) / ticks
	for tick := 0; ; tick++ {
		r.tick.Store(int64(tick))
		if r.trouble.atTick != nil {
			r.trouble.atTick(r, tick)
		}
		if tick == ticks {
			return
		}
		key := fmt.Sprint("key", tick%keys)
		r.send(&sent{topic: healthyName, key: key, tick: tick}, healthyBody)
		bad := badTick <= tick && tick < badTick+r.trouble.bad
		if bad || r.trouble.oneKey {
			key = badKey
		}
		if r.body > 0 {
			r.send(&sent{topic: troubledName, key: key, tick: tick, bad: bad}, r.body)
		}
		time.Sleep(interval)
	}
}

func (r *run) send(s *sent, size int) {
	m := &pocketmq.Message{Topic: s.topic, Body: make([]byte, size)}
	switch r.kind {
	case orderly:
		m.ShardingKey = s.key
	case lite:
		m.LiteTopic = s.key
	}
	s.at = time.Now()
	r.mu.Lock()
	binary.BigEndian.PutUint32(m.Body, uint32(len(r.messages)))
	r.messages = append(r.messages, s)
	r.mu.Unlock()
	result, err := r.producer.Send(r.t.Context(), m)
	if err != nil {
		r.failures = append(r.failures, err)
		return
	}
	s.queue = result.Queue.QueueID
	r.sentBytes += size
}

// awaitBacklog gives the consumers a minute, and then time for the longest retry delay if a backlog can still be finished.
func (r *run) awaitBacklog() {
	time.Sleep(time.Minute)
	for end := time.Now().Add(2 * time.Hour); !r.trouble.lasts && r.unfinished() > 0 && time.Now().Before(end); {
		time.Sleep(time.Minute)
	}
}

// unfinished counts the messages that are neither finished nor reported as deleted.
func (r *run) unfinished() (n int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.messages {
		if s.finished == 0 {
			n++
		}
	}
	return n - r.deleted
}

// checkStored checks that each send has succeeded, and has stored one message.
func (r *run) checkStored() {
	if len(r.failures) > 0 {
		r.t.Errorf("%d sends failed, the first with: %v", len(r.failures), r.failures[0])
		return
	}
	var stored int64
	for _, topic := range []string{healthyName, troubledName} {
		stats, err := r.cluster.Admin().TopicStats(r.t.Context(), topic)
		require.NoError(r.t, err)
		for _, q := range stats {
			stored += q.MaxOffset
		}
	}
	assert.EqualValues(r.t, len(r.messages), stored, "stored messages")
}

func (r *run) checkDeliveries() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var late, repeated int
	var slowest time.Duration
	latency := cmp.Or(r.trouble.bounds.latency, usual.latency)
	for _, s := range r.messages {
		isSkipped := s.topic == troubledName && s.tick < r.skippedTo
		switch {
		case s.finished > 1:
			repeated++
		case isSkipped:
		case !r.isAffected(s):
			slowest = max(slowest, s.latency)
			if s.finished == 0 || s.latency > latency {
				late++
			}
		}
	}
	r.t.Logf("slowest bystander %v, deleted %d", slowest, r.deleted)
	assert.Zero(r.t, repeated, "messages finished twice")
	if len(r.failures) > 0 {
		return // a failed send may have stored nothing
	}
	assert.Zero(r.t, late, "bystanders that were not finished within %v", latency)
	if r.durable {
		assert.Zero(r.t, r.deleted, "unconsumed messages that were deleted")
	}
}

// isAffected reports whether the trouble may delay a message.
func (r *run) isAffected(s *sent) bool {
	switch {
	case s.topic == healthyName:
		return false
	case s.bad || r.trouble.stopsGroup:
		return true
	case r.trouble.bad == 0 || s.tick < badTick || r.skippedTo > 0:
		return false
	case r.kind == orderly:
		firstBad := r.messages[2*badTick+1]
		return s.queue == firstBad.queue
	}
	return r.kind == lite && s.key == badKey
}

func (r *run) checkCosts(written int) {
	most := r.trouble.bounds
	ratio := float64(written) / float64(r.sentBytes)
	warnings, lines := int(r.log.warnings.Load()), int(r.log.lines.Load())
	r.t.Logf("written per byte %.2f, warnings %d, log lines %d", ratio, warnings, lines)
	assert.LessOrEqual(r.t, ratio, cmp.Or(most.written, usual.written), "bytes written per byte sent")
	assert.LessOrEqual(r.t, warnings, cmp.Or(most.warnings, usual.warnings), "warnings")
	assert.LessOrEqual(r.t, lines, cmp.Or(most.lines, usual.lines), "log lines")
}

// writtenBytes returns all that the process has written. It returns 0 on systems other than Linux.
func writtenBytes() int {
	counters, _ := os.ReadFile("/proc/self/io")
	_, rest, _ := bytes.Cut(counters, []byte("wchar: "))
	number, _, _ := bytes.Cut(rest, []byte("\n"))
	n, _ := strconv.Atoi(string(number))
	return n
}

// logCounter is a slog.Handler that counts the lines of a program that logs at the default level.
type logCounter struct{ lines, warnings atomic.Int64 }

func (*logCounter) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (c *logCounter) WithAttrs([]slog.Attr) slog.Handler             { return c }
func (c *logCounter) WithGroup(string) slog.Handler                  { return c }

func (c *logCounter) Handle(_ context.Context, record slog.Record) error {
	c.lines.Add(1)
	if record.Level >= slog.LevelWarn {
		c.warnings.Add(1)
	}
	return nil
}
