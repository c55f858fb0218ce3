package ha

import "context"

// Batch is a run of consecutive records from one epoch.
type Batch struct {
	First int64 // position of the first record
	Epoch int64
	// Records are the records in their stored form. None is empty.
	Records [][]byte
}

// Last returns the position of the last record, or First - 1 for an empty batch.
func (b *Batch) Last() int64 { return b.First + int64(len(b.Records)) - 1 }

// Log is the part of a log that both masters and slaves use. Implementations must be safe
// for concurrent use.
type Log interface {
	// Bounds returns the first and last positions, including records that are not yet
	// synced. For an empty log, end is less than first.
	Bounds() (first, end int64)
	// Epochs returns the epoch history, oldest first. The caller owns the slice.
	Epochs() []Epoch
	// Read returns the records that start at position from. It returns at least one, and
	// stops once they reach maxBytes or their epoch ends. At the end of the log it returns
	// none. The records are read-only and stay valid indefinitely.
	Read(from int64, maxBytes int) (Batch, error)
}

// MasterLog is the log of a master. Implementations must be safe for concurrent use.
type MasterLog interface {
	Log
	// Beginning returns the position at which a new slave starts its log: the start of the
	// oldest file, or of the last file if lastFile is set. state is what the slave needs to
	// know about earlier records. It is empty at position 1.
	Beginning(lastFile bool) (position int64, state []byte, err error)
	// BytesBetween estimates the size of the records after from, up to and including to.
	BytesBetween(from, to int64) int64
}

// SlaveLog is the log of a slave. One goroutine calls its methods, but [Receiver.Status]
// may call those of [Log] concurrently.
type SlaveLog interface {
	Log
	// Confirmed returns the highest position that this replica knows to be confirmed, or 0.
	// Records up to it must not be truncated.
	Confirmed() int64
	// Append writes b after the last record. It returns once the records are durable enough
	// to acknowledge. It must not retain b.
	Append(ctx context.Context, b Batch) error
	// Confirm marks all records up to position as confirmed. A position beyond the end of
	// the log means the end.
	Confirm(position int64) error
	// Cut truncates the log so that it ends at position last.
	Cut(ctx context.Context, last int64) error
	// Begin discards the whole log and restarts it at position, with the state that
	// [MasterLog.Beginning] returned.
	Begin(ctx context.Context, position int64, state []byte) error
}

// Promises stores the highest epoch that a replica has promised. Implementations must be
// safe for concurrent use.
type Promises interface {
	// Highest returns the highest promised epoch. The [Receiver] follows no master of a
	// lower one. It calls Highest between writing records and acknowledging them, so a log
	// end that is read after Highest has grown covers every acknowledgement sent under a
	// lower epoch.
	Highest() int64
	// Promise durably raises the highest epoch before it returns. It returns [ErrOldEpoch]
	// if a higher epoch is already promised.
	Promise(ctx context.Context, epoch int64) error
}
