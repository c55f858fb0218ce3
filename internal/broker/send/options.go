package send

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxImmunity limits CHECK_IMMUNITY_TIME_IN_SECONDS, because the log keeps an open transaction.
const maxImmunity = 72 * time.Hour

// propPriority is a property of RocketMQ 5.5 that users may also set through Message.Properties.
const propPriority = "_SYS_MSG_PRIORITY_"

// options are the properties of a single message that the broker acts on.
type options struct {
	uniqKey     string
	hasKey      bool
	ordered     bool   // it has a sharding key
	lightQueues string // separated by commas
	lite        bool   // lightQueues has its lite topic, and replaces the property
	unnamed     bool   // it, or a message of its batch, has no lite topic
	wait        replication.Wait
	delayLevel  int    // 0 = no delay
	due         int64  // of a timer, in Unix milliseconds; 0 = none
	transaction bool   // it is to be stored as prepared
	priority    string // the property's text; "" = none
	queueID     int    // in which it will be delivered; set by encode
	popReceipt  bool   // it carries the POP receipt of an earlier delivery
	hasOrigin   bool   // it was stored before
	replyTo     string // the requester's client ID
	isReply     bool   // a broker has pushed it to the requester
}

func (o *options) delayed() bool { return o.delayLevel > 0 || o.due > 0 }

func (o *options) messageType() stats.Type {
	switch {
	case o.transaction:
		return stats.Transactional
	case o.delayed():
		return stats.Delayed
	case o.ordered:
		return stats.Ordered
	}
	return stats.Normal
}

func (h *Handlers) parseOptions(topic, props string) (opts options, err error) {
	var timer, fired bool
	var liteTopic string
	originNames := originprops.Names()
	for name, value := range message.Properties(props) {
		switch name {
		case message.PropUniqKey:
			opts.uniqKey = value
		case message.PropKeys:
			opts.hasKey = true
		case message.PropShardingKey, message.PropShardingKeyGo:
			opts.ordered = true
		case message.PropWait:
			opts.wait = replication.WaitConfigured
			if value == "false" {
				opts.wait = replication.NoWait
			}
		case message.PropReplyToClient:
			opts.replyTo = value
		case message.PropPushReplyTime:
			opts.isReply = true
		case message.PropPopCK:
			opts.popReceipt = true
		case message.PropDelay:
			level, err := strconv.ParseInt(value, 10, 32)
			if err != nil {
				return opts, protocol.Errorf(h.env.Policy.MalformedSend, "property %s is %q, it must be a number: a level of at least 1, or 0 for no delay",
					message.PropDelay, value)
			}
			opts.delayLevel = max(int(level), 0)
		case message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs:
			timer = true
		case message.PropTimerOutMs: // a delivered timer is being forwarded or retried
			fired = true
		case message.PropTimerDelUniqKey:
			return opts, protocol.Errorf(protocol.MessageIllegal, "property %s is not accepted in a send: recall the message by its handle", name)
		case propPriority:
			opts.priority = value
		case lite.Property:
			liteTopic = value
		case message.PropInnerMultiDispatch:
			opts.lightQueues = value
		case message.PropTransactionPrepared: // old consumers keep it in a message that they retry
			opts.transaction = strings.EqualFold(value, "true") && !message.IsRetryTopic(topic)
		default:
			opts.hasOrigin = opts.hasOrigin || slices.Contains(originNames[:], name)
		}
	}
	if liteTopic != "" || opts.lightQueues != "" {
		if err := h.setLightQueues(&opts, topic, liteTopic, len(props)); err != nil {
			return opts, err
		}
	}
	switch {
	case !timer || fired:
	case opts.delayLevel == 0: // a level overrides the timer properties
		opts.due, err = dueTime(props, time.Now(), h.MaxDelay.Get())
	case message.IsRetryTopic(topic): // except in a retry, whose level is for RocketMQ
		if due, err := dueTime(props, time.Now(), protocol.MaxRetryWait); err == nil {
			opts.due = due
		}
	}
	return opts, err
}

// dueTime returns when a timer is due in Unix milliseconds, or 0 if that is not in the
// future. Java: HookUtils.transformTimerMessage.
func dueTime(props string, now time.Time, limit time.Duration) (int64, error) {
	start := now.Add(time.Millisecond - 1).UnixMilli() // rounded up, so that no delay is cut short
	for _, p := range [...]struct {
		name       string
		base, unit int64 // milliseconds
	}{{message.PropTimerDelaySec, start, 1000}, {message.PropTimerDelayMs, start, 1}, {message.PropTimerDeliverMs, 0, 1}} {
		text, ok := message.Property(props, p.name)
		if !ok {
			continue
		}
		switch n, err := strconv.ParseInt(text, 10, 64); {
		case err != nil:
			return 0, protocol.Errorf(protocol.MessageIllegal, "property %s is %q, it must be a 64-bit integer", p.name, truncate.Name(text))
		case n > (start+limit.Milliseconds()-p.base)/p.unit:
			return 0, protocol.Errorf(protocol.MessageIllegal, "the delay (%s=%d) exceeds the maximum of %v (BrokerConfig.MaxDelay)", p.name, n, limit)
		case n <= 0 || p.base+n*p.unit <= now.UnixMilli():
			return 0, nil
		default:
			return p.base + n*p.unit, nil
		}
	}
	return 0, nil
}

// setLightQueues adds a message's lite topic, if any, to its light queues and validates them.
func (h *Handlers) setLightQueues(opts *options, topic, liteTopic string, size int) (err error) {
	switch {
	case message.HoldsCopies(topic) && opts.lightQueues == "": // a copy enters no lite topic
		return nil
	case message.HoldsCopies(topic):
	case liteTopic != "":
		opts.lite = true
		opts.lightQueues, err = h.liteQueues(topic, liteTopic, opts.lightQueues)
	case strings.Contains(opts.lightQueues, lite.Prefix):
		err = errLiteQueue()
	}
	return cmp.Or(err, h.checkLightQueues(topic, opts.lightQueues, size))
}

// checkLightQueues validates the light queues of a message whose properties take size bytes.
//
// Differs: RocketMQ skips a bad name, and gives a repeated one the same offset twice.
func (h *Handlers) checkLightQueues(topic, list string, size int) error {
	switch {
	case message.IsRetryTopic(topic): // it entered them when it was first stored
		return nil
	case message.HoldsCopies(topic):
		return protocol.Errorf(protocol.MessageIllegal, "a message to topic %s can't have light queues: send it to an ordinary topic", topic)
	}
	names, err := message.ParseLightQueues(topic, list)
	if err != nil {
		return illegalMessage(err)
	}
	const offsetSize = len("9223372036854775807,")
	size += len(names)*offsetSize + delayOverhead
	if size > message.MaxPropertiesLength {
		return protocol.Errorf(protocol.MessageIllegal, "with the offsets of its %d light queues the properties of a message may take %d bytes, "+
			"maximum %d; use fewer light queues", len(names), size, message.MaxPropertiesLength)
	}
	if st := h.Storage.Store(); h.MaxLightQueues > 0 && st.LightQueueCount() >= h.MaxLightQueues {
		for _, name := range names {
			if st.QueueCount(name) == 0 {
				return protocol.Errorf(protocol.LightQueueQuotaExceeded, "%s is new, and %s has reached its limit of %d light queues and lite topics: "+
					"delete some or let them expire, or raise BrokerConfig.MaxLightQueues", name, h.env.Name, h.MaxLightQueues)
			}
		}
	}
	return nil
}

// checkTransaction validates the properties of a transactional message.
func checkTransaction(props string, opts *options) error {
	if opts.delayed() {
		return protocol.Errorf(protocol.MessageIllegal, "a transactional message can't be delayed")
	}
	group, _ := message.Property(props, message.PropProducerGroup)
	if err := apache.ValidateLongGroup(group); err != nil {
		return protocol.Errorf(protocol.MessageIllegal, "a transactional message needs its producer group in property %s: %v", message.PropProducerGroup, err)
	}
	if text, ok := message.Property(props, message.PropCheckImmunityTime); ok {
		const limit = int64(maxImmunity / time.Second)
		if n, err := strconv.ParseInt(text, 10, 64); err != nil || n > limit {
			return protocol.Errorf(protocol.MessageIllegal, "property %s is %q, it must be an integer of at most %d",
				message.PropCheckImmunityTime, truncate.Name(text), limit)
		}
	}
	return nil
}

// priorityQueue returns the queue that a message's priority selects: queue n for priority
// n, or the last one. Java: SendMessageProcessor.sendMessage.
//
// Differs: RocketMQ drops the priority of a delayed, transactional or ordered message.
func priorityQueue(props, priority string, writeQueues int) (int32, error) {
	n, err := strconv.ParseInt(priority, 10, 32)
	if err != nil || n < 0 {
		return 0, protocol.Errorf(protocol.MessageIllegal, "property %s is %q, it must be a non-negative number", propPriority, truncate.Name(priority))
	}
	for _, name := range []string{message.PropShardingKey, message.PropShardingKeyGo} {
		if _, ok := message.Property(props, name); ok {
			return 0, protocol.Errorf(protocol.MessageIllegal, "a message can't have both a priority and a sharding key: each selects its queue")
		}
	}
	return int32(min(int(n), max(writeQueues-1, 0))), nil
}

func isTombstone(props string) bool {
	value, _ := message.Property(props, message.PropTombstone)
	return value == "true"
}
