package chaos

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// kinds is a set of kinds of fault.
type kinds uint8

const (
	duplicate kinds = 1 << iota
	busy
	lostResponse
	slowQueue
	rebalance
	earlyCheck
	disconnect
	restart

	allKinds    = ^kinds(0)
	sendFailure = busy | lostResponse | disconnect | restart
	repeating   = duplicate | lostResponse | rebalance                                               // a consumer can get the message twice
	kindNames   = "duplicate busy lost-response slow-queue rebalance early-check disconnect restart" // by bit
)

func (k kinds) has(other kinds) bool { return k&other != 0 }

func (k kinds) names() (names []string) {
	for i, name := range strings.Fields(kindNames) {
		if k.has(1 << i) {
			names = append(names, name)
		}
	}
	return names
}

// Spec is a parsed setting. The zero value is "off".
type Spec struct {
	seed  uint64
	kinds kinds
	named bool // kinds were selected by name, so they apply even where clients recover slowly
}

// Parse reads "off", SEED or SEED:KINDS. It replaces the seed "random" with a number.
func Parse(text string) (Spec, error) {
	invalid := func(format string, args ...any) (Spec, error) {
		return Spec{}, protocol.Tagged(fmt.Sprintf("chaos %q: %s", truncate.Name(text), fmt.Sprintf(format, args...)), protocol.ErrInvalidConfig)
	}
	seed, list, hasList := strings.Cut(text, ":")
	s := Spec{kinds: allKinds}
	var err error
	switch seed = strings.TrimSpace(seed); {
	case seed == "off" && !hasList:
		return Spec{}, nil
	case seed == "random":
		s.seed = rand.Uint64N(1_000_000)
	default:
		if s.seed, err = strconv.ParseUint(seed, 10, 64); err != nil {
			return invalid("the seed must be a whole number from 0 or random, as in 7, 7:duplicate,busy or random:-restart; off ends chaos")
		}
	}
	if !hasList {
		return s, nil
	}
	var selected, excluded kinds
	for item := range strings.SplitSeq(list, ",") {
		name, exclude := strings.CutPrefix(strings.TrimSpace(item), "-")
		switch i := slices.Index(allKinds.names(), name); {
		case i < 0:
			return invalid("unknown kind %q; use %s", truncate.Name(name), strings.Join(allKinds.names(), ", "))
		case exclude:
			excluded |= 1 << i
		default:
			selected |= 1 << i
		}
	}
	switch {
	case selected != 0 && excluded != 0:
		return invalid("it both selects and excludes kinds; do only one")
	case excluded == allKinds:
		return invalid("it excludes every kind; use off")
	case selected != 0:
		s.kinds, s.named = selected, true
	}
	s.kinds &^= excluded
	return s, nil
}

// On reports whether s injects faults.
func (s Spec) On() bool { return s.kinds != 0 }

// WithholdsResponses reports whether a send may get no response at all.
func (s Spec) WithholdsResponses() bool { return s.named && s.kinds.has(lostResponse) }

// String returns the text that Parse turns into s.
func (s Spec) String() string {
	switch {
	case !s.On():
		return "off"
	case s.named:
		return fmt.Sprintf("%d:%s", s.seed, strings.Join(s.kinds.names(), ","))
	case s.kinds != allKinds:
		return fmt.Sprintf("%d:-%s", s.seed, strings.Join((^s.kinds).names(), ",-"))
	}
	return strconv.FormatUint(s.seed, 10)
}

// lastNumber is the last message of a topic that can get a fault.
const lastNumber = 1000

// rangeOf returns the range of message numbers that includes n. Each kind occurs once per range.
func rangeOf(n int) (first, last int) {
	first = 1
	for _, last = range [...]int{3, 10, 30, 100, 300, lastNumber} {
		if n <= last {
			break
		}
		first = last + 1
	}
	return first, last
}

// deliversOnce reports whether the first range has no repeating fault. A second delivery would hide
// an application that loses the message in the first.
func (s Spec) deliversOnce() bool { return s.seed%5 == 0 && !s.named }

// plan returns the faults of the range that includes n, by message number. Leaving out a kind
// moves no other one.
func (s Spec) plan(topic string, n int) map[int]kinds {
	first, last := rangeOf(n)
	size := last - first + 1
	random := rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Appendf(nil, "%d %d %s", s.seed, first, topic))))
	outage := disconnect
	// After a restart a consumer pauses for 3 s by default, which is too long for a small test.
	mayRestart := s.kinds.has(restart) && (first > 1 || s.named)
	if heads := random.IntN(2) == 0; mayRestart && (heads || !s.kinds.has(disconnect)) {
		outage = restart
	}
	plan := make(map[int]kinds)
	add := func(k kinds, index int) { plan[first+index] |= k & s.kinds }
	order := random.Perm(size)
	if first == 1 && s.deliversOnce() {
		s.kinds &^= repeating
		slices.Sort(order) // message 1 is refused, so that one forwarded message shows a loss
	}
	add(busy, order[0])
	add(lostResponse, order[1])
	add(outage, order[2])
	add(slowQueue, random.IntN(size-1)) // a later message must be able to pass it
	add(rebalance, random.IntN(size))
	if first == 1 {
		add(duplicate, 0)
	} else {
		add(duplicate, random.IntN(size))
	}
	return plan
}
