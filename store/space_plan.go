package store

import "slices"

// The cleaner works from the start of the log: it copies the live records of the first files, which are then
// deleted. The functions here derive from a survey what that needs and gains.

// growth returns by how much the log has grown once the cleaner has passed n files, for each n from 0. It leaves
// out the overhead of files, which is an estimate: an error there would look like garbage after every pass.
func (s *survey) growth() []int64 {
	growth := make([]int64, len(s.files)+1)
	for i, f := range s.files {
		growth[i+1] = growth[i] + s.loads[i].copies.entries - f.Bytes()
	}
	return growth
}

// reach returns how many files the cleaner can pass with the usable bytes of the disk.
func (s *survey) reach(usable int64) int {
	growth := s.growth()
	for i, file := range s.loads {
		if file.copies.entries > 0 && growth[i]+file.copies.total() > usable {
			return i
		}
	}
	return len(s.files)
}

// load returns what the live records need if the cleaner can pass reach files.
func (s *survey) load(cfg *Config, reach int) load {
	growth := s.growth()
	peak := slices.Max(growth)
	ld := load{
		debt: peak + s.owed, largest: s.largest, gain: s.withKeys(peak - slices.Max(growth[reach:])),
		outcomes: s.withMostKeys(s.outcomes), postponed: s.postponed, pinnedState: s.pinnedState, waiting: s.waiting,
		readers: s.readers, consumed: s.consumed,
	}
	var newFiles int64
	for i, file := range s.loads {
		size := s.files[i].Bytes()
		ld.live += file.copies.total()
		ld.step = max(ld.step, min(file.copies.total(), size+fileOverhead))
		newFiles += file.copies.overhead - fileOverhead*min(file.copies.entries, size)/max(size, 1)
	}
	ld.debt += max(newFiles, 0)
	if ld.live > 0 {
		ld.step = max(ld.step, min(cfg.stepBytes(ld.live, ld.largest), ld.live+fileOverhead))
	}
	ld.consumed += s.keysAfterReset(ld.step)
	ld.step = s.withMostKeys(ld.step)
	return ld
}

// hiddenDebt returns by how much load understates the debt during a step that empties the first n
// files. Its borrowed bytes count as free, so the garbage that it leaves must not offset the debt too.
func (s *survey) hiddenDebt(n int, borrowed int64) int64 {
	growth := s.growth()
	return max(borrowed-s.withKeys(slices.Max(growth)-slices.Max(growth[n:])), 0)
}

// stretchToGain returns the number of files, at most reach, whose cleaning gains the most. It
// returns 0 if that is less than least. Paying debt that later garbage makes up for is a gain too.
func (s *survey) stretchToGain(least int64, reach int) (stretch int) {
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

// stretchOfTombstones returns the number of files, at most reach, up to the last one with tombstones
// that are due for a compaction. It returns 0 if they take less than least.
func (s *survey) stretchOfTombstones(least int64, reach int) (stretch int) {
	var bytes int64
	for i, file := range s.loads[:reach] {
		bytes += file.tombstones
		if file.tombstones > 0 && bytes >= least && s.files[i+1].Header.Created < s.tombstonesDue {
			stretch = i + 1
		}
	}
	return stretch
}

// stretchWithin returns the number of files, at most reach, whose cleaning gains the most while
// their live records take at most some eighths of them. It returns 0 if there is no such stretch.
func (s *survey) stretchWithin(eighths int64, reach int) (stretch int) {
	var size, copies, best int64
	for i, f := range s.files[:reach] {
		size += f.Bytes()
		copies += s.loads[i].copies.entries
		if gain := size - copies; 8*copies <= eighths*size && gain > best {
			best, stretch = gain, i+1
		}
	}
	return stretch
}

// step returns how many of the first n files the cleaner empties at once, and their load. That is
// one file, and further ones within a budget of bytes. A first file without live records counts
// too: it may await a sweep, and the next file may need its space.
func (s *survey) step(n int, budget int64) (files int, sum fileLoad) {
	for _, file := range s.loads[:n] {
		if files > 0 && s.withMostKeys(sum.copies.total()+file.copies.total()) > budget {
			break
		}
		files++
		sum.copies.add(file.copies)
		sum.originals += file.originals
	}
	return files, sum
}
