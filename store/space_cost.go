package store

import (
	"bytes"
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
	"github.com/pocketmq/pocketmq/store/internal/space"
)

// What records take of a limit, now and later, in bytes. Admission and the survey both use these costs.

const (
	// entryBytes is the length and checksum of a log entry.
	entryBytes = 8
	// indexedBytes is a record's entry in a consume queue, and those of two keys in the index.
	indexedBytes = consumequeue.UnitSize + 2*keyBytes
	// keyBytes is an entry of the key index.
	keyBytes = 12
	// storedKeyBytes adds its part of the headers in the smallest index files.
	storedKeyBytes = 18
	// survivorBytes is the entry of a copy in the checkpoint, and in the file that replaces that.
	survivorBytes = 2 * consumequeue.SurvivorSize
	// firstCopyBytes is what its first copy adds to a record.
	firstCopyBytes = copyFixed + survivorBytes
	// sharedCopyBytes is what each light queue adds to that.
	sharedCopyBytes = sharerBytes + survivorBytes
	// waitingBytes is what a pinned record gains in properties when it is moved or delivered.
	waitingBytes = 64
	// waitingStateBytes is the entry of a pinned record in its owner's snapshot, and in the file that replaces that.
	waitingStateBytes = 2 * 42
	// A consumer of a light queue adds its name and offset to this many places: five for the owner's
	// files, their replacement and reserve, and three for the state of its pops in the log and the snapshots.
	offsetPlaces = 8
	offsetBytes  = 32
	// The first subscription of a light queue adds its name and record to an owner's file, its backup and its replacement.
	subscriptionPlaces = 3
	subscriptionBytes  = 130
)

// costOf returns what a batch takes now, and the debt that it adds. The later cost of a delivery was admitted with its message,
// unless it makes a retry or a dead letter wait again.
func (c *Config) costOf(b *Batch, p Purpose) (k space.Cost) {
	for i := range b.records {
		r := &b.records[i]
		size := int64(r.size)
		k.Bytes += c.storedBytes(size)
		if !r.silent {
			k.Bytes += indexedBytes
		}
		k.Keys += int64(max(r.keys-2, 0)) * storedKeyBytes
		k.KeyDensity = max(k.KeyDensity, keyDensityOf(r.keys, size))
		record := message.View(b.buf[r.at : r.at+r.size])
		if r.light > 0 {
			k.FanOut = max(k.FanOut, c.fanOutOf(record))
		}
		waits := r.state && r.silent || b.topic == message.ScheduleTopic
		postponesOutcome := p == ForDelivery && waits && isOutcomeTopic(destinationOf(record))
		if p > ForReplacement && !postponesOutcome {
			continue
		}
		switch {
		case waits:
			k.Later += waitingBytes + c.waitingCost(record)
			k.FanOut = max(k.FanOut, c.fanOutOf(record))
		case !c.keeps():
			continue
		case r.light > 0:
			k.Later += c.keptCost(record)
		default:
			k.Later += firstCopyBytes
		}
		k.Largest = max(k.Largest, size)
		if waits || r.light > 0 {
			k.PerReader += readerCost(lightQueuesOf(record))
		}
	}
	return k
}

// keeps reports whether Config.Rules may hold any new record.
func (c *Config) keeps() bool { return c.ReplicateInReserve }

// footprintOf returns that of a record. Its overhead is that in a file of equal records.
func (c *Config) footprintOf(size int64) space.Footprint {
	size += entryBytes
	perFile := (c.FileSize + size - 1) / size
	return space.Footprint{Entries: size, Overhead: space.FileOverhead / perFile}
}

func (c *Config) storedBytes(size int64) int64 { return c.footprintOf(size).Total() }

// keptCost returns the later cost of a message in its queues.
func (c *Config) keptCost(record message.View) int64 { return firstCopyBytes + c.lightCostOf(record) }

// lightCostOf returns the later cost of a message in its light queues.
func (c *Config) lightCostOf(record message.View) int64 {
	cost := c.lightCost(lightQueuesOf(record))
	if cost > 0 && record.SysFlag()&message.FlagCompacted != 0 { // a compaction does not share its copy
		cost += c.storedBytes(int64(len(record) + copyFixed))
	}
	return cost
}

// lightCost returns what some light queues add to a copy that they share, and to the files that list it.
func (c *Config) lightCost(names []byte) (total int64) {
	for name := range bytes.SplitSeq(names, []byte{','}) {
		if len(name) == 0 {
			continue
		}
		total += int64(lightOffsetsRoom(1)) + sharedCopyBytes + c.sweepOf(len(name)).Total()
		total += 2 * queueBytes(len(name), 1)         // in the checkpoint, and in the file that replaces that
		if c.keeps() && !lite.IsQueue(string(name)) { // a survey finds it in Rule.PendingBytes, if the queue has none
			total += subscriptionPlaces * int64(subscriptionBytes+len(name))
		}
	}
	return total + readerCost(names)
}

// readerCost returns the consumerBytes of some light queues.
func readerCost(names []byte) (total int64) {
	for name := range bytes.SplitSeq(names, []byte{','}) {
		if len(name) > 0 {
			total += consumerBytes(len(name))
		}
	}
	return total
}

// waitingCost returns the later cost of a message that has yet to enter its queues.
func (c *Config) waitingCost(record message.View) int64 {
	return waitingStateBytes + indexedBytes + furtherKeyBytes(record) + c.keptCost(record)
}

// furtherKeyBytes returns the index entries of a message beyond those in indexedBytes.
func furtherKeyBytes(record message.View) int64 { return int64(keyCount(record)-2) * storedKeyBytes }

// keyCount returns the index entries of a message. It counts at least two, as indexedBytes does.
func keyCount(record message.View) int {
	keys, _ := message.PropertyBytes(record.Properties(), message.PropKeys)
	return 2 + bytes.Count(keys, []byte{' '})
}

func keyDensityOf(keys int, size int64) float64 { return float64(keys) * keyBytes / float64(size) }

// lightQueuesOf returns the light queues that a message has entered or will enter, separated by commas.
func lightQueuesOf(record message.View) []byte {
	if message.HoldsCopies(destinationOf(record)) {
		return nil
	}
	names, _ := message.PropertyBytes(record.Properties(), message.PropInnerMultiDispatch)
	return names
}

// liteQueueOf returns the queue of a message's lite topic, or "".
func liteQueueOf(record message.View) string {
	for name := range strings.SplitSeq(string(lightQueuesOf(record)), ",") {
		if lite.IsQueue(name) {
			return strings.Clone(name)
		}
	}
	return ""
}

// fanOutOf returns how many times its size a message adds to the directory later, for its light
// queues and in index entries. It rounds up.
func (c *Config) fanOutOf(record message.View) int64 {
	size := int64(len(record))
	later := c.lightCostOf(record) + furtherKeyBytes(record)
	if record.SysFlag()&message.FlagLightQueues == 0 { // it waits, so worstLoad may not know its queues
		later += (space.UnknownReaders - 1) * readerCost(lightQueuesOf(record))
	}
	return (later + size - 1) / size
}

// destinationOf returns the topic in which a message is delivered.
func destinationOf(record message.View) string {
	topic := record.Topic()
	if string(topic) == message.ScheduleTopic {
		topic, _ = message.PropertyBytes(record.Properties(), message.PropRealTopic)
	}
	return string(topic)
}

func isOutcomeTopic(topic string) bool {
	return message.IsRetryTopic(topic) || message.IsDLQTopic(topic)
}

func (c *Config) sweepOf(topicLength int) space.Footprint {
	return c.footprintOf(int64(sweepFixed + topicLength))
}

// queueBytes returns the size of a queue in the checkpoint, without its copies.
func queueBytes(topicLength int, records int64) int64 {
	const fixed = 80
	return fixed + int64(topicLength) + min(records, consumequeue.BlockUnits)*consumequeue.UnitSize
}

// consumerBytes returns what a consumer of a light queue adds to the directory.
func consumerBytes(nameLength int) int64 { return offsetPlaces * int64(nameLength+offsetBytes) }
