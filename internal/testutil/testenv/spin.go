package testenv

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	// beatInterval is the virtual time between two signs that a bubble's clock advances.
	beatInterval = time.Second
	// maxBeats ends those signs, so that a deadlock still leaves its bubble without timers.
	maxBeats = int64(30 * 24 * time.Hour / beatInterval)
)

// spinLimit is the CPU time that a bubble may use within one beatInterval.
var spinLimit = 30 * time.Second

// bubbles counts the running ones, which share the CPU time of the process.
var bubbles atomic.Int64

// Bubble runs f in virtual time, and panics if a goroutine of the bubble spins. A bubble's clock
// stands still while one of its goroutines runs, so no timeout inside it can notice that. The
// watchdog counts CPU time, so a loaded machine does not trigger it.
//
// It ends the process, because nothing else stops that goroutine.
func Bubble(t *testing.T, run *Run, f func(*testing.T)) {
	w := &watchdog{test: t.Name(), run: run}
	bubbles.Add(1)
	defer bubbles.Add(-1)
	done := make(chan struct{})
	defer close(done)
	go w.watch(done)
	synctest.Test(t, func(t *testing.T) {
		w.bubble.Store(regexp.MustCompile(`synctest bubble \d+\b`).FindString(string(debug.Stack())))
		w.beat()
		f(t)
	})
}

// watchdog watches one bubble from outside.
type watchdog struct {
	test   string
	run    *Run
	bubble atomic.Value // its name in stack traces, a string
	beats  atomic.Int64
}

// beat runs in the bubble.
func (w *watchdog) beat() {
	if w.beats.Add(1) < maxBeats {
		time.AfterFunc(beatInterval, w.beat)
	}
}

func (w *watchdog) watch(done <-chan struct{}) {
	limit := spinLimit
	if hasRaceDetector() {
		limit *= 4
	}
	interval := spinLimit / 30
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var stalled time.Duration
	beats, used := w.beats.Load(), cpuTime()
	for stalled < limit {
		select {
		case <-done:
			return
		case <-ticker.C:
		}
		lastBeats, lastUsed := beats, used
		beats, used = w.beats.Load(), cpuTime()
		share := (used - lastUsed) / time.Duration(max(bubbles.Load(), 1))
		stalled += min(share, interval) // at most one core, because other tests use the rest
		if beats != lastBeats || beats == maxBeats {
			stalled = 0
		}
	}
	panic(w.report(stalled))
}

// report returns the stacks of the goroutines that hold up the clock, and records all stacks.
func (w *watchdog) report(stalled time.Duration) string {
	buf := make([]byte, 64<<20)
	stacks := string(buf[:runtime.Stack(buf, true)])
	fmt.Fprintf(w.run.file, "a goroutine spins\n%s", stacks)
	inBubble := regexp.MustCompile(fmt.Sprint(w.bubble.Load(), `\b`))
	active := slices.DeleteFunc(strings.Split(stacks, "\n\n"), func(stack string) bool {
		header, _, _ := strings.Cut(stack, "\n")
		return !inBubble.MatchString(header) || strings.Contains(header, "(durable)")
	})
	return fmt.Sprintf("%s: a goroutine spins: virtual time has stood still for %v of CPU time\nseed %d is recorded in %s\nreplay: %s\n\n%s",
		w.test, stalled.Round(time.Millisecond), w.run.Seed, w.run.Path(), replayCommand(w.test, w.run.Seed), strings.Join(active, "\n\n"))
}

func hasRaceDetector() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}
