package space

// If the shares of a disk have shrunk, a large record may fit only the share of cleaning, and so is delivered only from
// the first file. The cleaner therefore moves the files before it, although that gains no space. Without that,
// a disk of 32 MB stays full of messages of 2.5 MB after a group has joined during an outage.

const (
	// stallMillis is how long such a delivery waits first. The deficit of an uncommitted outcome ends sooner.
	stallMillis = 15_000
	// abandonedMillis is how long after its last attempt the delivery is forgotten.
	abandonedMillis = 60_000
)

// stall is the large delivery that has waited longest. The zero value is none.
type stall struct {
	serves      int64 // see Served.Position
	first, last int64 // its refusals, in Unix milliseconds
}

func (s stall) isCurrent(logStart, now int64) bool {
	return s.serves >= logStart && now-s.last <= abandonedMillis
}

func (s *stall) refused(serves, logStart, now int64) {
	if !s.isCurrent(logStart, now) {
		*s = stall{serves: serves, first: now}
	}
	if s.serves == serves {
		s.last = now
	}
}

// position returns that of the record whose file must become the first, or 0.
func (s stall) position(logStart, now int64) int64 {
	if s.isCurrent(logStart, now) && s.last-s.first >= stallMillis {
		return s.serves
	}
	return 0
}

// needsFirstFile reports whether a delivery may exceed its shrunk share.
func (f Floors) needsFirstFile(k Cost) bool { return f.Deficit == SharesShrunk && k.Bytes > f.Gain/2 }

// stretchBefore returns the number of files, at most reach, before that of a position. reach excludes the last file.
func (s *Survey) stretchBefore(position int64, reach int) (stretch int) {
	for stretch < reach && s.Files[stretch+1].Base <= position {
		stretch++
	}
	return stretch
}
