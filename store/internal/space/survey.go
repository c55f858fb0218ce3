package space

import (
	"slices"
	"sort"
)

// The cleaner works from the start of the log: it copies the live records of the first files, which are then
// deleted. A stretch is a number of such files.

// usualKeyDensity is the Survey.KeyDensity of the smallest messages without keys. The shares allow for it.
const usualKeyDensity = 0.25

// Survey is a count of the live records: those that a deletion of their file would have to copy first.
// Admission and the cleaner both decide from it.
type Survey struct {
	Files []File // the whole log, oldest first
	Owed  int64  // later costs outside the log's copies
	// These have the meaning of the fields of Load.
	Largest, Outcomes, Postponed, PinnedState, Consumed int64
	Readers                                             Readers
	Waiting                                             bool

	FanOut     int64   // about the largest Cost.FanOut of a live record
	KeyDensity float64 // bytes of key index per byte of log
	IndexBytes int64   // of the key index
	// WaitingKeyBytes is what the waiting records will add to the key index.
	WaitingKeyBytes int64
	// PeakKeyDensity is the largest Cost.KeyDensity of a waiting record. The ledger adds those of this run.
	PeakKeyDensity float64

	Compacted  bool // it has counted compacted queues for space
	UnreadKeys bool // some of their records may supersede others
	// TombstonesDue is the time in Unix milliseconds before which a file must have been full to compact its tombstones.
	TombstonesDue int64
}

// File is a log file and its live part.
type File struct {
	Base    int64 // its first position
	Bytes   int64
	Created int64 // Unix milliseconds

	Copies     Footprint // of its live records, at the end of the log
	Originals  int64     // how many of those have never been copied
	Tombstones int64     // the bytes of the tombstones among them
}

// Footprint is the space of some log entries.
type Footprint struct {
	Entries  int64 // in their files
	Overhead int64 // their part of the files' overhead
}

// Total returns the entries with their overhead.
func (f Footprint) Total() int64 { return f.Entries + f.Overhead }

// Add includes further entries.
func (f *Footprint) Add(other Footprint) {
	f.Entries += other.Entries
	f.Overhead += other.Overhead
}

// FilesBefore returns the number of files before the one that holds or would hold a position.
func (s *Survey) FilesBefore(position int64) int {
	begun := sort.Search(len(s.Files), func(i int) bool { return s.Files[i].Base > position })
	return max(begun-1, 0)
}

// growth returns by how much the log has grown once the cleaner has passed n files, for each n from 0. It leaves
// out the overhead of files, which is an estimate: an error there would look like garbage after every pass.
func (s *Survey) growth() []int64 {
	growth := make([]int64, len(s.Files)+1)
	for i, f := range s.Files {
		growth[i+1] = growth[i] + f.Copies.Entries - f.Bytes
	}
	return growth
}

// Reach returns how many files the cleaner can pass with the usable bytes of the disk.
func (s *Survey) Reach(usable int64) int {
	growth := s.growth()
	for i, f := range s.Files {
		if f.Copies.Entries > 0 && growth[i]+f.Copies.Total() > usable {
			return i
		}
	}
	return len(s.Files)
}

// load returns what the live records need if the cleaner can pass reach files.
func (s *Survey) load(cfg Config, reach int) Load {
	growth := s.growth()
	peak := slices.Max(growth)
	ld := Load{
		Debt: peak + s.Owed, Largest: s.Largest, Gain: s.withKeys(peak - slices.Max(growth[reach:])),
		Outcomes: s.withMostKeys(s.Outcomes), Postponed: s.Postponed, PinnedState: s.PinnedState,
		Consumed: s.Consumed, Readers: s.Readers, Waiting: s.Waiting,
	}
	var newFiles int64
	for _, f := range s.Files {
		ld.Live += f.Copies.Total()
		ld.Step = max(ld.Step, min(f.Copies.Total(), f.Bytes+FileOverhead))
		newFiles += f.Copies.Overhead - FileOverhead*min(f.Copies.Entries, f.Bytes)/max(f.Bytes, 1)
	}
	ld.Debt += max(newFiles, 0)
	if ld.Live > 0 {
		ld.Step = max(ld.Step, min(cfg.stepBytes(ld.Live, ld.Largest), ld.Live+FileOverhead))
	}
	ld.Consumed += s.keysAfterReset(ld.Step)
	ld.Step = s.withMostKeys(ld.Step)
	return ld
}

// hiddenDebt returns by how much load understates the debt during a step that empties the first n
// files. Its borrowed bytes count as free, so the garbage that it leaves must not offset the debt too.
func (s *Survey) hiddenDebt(n int, borrowed int64) int64 {
	growth := s.growth()
	return max(borrowed-s.withKeys(slices.Max(growth)-slices.Max(growth[n:])), 0)
}

// stretchToGain returns the number of files, at most reach, whose cleaning gains the most. It
// returns 0 if that is less than least. Paying debt that later garbage makes up for is a gain too.
func (s *Survey) stretchToGain(least int64, reach int) (stretch int) {
	growth := s.growth()
	peak := slices.Max(growth)
	laterPeak := slices.Max(growth[reach:])
	for n := reach; n > 0; n-- {
		laterPeak = max(laterPeak, growth[n])
		if gain := s.withKeys(max(peak-laterPeak, -growth[n])); gain >= least {
			least, stretch = gain, n
		}
	}
	return stretch
}

// stretchOfTombstones returns the number of files, at most reach, up to the last one with tombstones that are due
// for a compaction. It returns 0 if they take less than least. A tombstone is live until a compaction finds it expired.
func (s *Survey) stretchOfTombstones(least int64, reach int) (stretch int) {
	var bytes int64
	for i, f := range s.Files[:reach] {
		bytes += f.Tombstones
		if f.Tombstones > 0 && bytes >= least && s.Files[i+1].Created < s.TombstonesDue {
			stretch = i + 1
		}
	}
	return stretch
}

// Arguments of Survey.StretchWithin: the largest part of some files that may be live if they are to be cleaned.
const (
	FourEighths  = 4 // the cleaner copies no more than it frees
	sevenEighths = 7 // while appends wait, it may copy seven times as much as it frees
)

// StretchWithin returns the number of files, at most reach, whose cleaning gains the most while
// their live records take at most some eighths of them. It returns 0 if there is no such stretch.
func (s *Survey) StretchWithin(eighths int64, reach int) (stretch int) {
	var size, copies, best int64
	for i, f := range s.Files[:reach] {
		size += f.Bytes
		copies += f.Copies.Entries
		if gain := size - copies; 8*copies <= eighths*size && gain > best {
			best, stretch = gain, i+1
		}
	}
	return stretch
}

// Step is the first files of a stretch, which the cleaner empties at once.
type Step struct {
	Files     int
	Copies    Footprint
	Originals int64 // see File
}

// step takes one of the first n files, and further ones within a budget of bytes. A first file without
// live records counts too: it may await a sweep, and the next file may need its space.
func (s *Survey) step(n int, budget int64) (step Step) {
	for _, f := range s.Files[:n] {
		if step.Files > 0 && s.withMostKeys(step.Copies.Total()+f.Copies.Total()) > budget {
			break
		}
		step.Files++
		step.Copies.Add(f.Copies)
		step.Originals += f.Originals
	}
	return step
}

// withKeys adds to some bytes of log the index entries that exceed the usual ones, by the log's average.
func (s *Survey) withKeys(bytes int64) int64 {
	return bytes + scaled(bytes, max(s.KeyDensity-usualKeyDensity, 0))
}

// withMostKeys adds to some bytes of log the most index entries that they can have. Large values
// without keys would hide small messages with many from an average.
func (s *Survey) withMostKeys(bytes int64) int64 {
	keys := min(scaled(bytes, s.PeakKeyDensity-usualKeyDensity), s.IndexBytes+s.WaitingKeyBytes)
	return max(bytes+keys, s.withKeys(bytes))
}

// keysAfterReset returns the index entries of a step that moves a whole file, beyond those of a step of some bytes.
func (s *Survey) keysAfterReset(step int64) int64 {
	if len(s.Files) == 1 { // no deletion would return that room, and the store is empty enough
		return 0
	}
	var logBytes, largestFile int64
	for _, f := range s.Files {
		logBytes += f.Bytes
		largestFile = max(largestFile, f.Bytes)
	}
	density := max(s.PeakKeyDensity, float64(s.IndexBytes)/float64(max(logBytes, 1)))
	keys := scaled(largestFile+FileOverhead, density-usualKeyDensity)
	return max(min(keys, s.IndexBytes)-(s.withMostKeys(step)-step), 0)
}
