package broker

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/whyfull"
	"github.com/pocketmq/pocketmq/message"
)

// Limits of one sample of pending messages. A refused send waits for it.
const (
	maxSampleBytes = 8 << 20
	maxSampleTime  = 20 * time.Millisecond
	minSampleCount = 16 // these are read however long it takes
)

// pendingSizes estimates the size of the scheduled messages and open transactions. It waits for no
// service, because their own refused appends call it.
func (b *Broker) pendingSizes() []whyfull.Pending {
	delayed, _ := b.delays.state.Positions() // those of deleted topics hold no space
	scheduled := b.sumSizes(slices.Concat(b.timerState.Positions(), delayed), whyfull.Pending{})
	open := b.sumSizes(b.transactions.State.Positions(), whyfull.Pending{Transactions: true})
	return slices.Concat(scheduled, open)
}

// sumSizes returns one entry of a kind for each topic. It reads the records in random order, so that a
// sample that ends early stands for all. It overwrites positions, and skips unreadable records.
func (b *Broker) sumSizes(positions []int64, kind whyfull.Pending) (list []whyfull.Pending) {
	random := rand.New(rand.NewPCG(0, 0)) // the same messages give the same text
	began := time.Now()
	sums := make(map[string]whyfull.Pending)
	latest := make(map[string]int64) // positions, by topic
	var count, bytes int
	for i := range positions {
		isSlow := count >= minSampleCount && time.Since(began) > maxSampleTime
		if isSlow || bytes > maxSampleBytes {
			break
		}
		drawn := i + random.IntN(len(positions)-i)
		position := positions[drawn]
		positions[drawn] = positions[i]
		count++
		record, err := b.storage.Store().Record(position)
		if err != nil {
			continue
		}
		bytes += len(record)
		topic := destinationOf(record)
		sum := sums[topic]
		sum.Messages++
		sum.Bytes += whyfull.PendingBytes(record, topic)
		if position > latest[topic] {
			latest[topic] = position
			sum.LastError = b.shownError(record)
		}
		sums[topic] = sum
	}
	for topic, sum := range sums {
		kind.Topic = topic
		kind.LastError = sum.LastError
		kind.Messages = sum.Messages * int64(len(positions)) / int64(count)
		kind.Bytes = sum.Bytes * int64(len(positions)) / int64(count)
		list = append(list, kind)
	}
	return list
}

// shownError returns the handler's error of a retry, if any producer may see it. An error can quote its message.
func (b *Broker) shownError(v message.View) string {
	if b.cfg.Access != nil {
		return ""
	}
	text, _ := message.PropertyBytes(v.Properties(), message.PropLastError)
	return string(text)
}

// destinationOf returns the topic that a pending message will enter.
func destinationOf(v message.View) string {
	topic := v.Topic()
	if string(topic) == message.ScheduleTopic {
		topic, _ = message.PropertyBytes(v.Properties(), message.PropRealTopic)
	}
	return string(topic)
}
