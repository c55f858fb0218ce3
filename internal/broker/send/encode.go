package send

import (
	"cmp"
	"encoding/binary"
	"errors"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/pocketmq/pocketmq/internal/broker/delay"
	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/internal/rocketmq/discarded"
	"github.com/pocketmq/pocketmq/internal/rocketmq/originprops"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// delayOverhead is an upper bound of the property bytes that a delay adds.
const delayOverhead = 1 << 10

// encode validates a send and adds its records to b. rec holds the common fields.
func (h *Handlers) encode(b *store.Batch, rec *message.Record, q *protocol.SendMessageRequest, writeQueues int, deadLetter bool) (options, error) {
	switch {
	case len(q.Body) == 0 && (q.Batch || !isTombstone(q.Properties)):
		return options{}, protocol.Errorf(h.env.Policy.MalformedSend, "the body is empty")
	case len(q.Body) > h.MaxMessageSize.Get():
		return options{}, h.bodyTooBig(q)
	case q.Batch:
		whole, err := h.parseOptions(q.Topic, q.Properties)
		if err != nil {
			return options{}, err
		}
		err = h.encodeBatch(b, rec, q, &whole)
		return options{queueID: int(rec.QueueID), wait: whole.wait, unnamed: whole.unnamed}, err
	}
	return h.encodeSingle(b, rec, q, writeQueues, deadLetter)
}

// encodeSingle redirects a delayed message to its level, and stores a timer or a
// transaction as prepared. A dead letter is not delayed.
func (h *Handlers) encodeSingle(b *store.Batch, rec *message.Record, q *protocol.SendMessageRequest, writeQueues int, deadLetter bool) (options, error) {
	opts, err := h.parseOptions(q.Topic, q.Properties)
	if err != nil {
		return opts, err
	}
	if err := h.checkKey(rec, &opts); err != nil {
		return opts, err
	}
	if q.ReconsumeTimes > 0 && opts.delayLevel > 0 { // a consumer's copy of a committed message
		opts.transaction = false
	}
	if opts.priority != "" && !message.IsRetryTopic(q.Topic) {
		if rec.QueueID, err = priorityQueue(q.Properties, opts.priority, writeQueues); err != nil {
			return opts, err
		}
	}
	opts.queueID = int(rec.QueueID)
	props := h.storedProperties(q.Topic, q.Properties, &opts)
	if h.env.Policy.DropEmptyProperties && strings.Contains(props, "\x01\x02") {
		var kept []byte
		for name, value := range message.Properties(props) { // it skips empty values
			kept = message.AppendProperty(kept, name, value)
		}
		props = string(kept)
	}
	if opts.popReceipt {
		m := message.DecodeProperties(props)
		delete(m, message.PropPopCK)
		props = message.EncodeProperties(m)
	}
	if opts.uniqKey == "" {
		opts.uniqKey = h.uniqKeys.Next(q.BornTime)
		props = string(message.AppendProperty([]byte(props), message.PropUniqKey, opts.uniqKey))
	}
	if deadLetter {
		opts.due = 0
	} else if opts.due > 0 {
		props = withDueTime(props, opts.due)
	}
	rec.Body, rec.Properties = q.Body, props
	limit := message.MaxPropertiesLength
	if message.IsRetryTopic(q.Topic) { // it was accepted once and has gained properties since
		rec.Accepted, limit = true, message.MaxStoredPropertiesLength-delayOverhead
	}
	if len(props) > limit {
		return opts, propertiesTooLong(q.Topic, len(props), limit)
	}
	if err := h.checkApacheSize(rec, &opts, deadLetter); err != nil {
		return opts, err
	}
	switch {
	case deadLetter:
		rec.Properties = string(message.AppendWithout(nil, props, message.PropDelay))
		discountResend(rec)
	case opts.transaction:
		if err := cmp.Or(checkTransaction(props, &opts), h.State.Err()); err != nil {
			return opts, err
		}
		if named := withTransactionID(props, opts.uniqKey); len(named) <= limit {
			props = named
		}
		rec.Properties, rec.SysFlag = props, rec.SysFlag|message.FlagTransactionPrepared
		b.Number(h.TransactionIndex)
	case opts.due > 0:
		if err := h.markTimer(rec); err != nil {
			return opts, err
		}
	case opts.delayLevel > 0:
		if err := h.schedule(rec, opts.delayLevel); err != nil {
			return opts, err
		}
	}
	return opts, b.Add(rec)
}

// checkApacheSize applies the limit of properties to those that RocketMQ would store. It adds none
// to the messages of a batch. Java: SendMessageProcessor, HookUtils and TransactionalMessageBridge.
func (h *Handlers) checkApacheSize(rec *message.Record, opts *options, deadLetter bool) error {
	if len(rec.Properties)+len(opts.uniqKey)+delayOverhead <= message.MaxPropertiesLength {
		return nil
	}
	props := message.DecodeProperties(rec.Properties)
	props[message.PropCluster], props[message.PropMsgRegion], props[message.PropTraceOn] = h.env.Cluster, protocol.DefaultRegion, "true"
	if !deadLetter && (opts.transaction || opts.delayed()) {
		props[message.PropRealTopic], props[message.PropRealQueueID] = rec.Topic, strconv.Itoa(opts.queueID)
	}
	if !deadLetter && opts.transaction {
		props[message.PropTransactionID] = opts.uniqKey
	}
	size := len(message.EncodeProperties(props))
	if size > message.MaxPropertiesLength && !h.env.Warnings.Use(h.env.Policy.LargeProperties, apache.LargeProperties(), rec.Topic) {
		return propertiesTooLong(rec.Topic, len(rec.Properties), len(rec.Properties)-(size-message.MaxPropertiesLength))
	}
	return nil
}

// withDueTime sets the due time of a timer, in Unix milliseconds.
func withDueTime(props string, due int64) string {
	others := message.AppendWithout(nil, props, message.PropTimerOutMs)
	return string(message.AppendProperty(others, message.PropTimerOutMs, strconv.FormatInt(due, 10)))
}

// setTimer makes a record a timer that is due after a wait.
func (h *Handlers) setTimer(rec *message.Record, wait time.Duration) error {
	rec.Properties, rec.Accepted = withDueTime(rec.Properties, time.Now().Add(wait+time.Millisecond-1).UnixMilli()), true
	return h.markTimer(rec)
}

// markTimer makes a record with a due time a pending timer.
func (h *Handlers) markTimer(rec *message.Record) error {
	rec.SysFlag = rec.SysFlag&^message.FlagTransactionMask | message.FlagTransactionPrepared
	rec.PreparedTransactionOffset = statemark.Timer.Closing(0)
	return h.State.Err()
}

// applyChaos adds the records of an encoded send to b once more if chaos duplicates them.
func (h *Handlers) applyChaos(b *store.Batch, rec message.Record, q *protocol.SendMessageRequest) (appended func(error), err error) {
	rec.Body = q.Body
	twice, appended := h.Chaos.Entering(&rec, q.Batch)
	if twice && q.Batch {
		err = h.encodeBatch(b, &rec, q, &options{})
	} else if twice {
		err = b.Add(&rec)
	}
	return appended, err
}

// withTransactionID adds the property in which gRPC consumers find a transaction's ID.
func withTransactionID(props, id string) string {
	return string(message.AppendProperty(message.AppendWithout(nil, props, message.PropTransactionID), message.PropTransactionID, id))
}

// encodeBatch adds each message of a batch body as a record of its own.
func (h *Handlers) encodeBatch(b *store.Batch, rec *message.Record, q *protocol.SendMessageRequest, whole *options) error {
	switch _, delayed := message.Property(q.Properties, message.PropDelay); {
	case message.IsRetryTopic(q.Topic):
		return protocol.Errorf(protocol.MessageIllegal, "a batch to a retry topic is not allowed")
	case len(q.Topic) > message.MaxTopicLength:
		return protocol.Errorf(protocol.MessageIllegal, "a batch to a topic of more than %d bytes is not allowed", message.MaxTopicLength)
	case q.SysFlag&message.FlagTransactionMask != 0 || whole.transaction:
		return protocol.Errorf(protocol.MessageIllegal, "a batch can't be part of a transaction")
	case delayed || whole.delayed():
		return protocol.Errorf(protocol.MessageIllegal, "a batch can't be delayed")
	case whole.priority != "":
		return protocol.Errorf(protocol.MessageIllegal, "a batch can't have a priority")
	case whole.lightQueues != "":
		return protocol.Errorf(protocol.MessageIllegal, "a batch can't have light queues: name them in each of its messages")
	}
	born, _ := message.Property(q.Properties, message.PropBornTimestamp)
	rest := q.Body
	for item, err := range message.BatchItems(q.Body) {
		if err != nil {
			return protocol.Errorf(h.env.Policy.MalformedSend, "%v", err)
		}
		if born == "items" { // see protocol.SendMessageRequest.Batch
			rec.BornTime, rest = int64(binary.BigEndian.Uint64(rest[4:])), rest[binary.BigEndian.Uint32(rest):]
		}
		// The string aliases the request, which does not change before Add has copied it.
		props := unsafe.String(unsafe.SliceData(item.Properties), len(item.Properties))
		opts, err := h.parseOptions(q.Topic, props)
		switch {
		case err != nil:
			return err
		case opts.delayed() && !h.env.Policy.PlainBatches:
			return protocol.Errorf(protocol.MessageIllegal, "a message of a batch can't be delayed")
		case opts.transaction && !h.env.Policy.PlainBatches:
			return protocol.Errorf(protocol.MessageIllegal, "a message of a batch can't be part of a transaction")
		case opts.priority != "":
			return protocol.Errorf(protocol.MessageIllegal, "a message of a batch can't have a priority")
		}
		if err := h.checkKey(rec, &opts); err != nil {
			return err
		}
		whole.unnamed = whole.unnamed || opts.unnamed
		props = h.storedProperties(q.Topic, props, &opts)
		if len(item.Body) == 0 && rec.SysFlag&message.FlagCompacted != 0 { // RocketMQ's way to delete a key
			props = string(message.AppendProperty(message.AppendWithout(nil, props, message.PropTombstone), message.PropTombstone, "true"))
		}
		rec.Flag = item.Flag
		rec.Body = item.Body
		rec.Properties = props
		if err := b.Add(rec); err != nil {
			return err
		}
	}
	return nil
}

// checkKey requires a key of a message to a compacted topic, and checks one that has no lite topic.
func (h *Handlers) checkKey(rec *message.Record, opts *options) error {
	if rec.SysFlag&message.FlagCompacted != 0 && !opts.hasKey {
		return protocol.Errorf(protocol.MessageIllegal, "topic %s is compacted, so each message needs a key: set Message.Keys", rec.Topic)
	}
	if opts.lite {
		return nil
	}
	opts.unnamed = true
	return h.CheckUnnamed(rec.Topic)
}

// schedule redirects a record to the queue of a delay level. A level counts from the store time, so
// while the clock is behind that, the record becomes a timer.
func (h *Handlers) schedule(rec *message.Record, level int) error {
	// No client subscribes to this topic, so the next periodic registration is enough.
	if _, err := h.Meta.Topics.Make(time.Now(), metadata.PlainTopic(message.ScheduleTopic, h.DelayLevels)); err != nil {
		return err
	}
	if own := h.DelayLevels - h.RetryLevels; h.RetryLevels > 0 && message.IsRetryTopic(rec.Topic) {
		level = own + min(level, h.RetryLevels)
	} else {
		level = min(level, own)
	}
	if h.Storage.ClockIsBehind() && h.State.Err() == nil {
		return h.setTimer(rec, h.Storage.DelayOf(level))
	}
	delay.Defer(rec, level, h.DelayLevels)
	return nil
}

// terminated ends props with the separator, so that properties can be appended.
func terminated(props string) string {
	if props != "" && !strings.HasSuffix(props, "\x02") {
		return props + "\x02"
	}
	return props
}

func (h *Handlers) bodyTooBig(q *protocol.SendMessageRequest) error {
	code, remark := protocol.MessageIllegal, protocol.RemarkBodyTooBig
	if q.Batch && h.env.Policy.MalformedSend != code {
		code, remark = h.env.Policy.MalformedSend, "message body size exceeded:" // RocketMQ's words, by which producers split a batch
	}
	return protocol.Errorf(code, "%s body of %d bytes, %s takes at most %d (BrokerConfig.MaxMessageSize)",
		remark, len(q.Body), h.env.Name, h.MaxMessageSize.Get())
}

func propertiesTooLong(topic string, size, limit int) error {
	return protocol.Errorf(protocol.MessageIllegal, "the properties of a message to topic %s take %d bytes, maximum %d; shorten them", topic, size, limit)
}

// illegalMessage gives an encoding error a wire code, unless it has one.
func illegalMessage(err error) error {
	if _, ok := errors.AsType[*protocol.Error](err); ok {
		return err
	}
	return protocol.Errorf(protocol.MessageIllegal, "%v", err)
}

// storedProperties returns the terminated properties that a message keeps.
func (h *Handlers) storedProperties(topic, props string, opts *options) string {
	props = terminated(props)
	if opts.hasOrigin {
		props = withoutOrigin(props)
	}
	if message.IsRetryTopic(topic) { // a consumer's copy lacks properties that a resumed transaction needs
		props = string(discarded.WithoutDestination(props))
	}
	if opts.lite {
		others := message.AppendWithout(nil, props, message.PropInnerMultiDispatch)
		props = string(message.AppendProperty(others, message.PropInnerMultiDispatch, opts.lightQueues))
	} else if opts.lightQueues != "" && !h.env.Warnings.Use(h.env.Policy.LightQueues, apache.LightQueue(), topic) {
		h.env.Warnings.Warn(apache.LightQueue(), topic) // the send succeeds, so no error reports it
		props = string(message.AppendWithout(nil, props, message.PropInnerMultiDispatch))
	}
	return props
}

// withoutOrigin removes the origin from the properties of a message that was delivered before.
func withoutOrigin(props string) string {
	names := originprops.Names()
	return string(message.AppendWithout(nil, props, names[:]...))
}
