package client

import (
	"fmt"

	"github.com/pocketmq/pocketmq/message"
)

// innerBatch marks a record that holds several messages, as RocketMQ stores a batch sent
// to a topic with queue.type=BatchCQ.
const innerBatch = message.FlagInnerBatch | message.FlagNeedUnwrap

// IsInnerBatch reports whether a record holds several messages.
func IsInnerBatch(v message.View) bool { return v.SysFlag()&innerBatch == innerBatch }

// IsBatchItem reports whether SplitBatch made the record. Its position is that of the
// whole batch.
func IsBatchItem(v message.View) bool { return v.SysFlag()&innerBatch == message.FlagInnerBatch }

// SplitBatch returns a record for each message of an inner batch, at consecutive offsets
// from the batch's. Java: PullAPIWrapper.processPullResult, MessageDecoder.decodeMessage.
func SplitBatch(codec *message.Codec, batch message.View) ([]message.View, error) {
	body, err := codec.Inflate(batch.Body(), batch.SysFlag(), codec.InflateLimit)
	if err != nil {
		return nil, err
	}
	rec := message.Record{
		QueueID: batch.QueueID(), QueueOffset: batch.QueueOffset(), Position: batch.Position(), Topic: string(batch.Topic()),
		SysFlag:  batch.SysFlag() &^ (message.FlagNeedUnwrap | message.FlagCompressed | message.FlagCompressionMask),
		BornTime: batch.BornTime(), StoreTime: batch.StoreTime(), BornHost: batch.BornHost(), StoreHost: batch.StoreHost(),
		ReconsumeTimes: batch.ReconsumeTimes(),
	}
	var items []message.View
	for item, err := range message.BatchItems(body) {
		var data []byte
		if err == nil {
			rec.Flag = item.Flag
			rec.Body = item.Body
			rec.Properties = string(item.Properties)
			data, err = message.AppendRecord(nil, &rec)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: inner batch at position %d: %v", message.ErrBadRecord, batch.Position(), err)
		}
		items = append(items, data)
		rec.QueueOffset++
	}
	return items, nil
}
