// Package space decides whether an append fits, and what the cleaner should do for room.
// It reads no file and no clock: the store measures, and passes the figures in. All sizes are in bytes.
//
// docs/internals/space.md has an example, the invariant, and the reason why it guarantees progress.
//
//	shares.go     what the live records need of a limit, and the shares of the rest
//	floors.go     the free space that each purpose must leave, also in a deficit
//	survey.go     what cleaning the first files needs and gains
//	state.go      one measurement: its floors, and the cleaner's plan
//	ledger.go     the appends and the cleaner's copies since that measurement
//	admission.go  the check of one append
//	stall.go      a large delivery that waits for the first file
package space

// FileOverhead is the directory of a log file, and the rest of its last block.
const FileOverhead = 8 << 10

// Config is the part of a store's settings that the rule depends on.
type Config struct {
	FileSize   int64 // of a log file
	WriteBytes int64 // the most that one write adds to the log, except for a single larger batch
	EmptyBytes int64 // of a directory without records
	MaxBytes   int64 // of the directory; 0 = no limit
	Keeps      bool  // any new record may be kept until it is consumed
}

// stepBytes returns the cost of a step of the cleaner, for a file that is yet to be written. Its
// last batch may overfill it.
func (c Config) stepBytes(live, lastBatch int64) int64 {
	return min(live, c.FileSize+c.WriteBytes) + lastBatch + FileOverhead
}

func scaled(bytes int64, factor float64) int64 { return int64(float64(bytes) * factor) }
