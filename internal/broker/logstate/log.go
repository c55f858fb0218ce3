package logstate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"sync/atomic"

	"github.com/pocketmq/pocketmq/internal/broker/metadata"
	"github.com/pocketmq/pocketmq/internal/broker/replication"
	"github.com/pocketmq/pocketmq/internal/broker/statemark"
	"github.com/pocketmq/pocketmq/internal/broker/stats"
	"github.com/pocketmq/pocketmq/internal/broker/storage"
	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/risk"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
)

// maxBatchBytes limits a batch of several records, so that it fits the share of deliveries under the smallest
// limit. Small records take a third more with their index entries, and the share may be a little short.
const maxBatchBytes = 20 << 10

// Log is how a master changes derived state. To close an entry exactly once, take a lock
// that covers it, call CatchUp, check that the entry is open, call Append, and unlock.
type Log struct {
	Env     node.Env
	Addr    netip.AddrPort // store host of the records
	Runner  *Runner
	Storage *storage.Storage
	Meta    *metadata.Metadata
	Replica *replication.Replica
	Stats   *stats.Stats
	Chaos   chaos.Hooks
	// StoredAt returns the latest position of an entry. Only a transaction is named by an earlier one.
	StoredAt func(position int64) int64
}

// Err returns a wire error if the state is incomplete.
func (l *Log) Err() error {
	if err := l.Runner.Err(); err != nil {
		return protocol.Errorf(protocol.ServiceNotAvailable, "%s: %v", l.Env.Name, err)
	}
	return nil
}

// CatchUp waits until the state reflects every append that has returned.
func (l *Log) CatchUp(ctx context.Context) error {
	if err := l.Err(); err != nil {
		return err
	}
	return l.Replica.AwaitDispatched(ctx)
}

// Read returns the record at a position, from another replica if it is corrupt here. Its
// errors are the store's.
func (l *Log) Read(position int64) (message.View, error) {
	record, err := l.Storage.Store().Record(position)
	if errors.Is(err, store.ErrDamaged) {
		if intact, ok := l.Replica.ReadIntact(position); ok {
			record, err = intact.Records[0], nil
		}
	}
	if err != nil {
		return nil, err
	}
	return message.ParseView(record)
}

// Append writes records in order and does not wait for durability. After an error a
// prefix may be written. It takes no context, because CatchUp would miss an abandoned
// append that is written later. A record that enters no queue keeps its QueueOffset.
func (l *Log) Append(records ...message.Record) error {
	_, err := l.AppendPrefix(records)
	return err
}

// AppendPrefix is Append, and also returns how many records it has written.
func (l *Log) AppendPrefix(records []message.Record) (written int, _ error) {
	if !l.Chaos.On() {
		return l.deliver(records)
	}
	for _, rec := range records {
		list := []message.Record{rec}
		twice := false
		appended := func(error) {}
		if flag := rec.SysFlag & message.FlagTransactionMask; flag == 0 || flag == message.FlagTransactionCommit { // it enters its queue
			twice, appended = l.Chaos.Entering(&rec, false)
		}
		if twice {
			list = append(list, rec) // closing an entry again has no effect
		}
		copies, err := l.deliver(list)
		appended(err)
		written += min(copies, 1)
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (l *Log) deliver(records []message.Record) (written int, _ error) {
	return l.appendBatches(records, func(first *message.Record) replication.Options {
		return replication.Options{Purpose: store.ForDelivery, Serves: l.StoredAt(statemark.ClosedBy(first))}
	})
}

// Move is Append for records that take waiting messages out of files that are to be deleted.
func (l *Log) Move(records ...message.Record) error {
	return l.AppendFor(store.ForCleaning, 0, records...)
}

// AppendFor is Append for any purpose, without chaos. serves is that of store.AppendOptions.
func (l *Log) AppendFor(purpose store.Purpose, serves int64, records ...message.Record) error {
	return l.AppendWith(replication.Options{Purpose: purpose, Serves: serves}, records...)
}

// AppendWith is AppendFor with all options but Wait.
func (l *Log) AppendWith(opts replication.Options, records ...message.Record) error {
	_, err := l.appendBatches(records, func(*message.Record) replication.Options { return opts })
	return err
}

// appendBatches calls optionsOf with the first record of each batch.
func (l *Log) appendBatches(records []message.Record, optionsOf func(*message.Record) replication.Options) (written int, _ error) {
	for len(records) > 0 {
		opts := optionsOf(&records[0])
		opts.Wait = replication.NoWait
		batch := l.Storage.Store().NewBatch()
		topic := records[0].Topic
		queue := records[0].QueueID
		number := records[0].QueueOffset
		if number != 0 {
			counter := new(atomic.Int64)
			counter.Store(number)
			batch.Number(counter)
		}
		joins := func(r *message.Record) bool {
			fits := batch.Len() == 0 || batch.Bytes()+message.RecordSize(r) <= maxBatchBytes
			return fits && r.Topic == topic && r.QueueID == queue && r.QueueOffset == number
		}
		for ; len(records) > 0 && joins(&records[0]); records = records[1:] {
			records[0].StoreHost = cmp.Or(records[0].StoreHost, l.Addr) // a moved timer keeps its own
			l.inheritDurable(&records[0])
			if err := batch.Add(&records[0]); err != nil {
				return written, err
			}
		}
		count := batch.Len() // the store recycles the batch
		if _, err := l.Replica.Append(l.Env.Tasks.Context(), batch, opts); err != nil {
			return written, err
		}
		written += count
	}
	return written, nil
}

// inheritDurable keeps a durable message durable when it is delivered, moved or discarded.
func (l *Log) inheritDurable(rec *message.Record) {
	if !l.Meta.Mark.Partial() || !statemark.IsCopy(rec) {
		return
	}
	original, _ := l.Read(statemark.ClosedBy(rec)) // nil if a transaction has moved from there
	l.Meta.Mark.Inherit(rec, original)
}

// Delivery returns the record that closes v and delivers it. It fails while the topic is
// being deleted.
func (l *Log) Delivery(v message.View, transactionFlag int32) (message.Record, error) {
	rec := statemark.KindOf(v).Copy(v, transactionFlag)
	var ok bool
	if rec.QueueID, ok = l.Meta.DeliveryQueue(rec.Topic, rec.QueueID); !ok {
		return rec, metadata.NoTopic(rec.Topic)
	}
	return rec, nil
}

// RestoreTopics creates the missing ones of the topics with open entries. A deletion
// would have closed the entries.
func (l *Log) RestoreTopics(topics []string) {
	missing := make(map[string]int)
	for _, topic := range topics {
		if _, ok := l.Meta.Topics.Get(topic); !ok {
			missing[topic] = 0
		}
	}
	if len(missing) == 0 || l.Runner.Err() != nil {
		return
	}
	if err := l.Meta.RestoreTopics(maps.All(missing)); err != nil {
		l.Env.Log.Error("topics with pending messages were not restored: create them again", "err", err, risk.Stalled())
	}
}
