package metrics

import (
	"slices"
	"sync"
	"time"
)

// Amount is what a Meter has counted.
type Amount struct {
	Calls int64 // of Meter.Add
	Count int64 // usually messages
	Sum   int64 // their bytes, or nanoseconds
}

// Plus returns the sum of two amounts.
func (a Amount) Plus(b Amount) Amount {
	return Amount{a.Calls + b.Calls, a.Count + b.Count, a.Sum + b.Sum}
}

// Span selects one of a Meter's windows.
type Span int

// The windows.
const (
	TenSeconds Span = iota
	Minute
	TenMinutes
	Hour
	Day
	TwoDays // from yesterday's midnight in UTC
	spans
)

// seconds returns a window's length and the step by which its start advances. Each step
// is a multiple of the previous span's.
func (s Span) seconds() (length, step int64) {
	return [spans]int64{10, 60, 600, 3600, 86400, 86400}[s], [spans]int64{1, 10, 60, 600, 3600, 86400}[s]
}

// start returns the Unix second at which the window that ends in second now begins.
func (s Span) start(now int64) int64 {
	length, step := s.seconds()
	return now - now%step - length
}

// Meter is a counter that also knows its recent increase. Add samples the total, so an
// idle Meter needs no upkeep. The zero value is empty.
type Meter struct {
	mu      sync.Mutex // guards the rest; a leaf
	total   Amount
	second  int64           // of the latest Add
	samples [spans][]sample // oldest first; only steps with an Add have one
}

// sample is the total at the start of a step.
type sample struct {
	second int64
	total  Amount
}

// maxLate is how many seconds a caller's time may trail an earlier caller's. Beyond that,
// the clock was put back.
const maxLate = 60

// Add counts one call. It allocates only while the windows fill.
func (m *Meter) Add(now time.Time, count, sum int64) {
	second := now.Unix()
	m.mu.Lock()
	if second > m.second || second < m.second-maxLate {
		m.sample(second)
	}
	m.total = m.total.Plus(Amount{1, count, sum})
	m.mu.Unlock()
}

func (m *Meter) sample(second int64) {
	m.second = second
	for s := range spans {
		_, step := s.seconds()
		list, at := m.samples[s], second-second%step
		if n := len(list); n > 0 && list[n-1].second == at {
			return
		}
		list = slices.DeleteFunc(list, func(x sample) bool { return x.second < s.start(second) || x.second >= at })
		m.samples[s] = append(list, sample{at, m.total})
	}
}

// Total returns all that was added.
func (m *Meter) Total() Amount {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.total
}

// Window is a Meter's increase over a period.
type Window struct {
	Amount
	Elapsed time.Duration // at least a second
}

// Window returns the increase within a span and up to one step before it. began is when
// the Meter's owner started, which shortens the period.
func (m *Meter) Window(s Span, began, now time.Time) Window { return Sum([]*Meter{m}, s, began, now) }

// Sum returns the Window of several meters together.
func Sum(meters []*Meter, s Span, began, now time.Time) Window {
	start := s.start(now.Unix())
	w := Window{Elapsed: max(min(now.Sub(time.Unix(start, 0)), now.Sub(began)), time.Second)}
	for _, m := range meters {
		m.mu.Lock()
		then := m.totalAt(s, start)
		w.Amount = w.Plus(Amount{m.total.Calls - then.Calls, m.total.Count - then.Count, m.total.Sum - then.Sum})
		m.mu.Unlock()
	}
	return w
}

// Midnights returns the total Count as of the last two midnights in UTC, and now.
func (m *Meter) Midnights(now time.Time) (yesterday, today, total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	start := TwoDays.start(now.Unix())
	return m.totalAt(TwoDays, start).Count, m.totalAt(TwoDays, start+86400).Count, m.total.Count
}

// totalAt returns the total at the start of a step. The caller holds mu.
func (m *Meter) totalAt(s Span, second int64) Amount {
	for _, x := range m.samples[s] {
		if x.second >= second {
			return x.total
		}
	}
	return m.total
}

// PerSecond returns the rate of n, one of the window's figures.
func (w Window) PerSecond(n int64) float64 { return float64(n) / w.Elapsed.Seconds() }

// Traffic is a snapshot of meters of messages and bytes. pocketmq.Traffic documents the fields.
type Traffic struct {
	Messages, Bytes int64
	Rate, ByteRate  float64
}

// Traffic returns the totals, and the rates of the last minute.
func (m *Meter) Traffic(began, now time.Time) Traffic {
	w, total := m.Window(Minute, began, now), m.Total()
	return Traffic{total.Count, total.Sum, w.PerSecond(w.Count), w.PerSecond(w.Sum)}
}

// Plus returns the traffic of both.
func (t Traffic) Plus(u Traffic) Traffic {
	return Traffic{t.Messages + u.Messages, t.Bytes + u.Bytes, t.Rate + u.Rate, t.ByteRate + u.ByteRate}
}

// Since returns what was added from a whole second on, which is at most 10 s ago.
func (m *Meter) Since(from time.Time) Amount {
	m.mu.Lock()
	defer m.mu.Unlock()
	then := m.totalAt(TenSeconds, from.Unix())
	return Amount{m.total.Calls - then.Calls, m.total.Count - then.Count, m.total.Sum - then.Sum}
}
