package metrics

import (
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

func TestWindowsEqualASumOverAllAdds(t *testing.T) {
	seed := testenv.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	type add struct {
		at    time.Time
		count int64
	}
	var (
		m    Meter
		adds []add
	)
	began := time.Unix(1_700_000_123, 0)
	now := began
	for range 500 {
		now = now.Add(time.Duration(random.Int64N(int64(time.Second) << random.IntN(15))))
		if random.IntN(3) > 0 {
			adds = append(adds, add{now, random.Int64N(10)})
			m.Add(now, adds[len(adds)-1].count, 7)
		}
		for s := range spans {
			length, step := s.seconds()
			w := m.Window(s, began, now)
			var want Amount
			for _, a := range adds {
				if !a.at.Before(now.Add(-w.Elapsed)) {
					want = want.Plus(Amount{1, a.count, 7})
				}
			}
			require.Equal(t, want, w.Amount, "span %d", s)
			require.GreaterOrEqual(t, w.Elapsed, min(now.Sub(began), time.Duration(length)*time.Second))
			require.Less(t, w.Elapsed, time.Duration(length+step)*time.Second)
			require.LessOrEqual(t, int64(len(m.samples[s])), length/step+1)
		}
	}
}

func TestRatesRecoverAfterTheClockIsPutBack(t *testing.T) {
	var m Meter
	began := time.Unix(1_700_000_000, 0)
	m.Add(began.Add(48*time.Hour), 1000, 0)
	m.Add(began, 5, 0)
	m.Add(began.Add(100*time.Second), 60, 0)
	assert.Equal(t, Traffic{Messages: 1065, Rate: 1}, m.Traffic(began, began.Add(100*time.Second)))
}

func TestHistogramBucketsIncludeTheirBound(t *testing.T) {
	var h Histogram
	assert.Zero(t, h.Snapshot().Quantile(0.99))
	for range 98 {
		h.Observe(time.Millisecond)
	}
	h.Observe(time.Millisecond + 1)
	h.Observe(time.Hour)
	d := h.Snapshot()
	assert.Equal(t, []int64{100, 0, 98, 99}, []int64{d.Count, d.AtMost(time.Millisecond - 1), d.AtMost(time.Millisecond), d.AtMost(time.Minute)})
	assert.Equal(t, []time.Duration{time.Hour + 99*time.Millisecond + 1, time.Hour}, []time.Duration{d.Sum, d.Max})
	assert.Equal(t, []time.Duration{time.Millisecond, 3 * time.Millisecond, time.Hour}, []time.Duration{d.Quantile(0.5), d.Quantile(0.99), d.Quantile(1)})
}

func TestSeriesBeyondTheLimitShareOneKey(t *testing.T) {
	var s Series[int]
	for i := range MaxSeries + 50 {
		*s.At(Key{Topic: strconv.Itoa(i)})++
	}
	assert.Len(t, s.values, MaxSeries+1)
	assert.Equal(t, 50, *s.Find(Key{Topic: Overflow}))

	s.DeleteFunc(func(Key) bool { return true })
	*s.At(Key{Topic: "new"})++
	assert.Equal(t, map[Key]*int{{Topic: "new"}: new(1), {Topic: Overflow}: new(50)}, s.values)
}

func TestCountingDoesNotAllocate(t *testing.T) {
	var (
		s Series[Meter]
		h Histogram
	)
	now := time.Unix(1_700_000_000, 0)
	count := func() {
		now = now.Add(time.Second)
		s.At(Key{"orders", "billing"}).Add(now, 1, 100)
		h.Observe(time.Millisecond)
	}
	for range 26 * 3600 {
		count()
	}
	assert.Zero(t, testing.AllocsPerRun(1000, count))
}

func TestDeletingRemovesTheNamedSeriesOnly(t *testing.T) {
	var s Series[int]
	for _, k := range []Key{{"A", ""}, {"A", "g"}, {"A", "h"}, {"B", "g"}, {"B", "h"}, {"C", "g"}, {"D", "h"}, {Overflow, Overflow}} {
		s.At(k)
	}
	s.DeleteTopic("A")
	s.DeleteTopic(Overflow)
	s.DeleteGroup("h")
	s.DeleteGroup(Overflow)
	s.DeleteFunc(func(k Key) bool { return k.Topic == "C" })
	assert.Equal(t, map[Key]*int{{"B", "g"}: new(int), {Overflow, Overflow}: new(int)}, s.values)
	assert.Equal(t, map[string]map[string]struct{}{"B": {"g": {}}, Overflow: {Overflow: {}}}, s.groups)
}
