package delay

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/message"
)

// Defer redirects a record to a delay level, counted from 1 and capped at levels. It keeps
// all properties except other kinds of delay. Java: HookUtils.transformDelayLevelMessage.
func Defer(r *message.Record, level, levels int) {
	level = min(level, levels)
	text := make([]byte, 0, len(r.Properties)+len(r.Topic)+64)
	text = message.AppendWithout(text, r.Properties, message.PropDelay, message.PropRealTopic, message.PropRealQueueID,
		message.PropTimerDelaySec, message.PropTimerDelayMs, message.PropTimerDeliverMs)
	text = message.AppendProperty(text, message.PropDelay, strconv.Itoa(level))
	text = message.AppendProperty(text, message.PropRealTopic, r.Topic)
	text = message.AppendProperty(text, message.PropRealQueueID, strconv.Itoa(int(r.QueueID)))
	r.Properties = string(text)
	r.Topic, r.QueueID = message.ScheduleTopic, int32(level-1)
	r.Accepted = true
}

// errNoDestination reports a record in the schedule topic that Defer did not write.
var errNoDestination = errors.New("the delayed message has no valid destination")

// originRoom is left for the properties that the broker adds when it delivers a message.
const originRoom = 256

// Restore converts a deferred record to the one to deliver. As in RocketMQ, the properties
// keep the level and destination, unless they are then too long for Java to read.
// Java: ScheduleMessageService.messageTimeUp.
func Restore(v message.View) (message.Record, error) {
	r := statemark.DelayLevel.Copy(v, v.SysFlag()&message.FlagTransactionMask)
	topic, _ := message.Property(r.Properties, message.PropRealTopic)
	queue, _ := message.Property(r.Properties, message.PropRealQueueID)
	id, err := strconv.ParseInt(queue, 10, 32)
	if topic == "" || err != nil || id < 0 {
		return message.Record{}, fmt.Errorf("position %d, %s %q, %s %q: %w",
			v.Position(), message.PropRealTopic, topic, message.PropRealQueueID, queue, errNoDestination)
	}
	r.Topic, r.QueueID = topic, int32(id)
	if len(r.Properties) > message.MaxPropertiesLength-originRoom {
		r.Properties = string(message.AppendWithout(nil, r.Properties, message.PropRealTopic, message.PropRealQueueID))
	}
	if len(r.Properties) > message.MaxPropertiesLength {
		r.Properties = string(message.AppendWithout(nil, r.Properties, message.PropDelay))
	}
	return r, nil
}
