package store

import (
	"slices"

	"github.com/pocketmq/pocketmq/internal/rocketmq/discarded"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store/internal/consumequeue"
)

// A discarded transaction enters its light queues after it is resumed, so the room for them is set aside while it is kept.

// transactionID is equal in all copies of a transaction.
type transactionID struct {
	key  string
	born int64
}

func transactionOf(record message.View) transactionID {
	key, _ := message.PropertyBytes(record.Properties(), message.PropUniqKey)
	return transactionID{key: string(key), born: record.BornTime()}
}

// resumeCost is the cost of a discarded transaction's light queues.
type resumeCost struct {
	id            transactionID
	bytes, fanOut int64
}

// resumeCostOf returns nil unless the record is a discarded transaction with light queues, or an outcome of one.
func (c *Config) resumeCostOf(record message.View) *resumeCost {
	names, _ := message.PropertyBytes(record.Properties(), message.PropInnerMultiDispatch)
	if len(names) == 0 || !c.keeps() {
		return nil
	}
	if _, ok := discarded.Of(record); !ok {
		return nil
	}
	bytes := c.lightCost(names)
	return &resumeCost{id: transactionOf(record), bytes: bytes, fanOut: bytes/int64(len(record)) + 1}
}

// discardedScan is what surveys have found in a range of a queue.
type discardedScan struct {
	first, end int64 // offsets
	found      []queuedCost
}

type queuedCost struct {
	*resumeCost
	offset int64
}

// addDiscarded adds the cost of each discarded transaction once, however many copies of it are live. It follows addPins.
func (c *counting) addDiscarded(needs []need) error {
	if !c.cfg.keeps() || c.queues.Find(message.DiscardedTransactionTopic, 0) == nil {
		return nil
	}
	costs, err := c.queuedResumeCosts(needs)
	if err != nil {
		return err
	}
	for _, w := range c.mu.waiting {
		if w.resume != nil {
			costs[w.resume.id] = w.resume
		}
	}
	for _, cost := range costs {
		c.fanOut = max(c.fanOut, cost.fanOut)
		c.resumes += cost.bytes
	}
	return nil
}

// queuedResumeCosts returns those of the live records in queues.
func (c *counting) queuedResumeCosts(needs []need) (map[transactionID]*resumeCost, error) {
	costs := make(map[transactionID]*resumeCost)
	scans := make(map[*consumequeue.Queue]discardedScan)
	for _, e := range needs {
		if e.q.Key.Topic != message.DiscardedTransactionTopic && !isOutcomeTopic(e.q.Key.Topic) {
			continue
		}
		scan, err := c.scanDiscarded(e, c.mu.discarded[e.q])
		if err = c.queues.UnlessDropped(e.q, err); err != nil {
			return nil, err
		}
		scans[e.q] = scan
		for _, one := range scan.found {
			if e.includes(one.offset) {
				costs[one.id] = one.resumeCost
			}
		}
	}
	if c.log.First() == c.files[0].Base { // otherwise a scan may have missed a record that moved
		c.mu.discarded = scans
	}
	return costs, nil
}

// scanDiscarded reads the records of a need that the last scan has not.
func (c *counting) scanDiscarded(e need, last discardedScan) (discardedScan, error) {
	stored := e.q.Bounds()
	scan := discardedScan{first: max(e.from, e.q.Readable().Min), end: stored.Max}
	if last.first > scan.first || last.end > scan.end {
		last = discardedScan{}
	}
	scan.found = slices.DeleteFunc(slices.Clone(last.found), func(one queuedCost) bool { return one.offset < scan.first })
	read := func(u Unit) {
		entry, err := c.reader.messageEntry(u.Position)
		if err != nil { // it cannot be resumed either
			return
		}
		if cost := c.cfg.resumeCostOf(messageOf(entry)); cost != nil {
			scan.found = append(scan.found, queuedCost{cost, u.Offset})
		}
	}
	var moved []Unit // read later, without the queue's lock
	dense := e.q.EachSurvivor(max(scan.first, last.end), c.log.Written(), func(v consumequeue.Survivor) {
		moved = append(moved, Unit{Offset: v.Offset, Position: v.Position})
	})
	for _, u := range moved {
		read(u)
	}
	err := c.reader.eachUnitIn(e.q, max(dense, stored.Min), scan.end, read)
	return scan, err
}
