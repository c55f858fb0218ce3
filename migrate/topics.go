package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	readWrite = protocol.PermRead | protocol.PermWrite

	attrCleanup   = "cleanup.policy"
	attrQueueType = "queue.type"
	attrRetention = "retention.ms"
	attrMaxAge    = "max.age.ms"
	attrType      = "message.type"

	typeMixed       = "MIXED"
	typeUnspecified = "UNSPECIFIED"
)

func isCompacted(c protocol.TopicConfig) bool {
	return strings.Contains(string(c.Attributes), `"`+attrCleanup+`":"COMPACTION"`)
}

// withAnyType returns the config for a topic that accepts every type of message unless it names one.
// RocketMQ 5 takes a topic without a type as NORMAL.
func (cl *cluster) withAnyType(c protocol.TopicConfig) protocol.TopicConfig {
	attributes := make(map[string]string)
	maps.Copy(attributes, c.Attributes.Map())
	untyped := attributes[attrType] == "" || attributes[attrType] == typeUnspecified
	if cl.brokers[0].apache && cl.brokers[0].isVersion5() && !message.HoldsCopies(c.Name) && untyped {
		attributes[attrType] = typeMixed
		c.Attributes = protocol.AttributesOf(attributes)
	}
	return c
}

// spread divides n queues among the target's brokers. A source with the same number of broker
// groups keeps its counts.
func spread(n, brokers int, source []int) []int {
	if len(source) == brokers {
		return source
	}
	counts := make([]int, brokers)
	for i := range n {
		counts[i%brokers]++
	}
	return counts
}

// ensureTopic creates a topic with counts[i] queues at broker i of the target, or brings an
// existing one to at least that many. Its other settings stay, but it gains missing attributes.
// A dry run changes only the brokers' tables in memory.
func (cl *cluster) ensureTopic(ctx context.Context, rep *reporter, like protocol.TopicConfig, counts []int, dryRun bool) error {
	for i, b := range cl.brokers {
		have, exists := b.topics[like.Name]
		want := have
		if !exists {
			want = like
			want.ReadQueues = 0
			want.WriteQueues = 0
			want.Perm = like.Perm | readWrite
			want.Attributes = ""
		}
		if counts[i] > want.ReadQueues {
			want.ReadQueues, want.WriteQueues = counts[i], max(counts[i], want.WriteQueues)
		}
		switch {
		case want.ReadQueues == 0:
			continue
		case want.Perm&readWrite != readWrite:
			return fmt.Errorf("%w: topic %s has the permission %v at target broker %s; make it readable and writable",
				protocol.ErrNoPermission, like.Name, want.Perm, b.name)
		case exists && isCompacted(have) != isCompacted(like) && like.ReadQueues > 0:
			rep.warn("topic %s is compacted at only one side", like.Name)
		}
		added, had := make(map[string]string), have.Attributes.Map()
		maps.Copy(added, like.Attributes.Map())
		if own, other := added[attrType], had[attrType]; typesConflict(own, other) {
			rep.warn("topic %s has the message type %s at the source and %s at the target, whose gRPC endpoint may refuse its clients: change the type",
				like.Name, own, other)
		}
		for name := range added {
			if _, set := had[name]; set || exists && (name == attrCleanup || name == attrQueueType) { // these are fixed at creation
				delete(added, name)
			}
		}
		if added[attrType] == typeMixed && b.refusesMixedType() {
			delete(added, attrType)
			rep.warn("topic %s: the target's proxy will accept only normal messages; "+
				"for other types, give the topic a type, or set enableMixedMessageType=true at the brokers (RocketMQ 5.1.4 or later) and run again", like.Name)
		}
		if want == have && len(added) == 0 {
			continue
		}
		b.topics[like.Name] = want
		if dryRun {
			maps.Copy(added, had)
			want.Attributes = protocol.AttributesOf(added)
			b.topics[like.Name] = want
			continue
		}
		if err := b.putTopic(ctx, rep, want, added, exists); err != nil {
			return fmt.Errorf("create topic %s: %w", like.Name, err)
		}
	}
	return nil
}

// typesConflict reports whether a topic's message type at the target may refuse the source's clients.
func typesConflict(source, target string) bool {
	if source == "" || target == "" || source == target || source == typeMixed {
		return false
	}
	return target != typeMixed || source == "LITE"
}

func (b *broker) refusesMixedType() bool {
	enabled := b.settings["enableMixedMessageType"]
	return enabled == "false" || b.apache && b.isVersion5() && enabled != "true"
}

// putTopic creates or updates a topic, with as many of the added attributes as the broker has.
func (b *broker) putTopic(ctx context.Context, rep *reporter, c protocol.TopicConfig, added map[string]string, exists bool) error {
	put := func(names ...string) error {
		q, changes := &protocol.CreateTopicRequest{Config: c}, make(map[string]string)
		for _, name := range names {
			if value, ok := added[name]; ok {
				changes["+"+name] = value
			}
		}
		q.Config.Name, q.Config.Attributes = b.ns.Wrap(c.Name), protocol.AttributesOf(changes)
		_, err := call(ctx, b, q)
		return err
	}
	names := sortedKeys(added)
	err := put(names...)
	if len(names) > 0 && rejected(err) { // one unknown attribute fails the request
		if err = put(attrCleanup, attrQueueType); rejected(err) && !exists {
			err = put()
		}
		for _, name := range names {
			if err == nil {
				if err = put(name); rejected(err) {
					err = nil // reported below
				}
			}
		}
	}
	if err != nil || len(names) == 0 {
		return err
	}
	switch got, err := call(ctx, b, &protocol.GetTopicConfigRequest{Topic: b.ns.Wrap(c.Name)}); {
	case err == nil:
		c.Attributes = got.Config.Attributes
		b.topics[c.Name] = c
	case !rejected(err): // RocketMQ 4 has neither the request nor attributes
		return err
	}
	for _, name := range names {
		if c.Attributes.Map()[name] != added[name] {
			rep.warn("topic %s: the target does not accept the attribute %s=%s", c.Name, name, added[name])
		}
	}
	return nil
}

const forever = time.Duration(math.MaxInt64)

// retention returns how long the queue keeps messages, and whether its topic sets that.
func (q queue) retention() (d time.Duration, own bool) {
	all := q.topics[q.topic].Attributes.Map()
	d, _ = time.ParseDuration(cmp.Or(all[attrMaxAge], all[attrRetention]) + "ms") // 0 without one
	if own = d != 0; !own {
		d = q.duration("fileReservedTime", time.Hour)
	}
	if d < 0 || q.compacted() {
		d = forever
	}
	return d, own
}

// warnOfRetention reports a topic that the target keeps for less than its own retention, or than forever.
func (m *migration) warnOfRetention(topic string) {
	var want time.Duration
	var named bool // putTopic reports an attribute that the target does not accept
	for _, q := range m.source.queues(topic) {
		if d, own := q.retention(); own || d == forever {
			want, named = max(want, d), own
		}
	}
	for _, q := range m.target.queues(topic) {
		if d, own := q.retention(); d > 0 && d < want && (own || !named) {
			m.warn("topic %s: the target keeps its messages for only %v, which is less than the source does", topic, d)
		}
	}
}

// createTopic gives a topic as many queues at the target as it has at the source, so that a
// sharding key selects the queue with the same number at both.
func (m *migration) createTopic(ctx context.Context, topic string) error {
	var like protocol.TopicConfig
	var perBroker []int
	n, writable := 0, 0
	for _, b := range m.source.brokers {
		c, ok := b.topics[topic]
		perBroker = append(perBroker, c.ReadQueues)
		n += c.ReadQueues
		writable += c.WriteQueues
		if ok && like.Name == "" {
			like = c
			if !b.apache || !b.isVersion5() {
				like = m.target.withAnyType(c)
			}
		}
		if ok && c.Perm&protocol.PermWrite == 0 {
			m.warn("topic %s is read-only at the source, and writable at the target", topic)
		}
	}
	counts, have := spread(n, len(m.target.brokers), perBroker), len(m.target.queues(topic))
	if have > 0 {
		for i, b := range m.target.brokers {
			counts[i] = b.topics[topic].ReadQueues
		}
		for range n - have {
			counts[slices.Index(counts, slices.Min(counts))]++
		}
	}
	_, internal := groupOf(topic)
	switch total := max(n, have); {
	case internal:
	case have > 0 && have < n:
		m.warn("topic %s grows from %d to %d queues at the target", topic, have, n)
	case total != writable:
		m.warn("topic %s has %d writable queues at the source and %d at the target: a sharding key may select another queue than its backlog is in",
			topic, writable, total)
	}
	if err := m.target.ensureTopic(ctx, m.reporter, like, counts, m.DryRun); err != nil {
		return err
	}
	m.warnOfRetention(topic)
	if !like.Order || m.DryRun {
		return nil
	}
	var conf []string
	for _, b := range m.target.brokers {
		if c := b.topics[topic]; c.Order {
			conf = append(conf, fmt.Sprintf("%s:%d", b.name, c.WriteQueues))
		}
	}
	if conf == nil {
		return nil
	}
	return m.target.putKV(ctx, protocol.NamespaceOrderTopic, m.target.ns.Wrap(topic), strings.Join(conf, ";"))
}

// hasJumpHash reports whether the cluster's gRPC endpoints are known to select queues as Apache's proxy
// does. Only a strict PocketMQ has features switched off.
func (cl *cluster) hasJumpHash() bool {
	b := cl.brokers[0]
	return b.apache || slices.ContainsFunc(apache.Keys(), func(key string) bool { return b.settings[key] == "false" })
}

// warnOfHashes reports the backlogs that new gRPC messages may overtake.
func (m *migration) warnOfHashes() {
	if m.source.hasJumpHash() == m.target.hasJumpHash() || !m.source.brokers[0].isVersion5() || !m.target.brokers[0].isVersion5() {
		return
	}
	for _, qc := range m.allCopiers() {
		kind := qc.from.topics[qc.from.topic].Attributes.Map()[attrType]
		fifo := kind == "FIFO" || slices.ContainsFunc(qc.consumers, func(gp *groupProgress) bool { return gp.config.ConsumeMessageOrderly })
		parent := kind == "LITE" || slices.ContainsFunc(sortedKeys(qc.lightNames), lite.IsQueue)
		backlog := len(qc.consumers) == 0 && qc.read > 0 || slices.ContainsFunc(qc.consumers, func(gp *groupProgress) bool { return gp.remaining > 0 })
		hashesToBroker := parent && len(m.target.brokers) > 1
		hashesToQueue := !parent && fifo && len(m.copiers[qc.from.topic]) > 1
		if backlog && (hashesToBroker || hashesToQueue) {
			m.warn("topic %s has a backlog, and the gRPC endpoints of the two sides may send a message group or lite topic to different queues: "+
				"consume the backlog before gRPC producers send, unless the PocketMQ side runs with -grpc-jump-hash", qc.from.topic)
		}
	}
}
