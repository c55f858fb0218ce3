package full_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// readerKind is how a consumer group reads topic T.
type readerKind string

const (
	pullReader       readerKind = "pull"
	orderlyReader    readerKind = "orderly"
	popReader        readerKind = "POP"
	orderlyPopReader readerKind = "orderly POP"
	liteReader       readerKind = "lite"
	lightReader      readerKind = "light"
	lightPopReader   readerKind = "light POP"
)

// route returns the messages that only this kind of reader needs.
func (k readerKind) route() rig.MessageRoute {
	switch k {
	case liteReader:
		return rig.LiteRoute
	case lightReader, lightPopReader:
		return rig.LightRoute
	default:
		return rig.PlainRoute
	}
}

func (k readerKind) reads(r rig.MessageRoute) bool {
	return k.route() == rig.PlainRoute || k.route() == r
}

// blocksQueue reports whether a failing message holds up unrelated ones.
func (k readerKind) blocksQueue() bool { return k == orderlyReader || k == orderlyPopReader }

// messageTiming is when a message becomes visible.
type messageTiming string

const (
	atOnce            messageTiming = "at once"
	afterLevel        messageTiming = "delay level"
	afterTimer        messageTiming = "timer"
	inTransaction     messageTiming = "transaction"
	inOpenTransaction messageTiming = "open transaction" // only a check decides it, once the history allows that
)

// handlerFailure is what a failing handler returns.
type handlerFailure string

const (
	plainFailure      handlerFailure = "error"
	retryInFailure    handlerFailure = "RetryIn"
	deadLetterFailure handlerFailure = "DeadLetter"
	slowSuccess       handlerFailure = "no result" // the handler returns once the failures end
)

// fullFault is a kind of operation that a seed may leave out.
type fullFault string

const (
	failAll      fullFault = "all fail"
	failOne      fullFault = "one fails"
	stopGroups   fullFault = "stops"
	killBroker   fullFault = "kills"
	changeLimit  fullFault = "limits" // on a disk, another program takes a part of it
	passWaiting  fullFault = "waiting messages"
	clearLetters fullFault = "dead letters are deleted"
)

const (
	// smallestDisk is the supported minimum for a disk.
	smallestDisk = 32_000_000
	// recordBytes is about what a record takes besides its body.
	recordBytes = 200
	// largestBody is the default of BrokerConfig.MaxMessageSize. The history shrinks a large body until it is accepted.
	largestBody = 4 << 20
	// manyKeys of one or two characters take about four times as much in the index as in the log.
	manyKeys = 600
	// indexedKeyBytes is an entry of the key index.
	indexedKeyBytes = 12
	// keyTextBytes is a key in its record, with the separator.
	keyTextBytes = 3
	// longestWait is the longest delay of a message or a retry.
	longestWait = 4 * time.Minute
	// transactionImmunity is the time before the first check.
	transactionImmunity = 20 * time.Second
)

// fullDelayLevels ends with the level of a message that waits for long.
var fullDelayLevels = []time.Duration{time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second, longestWait}

// fullMix is the part of all features that one seed uses. Leaving features out finds faults that
// the others would hide; see Groce et al., "Swarm Testing", ISSTA 2012.
type fullMix struct {
	Limit        int64 // at the first start; 0 = none
	OnDisk       bool  // the limit is the size of a disk, not MaxBytes
	Readers      []readerKind
	Bodies       []int // upper bounds in bytes; a body has at least half as many
	Routes       []rig.MessageRoute
	Timings      []messageTiming
	Failures     []handlerFailure
	Faults       []fullFault
	LiteNames    int
	Batches      bool
	Bursts       bool // sends take no time
	RetryLevels  []time.Duration
	RetryIn      time.Duration
	MaxReconsume int
	// RetentionBytes is 0 or less than the limit. It deletes nothing that is unconsumed.
	RetentionBytes int64
	Table          bool // a compacted topic shares the space
	// MaxAge is that of topic T, or 0. It may delete messages, but must report them.
	MaxAge     time.Duration
	Discards   bool // open transactions use up their checks, and are resumed in a last outage and when all faults end
	Resends    bool // dead letters are resent in each outage, and when all faults end
	LongErrors bool // the handlers' error becomes long during an outage
	Keys       int  // of each message
	ShortRuns  bool // while the history waits for progress, the program runs only for shortRunTime at a time
	Redeploys  bool // groups change their consumers, topics and start positions
}

func drawFullMix(rng *rand.Rand) fullMix {
	m := fullMix{
		Limit:        rig.Pick(rng, []int64{rig.SmallLimit, rig.SmallLimit, rig.SmallLimit, rig.SmallLimit, rig.SmallLimit, 6 << 20}),
		OnDisk:       rng.IntN(4) == 0,
		Readers:      drawReaders(rng),
		Bodies:       drawBodies(rng),
		Timings:      someOf(rng, 3, atOnce, atOnce, afterLevel, afterTimer, inTransaction, inOpenTransaction),
		Failures:     someOf(rng, 3, plainFailure, retryInFailure, deadLetterFailure),
		Faults:       someOf(rng, 2, failAll, failOne, stopGroups, killBroker, changeLimit, passWaiting, clearLetters),
		LiteNames:    rig.Pick(rng, []int{1, 4, 8, 40, 1 << 20}),
		Batches:      rng.IntN(3) > 0,
		Bursts:       rng.IntN(2) == 0,
		RetryLevels:  []time.Duration{time.Second, time.Second, 10 * time.Second, 30 * time.Second, time.Minute},
		RetryIn:      rig.Pick(rng, []time.Duration{15 * time.Second, time.Minute, time.Minute}),
		MaxReconsume: rig.Pick(rng, []int{2, 1 << 20, 1 << 20, 1 << 20}),
	}
	for _, k := range m.Readers {
		m.Routes = append(m.Routes, k.route())
	}
	if sharesSmallRecords := len(m.Readers) > 2 && rng.IntN(4) == 0; sharesSmallRecords {
		m.Bodies = []int{256}
	}
	if rng.IntN(2) == 0 {
		m.RetryLevels[3] = longestWait
	}
	if limitComesLater := m.has(changeLimit) && !m.OnDisk && rng.IntN(2) == 0; limitComesLater {
		m.Limit = 0
	}
	if hasManyMessages := slices.Max(m.Bodies) < 4<<10; hasManyMessages { // their retries would take most of the run time
		m.RetryIn = time.Minute
	}
	if rng.IntN(8) == 0 {
		m.RetentionBytes = rig.SmallLimit / 4
	}
	m.Table = rng.IntN(5) == 0
	if rng.IntN(8) == 0 {
		m.MaxAge = 10 * time.Second
	}
	mayStartAboveLimit := m.has(changeLimit) && !m.OnDisk // resuming one by one would exceed drainTime
	m.Discards = rng.IntN(2) == 0 && !mayStartAboveLimit
	m.Resends = rng.IntN(3) == 0
	m.LongErrors = rng.IntN(3) == 0
	m.Keys = rig.Pick(rng, []int{0, 0, 0, 1, 30})
	if indexExceedsLog := rng.IntN(12) == 0 && m.Limit > 0; indexExceedsLog {
		m.Keys = manyKeys
		m.Bodies = []int{1}
		m.RetryIn = time.Minute
	}
	m.Redeploys = rng.IntN(3) == 0
	m.ShortRuns = rng.IntN(8) == 0
	if m.OnDisk {
		m.scaleToDisk()
	}
	return m
}

// scaleToDisk turns a mix for SmallLimit into one for smallestDisk. The messages grow too, so that as many fill it.
func (m *fullMix) scaleToDisk() {
	const factor = 8
	m.Limit = m.Limit * smallestDisk / rig.SmallLimit
	m.RetentionBytes *= factor
	m.Bodies = slices.Clone(m.Bodies)
	for i, size := range m.Bodies {
		m.Bodies[i] = min(factor*(size+recordBytes)-recordBytes, largestBody)
	}
}

func (m *fullMix) has(f fullFault) bool { return slices.Contains(m.Faults, f) }

// drawReaders returns one or two groups, or one for topic T and one for each of three light queues. Every message has a reader.
func drawReaders(rng *rand.Rand) []readerKind {
	ofTopic := []readerKind{pullReader, pullReader, pullReader, popReader, popReader, popReader, orderlyReader, orderlyPopReader}
	first := rig.Pick(rng, slices.Concat(ofTopic, []readerKind{liteReader, liteReader, liteReader, lightReader, lightPopReader}))
	if first == lightReader && rng.IntN(2) == 0 {
		return []readerKind{first, rig.Pick(rng, ofTopic), lightPopReader, rig.Pick(rng, []readerKind{lightReader, lightPopReader})}
	}
	if rng.IntN(3) > 0 {
		return []readerKind{first}
	}
	return []readerKind{first, rig.Pick(rng, append(ofTopic, first, first))}
}

// drawBodies rarely returns only tiny bodies, because it takes so many to fill a broker.
func drawBodies(rng *rand.Rand) []int {
	switch n := rng.IntN(100); {
	case n == 0:
		return []int{1}
	case n < 3:
		return []int{256}
	case n < 12:
		return []int{2500}
	case n < 27:
		return append(someOf(rng, 2, 1, 20<<10, 128<<10, 1<<20), largestBody)
	default:
		return append(someOf(rng, 4, 1, 256, 2500, 8<<10, 512<<10), rig.Pick(rng, []int{20 << 10, 40 << 10, 128 << 10}))
	}
}

// someOf keeps each item with a probability of 1 in n, and at least one.
func someOf[T any](rng *rand.Rand, n int, items ...T) []T {
	kept := slices.DeleteFunc(slices.Clone(items), func(T) bool { return rng.IntN(n) > 0 })
	if len(kept) == 0 {
		return []T{rig.Pick(rng, items)}
	}
	return kept
}
