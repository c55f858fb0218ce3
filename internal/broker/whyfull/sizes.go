package whyfull

import (
	"bytes"
	"strings"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/retain"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// Estimates of what messages take of a limit: their records, and what the store reserves
// for each light queue and lite topic. See store/space_cost.go.

// The size of a queue's backlog is estimated from about this many runs of messages. They cover all of a short one,
// in which a few large messages may hold most of the space.
const (
	sampleRuns = 8
	sampleRun  = 256
)

// entryBytes is about what a message takes in one light queue, in the consume queue and the checkpoints.
const entryBytes = 100

// furtherReaderBytes is about what the store reserves in each lite topic for a further group.
const furtherReaderBytes = 400

// PendingBytes returns what a record takes that has yet to enter the queues of a topic.
func PendingBytes(v message.View, topic string) int64 {
	return int64(len(v)) + futureQueueBytes(v, topic)
}

// futureQueueBytes returns the cost of the light queues and lite topics that a record for a topic has yet to enter.
// A retry or a dead letter enters none.
func futureQueueBytes(v message.View, topic string) (total int64) {
	if message.HoldsCopies(topic) {
		return 0
	}
	names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	for name := range strings.SplitSeq(string(names), ",") {
		if retain.IsPlainLightQueue(name) {
			total += metadata.SubscriptionBytes(name)
		}
	}
	return total + lightQueueCount(v)*retain.NameBytes
}

func lightQueueCount(v message.View) int64 {
	names, _ := message.PropertyBytes(v.Properties(), message.PropInnerMultiDispatch)
	if len(names) == 0 {
		return 0
	}
	return 1 + int64(bytes.Count(names, []byte{','}))
}

// backlogBytes returns what n messages of a reader take.
func (e *Explainer) backlogBytes(r retain.KeptQueue, n int64) int64 {
	topic := r.Queue.Topic
	size := n * e.meanSize(r.Queue, r.Next)
	switch {
	case r.Repeated: // the reader of the parent counts the records
		return n*entryBytes + retain.NameBytes
	case lite.IsQueue(topic):
		return size + n*entryBytes + retain.NameBytes + furtherReaderBytes
	case message.HoldsCopies(topic):
		if v, ok := e.Retention.FirstStored(r.Queue, r.Next); ok {
			return size + n*futureQueueBytes(v, topic)
		}
	}
	return size
}

// meanSize estimates the bytes of a queue's records from an offset on.
func (e *Explainer) meanSize(q store.QueueID, from int64) int64 {
	st := e.Storage.Store()
	from, end := max(from, st.MinOffset(q.Topic, q.ID)), st.MaxOffset(q.Topic, q.ID)
	var bytes, count int64
	gap := max((end-from)/sampleRuns-sampleRun, 0)
	for from < end {
		units, _ := st.Units(q.Topic, q.ID, from, sampleRun) // after an error the earlier runs suffice
		if len(units) == 0 {
			break
		}
		for _, u := range units {
			bytes += int64(u.Size)
			count++
		}
		from = units[len(units)-1].Offset + 1 + gap
	}
	return bytes / max(count, 1)
}
