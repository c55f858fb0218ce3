package space

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

// logOf returns a survey of files of 4 MiB, each with some MiB of live records. An empty last file follows.
func logOf(live ...int64) *Survey {
	s := &Survey{Largest: kib}
	for i, size := range live {
		s.Files = append(s.Files, File{Base: int64(1 + 100*i), Bytes: 4 * mib, Copies: Footprint{Entries: size * mib}})
	}
	s.Files = append(s.Files, File{Base: int64(1 + 100*len(live))})
	return s
}

func testConfig() Config { return Config{FileSize: 4 * mib, EmptyBytes: 256 * kib, Keeps: true} }

func measured(free int64, s *Survey, c Circumstances) *State {
	state := &State{Limits: []Limit{diskWith(free)}, Usable: free}
	c.Last, c.IsSettled = new(State), true
	state.Complete(testConfig(), s, c)
	return state
}

func TestWhenTheCleanerRuns(t *testing.T) {
	tests := map[string]struct {
		free      int64
		live      []int64
		c         Circumstances
		files     int
		makesRoom bool
	}{
		"half is garbage":                     {free: 100 * mib, live: []int64{4, 0, 4}, files: 2, makesRoom: true},
		"less is, and sends have room":        {free: 100 * mib, live: []int64{4, 4, 4, 0}},
		"it gains three times their room":     {free: 10 * mib, live: []int64{4, 4, 4, 0}, files: 4, makesRoom: true},
		"sends wait, and it gains a unit":     {free: 8 * mib, live: []int64{4, 4, 4, 3}, files: 4, makesRoom: true},
		"the gain does not end their wait":    {free: 6 * mib, live: []int64{4, 4, 4, 3}, files: 4},
		"sends wait, and there is no garbage": {free: 8 * mib, live: []int64{4, 4, 4}},
		"a step does not fit":                 {free: 3 * mib, live: []int64{4, 0, 0}},
		"deletions free nothing":              {free: 8 * mib, live: []int64{4, 0, 0}, c: Circumstances{FreesNothing: true}},
		"a delivery needs the first file":     {free: 6 * mib, live: []int64{4, 4, 4}, c: Circumstances{Demands: Demands{stalled: 250}}, files: 2},
	}
	for name, tc := range tests {
		plan := measured(tc.free, logOf(tc.live...), tc.c).Plan
		assert.Equal(t, tc.files, plan.Files, name)
		assert.Equal(t, tc.makesRoom, plan.MakesRoom, name)
	}
}

func TestOnlyASettledMeasurementBeginsADeficit(t *testing.T) {
	const lost = 100 * kib
	complete := diskWith(0).Shares(backlog()).belowOutcomes() + backlog().Debt
	last := &State{Limits: []Limit{diskWith(complete)}, Load: backlog()}
	last.SetFloors(new(State), true, 0)
	tests := map[string]struct {
		isSettled bool
		mayMiss   int64
		want      Deficit
	}{
		"settled":                           {isSettled: true, want: SharesShrunk},
		"an append has overlapped it":       {want: NoDeficit},
		"the keys of a step explain it":     {isSettled: true, mayMiss: lost, want: NoDeficit},
		"another program has taken further": {isSettled: true, mayMiss: lost / 2, want: SharesShrunk},
	}
	for name, tc := range tests {
		state := &State{Limits: []Limit{diskWith(complete - lost)}, Load: backlog()}
		state.SetFloors(last, tc.isSettled, tc.mayMiss)
		assert.Equal(t, tc.want, state.Floors[0].Deficit, name)
	}
}

func TestRefuseReaders(t *testing.T) {
	tests := map[string]struct {
		readers        int
		holding, ofDir bool
		refused        bool
	}{
		"they fit":                         {readers: 4},
		"they do not":                      {readers: 5, refused: true},
		"holding ones take others' room":   {readers: 6, holding: true},
		"but not the shares of a disk":     {readers: 7, holding: true, refused: true},
		"holding ones may exceed MaxBytes": {readers: 100, holding: true, ofDir: true},
	}
	for name, tc := range tests {
		state := &State{Limits: []Limit{diskWith(15 * mib)}, Load: backlog()}
		state.Limits[0].OfDir = tc.ofDir
		state.Load.Consumed = 3 * mib
		state.Load.Readers = Readers{ByParent: map[string]int64{"T": mib}, Spare: mib}
		_, refused := state.RefuseReaders("T", tc.readers, tc.holding)
		assert.Equal(t, tc.refused, refused, name)
	}
}

// Large values without keys hide the small messages with many from the log's average.
func TestStepsAndOutcomesCountTheDensestKeys(t *testing.T) {
	const bytes = 100 << 10
	s := Survey{KeyDensity: 0.2, PeakKeyDensity: 3.25, IndexBytes: 1 << 20}
	assert.EqualValues(t, bytes, s.withKeys(bytes))
	assert.EqualValues(t, 4*bytes, s.withMostKeys(bytes))

	s.IndexBytes = 8 << 10
	assert.EqualValues(t, bytes+s.IndexBytes, s.withMostKeys(bytes), "one such message costs no more than the index has")

	s = Survey{KeyDensity: 2.25, IndexBytes: 1 << 20}
	assert.EqualValues(t, 3*bytes, s.withMostKeys(bytes), "after a start only the average is known")
}
