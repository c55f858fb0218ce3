package consume

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

const (
	// The interval of the summaries doubles while failures continue.
	firstSummary   = time.Minute
	longestSummary = 10 * time.Minute
	// maxCauses is how many error texts of one log message are counted separately. A text may have an ID.
	maxCauses = 5
)

// failureLog logs the warnings that an outage would repeat for each message. It logs the first of
// a series at once, and then the latest in each interval, with their number as "repeats". Every record
// that it holds back is logged at the debug level. A series ends with an interval that has none.
//
// Invariant: a log message has at most maxCauses+1 series of dead letters, and as many of other failures.
type failureLog struct {
	base  context.Context // never ends
	log   *slog.Logger
	begun chan struct{} // one slot: series is no longer empty

	mu     sync.Mutex // guards the fields below; a leaf
	series map[failureKey]*failureSeries
	closed bool // no summary follows, so nothing is held back
}

// failureKey identifies a series.
type failureKey struct {
	level      slog.Level
	message    string
	deadLetter bool
	cause      string
}

// otherCauses is the cause of the series for all errors beyond maxCauses. No error has this text,
// because causes are quoted.
const otherCauses = "other"

type failureSeries struct {
	repeats int   // since its last record
	latest  []any // the attributes of the last repeat
	fresh   bool  // it has begun in this interval
}

func newFailureLog(base context.Context, log *slog.Logger) *failureLog {
	return &failureLog{base: base, log: log, begun: make(chan struct{}, 1), series: make(map[failureKey]*failureSeries)}
}

// Warn is slog.Logger.Warn. The values of "error", "panic" and "deadLetter" select the series.
func (fl *failureLog) Warn(msg string, args ...any) { fl.add(slog.LevelWarn, msg, args) }

// Error is Warn at the error level.
func (fl *failureLog) Error(msg string, args ...any) { fl.add(slog.LevelError, msg, args) }

// failedMessages counts the messages of a failed call that have the same outcome, and describes the first.
type failedMessages struct {
	count   int
	offset  int64
	retries int // before this call
}

func (f *failedMessages) add(offset int64, retries int) {
	if f.count == 0 {
		f.offset = offset
		f.retries = retries
	}
	f.count++
}

// warnFailed logs f unless it is empty.
func (fl *failureLog) warnFailed(msg string, q message.Queue, f failedMessages, outcome slog.Attr, err error) {
	if f.count > 0 {
		fl.Warn(msg, "queue", q, "offset", f.offset, "messages", f.count, "attempt", f.retries+1, outcome, "error", err)
	}
}

func (fl *failureLog) add(level slog.Level, msg string, args []any) {
	if fl.holdBack(keyOf(level, msg, args), args) {
		level = slog.LevelDebug
	}
	fl.log.Log(fl.base, level, msg, args...)
}

func keyOf(level slog.Level, msg string, args []any) failureKey {
	key := failureKey{level: level, message: msg}
	var record slog.Record
	record.Add(args...)
	for a := range record.Attrs {
		switch a.Key {
		case "error":
			err, _ := a.Value.Any().(error)
			key.cause = fmt.Sprintf("%.256q", reasonOf(err))
		case "panic":
			key.cause = fmt.Sprintf("%.256q", a.Value)
		case "deadLetter":
			key.deadLetter = true
		}
	}
	return key
}

// holdBack counts a record in its series, or else begins one and returns false.
func (fl *failureLog) holdBack(key failureKey, args []any) bool {
	fl.mu.Lock()
	if fl.series[key] == nil && fl.hasEnoughCausesLocked(key) {
		key.cause = otherCauses
	}
	s := fl.series[key]
	if s != nil {
		s.repeats++
		s.latest = args
	} else if !fl.closed {
		fl.series[key] = &failureSeries{fresh: true}
	}
	fl.mu.Unlock()
	if s == nil {
		node.Signal(fl.begun)
	}
	return s != nil
}

// hasEnoughCausesLocked reports whether a new cause of key's message belongs to otherCauses. That
// is so as long as that series lasts, or every interval would log maxCauses new texts.
func (fl *failureLog) hasEnoughCausesLocked(key failureKey) bool {
	causes := 0
	for other := range fl.series {
		key.cause = other.cause
		if other != key {
			continue
		}
		causes++
		if other.cause == otherCauses {
			return true
		}
	}
	return causes >= maxCauses
}

// loop logs the summaries until ctx ends. It has no timer while there is no series.
func (fl *failureLog) loop(ctx context.Context) {
	for {
		select {
		case <-fl.begun:
		case <-ctx.Done():
			return
		}
		for interval := firstSummary; fl.hasSeries(); interval = min(2*interval, longestSummary) {
			if node.Sleep(ctx, interval) != nil {
				return
			}
			fl.summarize()
		}
	}
}

// close logs the last summaries.
func (fl *failureLog) close() {
	fl.mu.Lock()
	fl.closed = true
	fl.mu.Unlock()
	fl.summarize()
}

func (fl *failureLog) hasSeries() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return len(fl.series) > 0
}

// summarize ends an interval.
func (fl *failureLog) summarize() {
	repeated := make(map[failureKey]failureSeries)
	fl.mu.Lock()
	for key, s := range fl.series {
		if s.repeats > 0 {
			repeated[key] = *s
		}
		isOver := s.repeats == 0 && !s.fresh
		if isOver || fl.closed {
			delete(fl.series, key)
		}
		*s = failureSeries{}
	}
	fl.mu.Unlock()
	byText := func(a, b failureKey) int {
		return cmp.Or(cmp.Compare(a.message, b.message), cmp.Compare(a.cause, b.cause))
	}
	for _, key := range slices.SortedFunc(maps.Keys(repeated), byText) {
		s := repeated[key]
		fl.log.Log(fl.base, key.level, key.message, slices.Concat(s.latest, []any{"repeats", s.repeats})...)
	}
}
