package judge

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/examples/internal/walk"
	"github.com/pocketmq/pocketmq/internal/text/i18n"
)

const (
	topic, group = "orders", "billing"

	instant   = time.Millisecond // computing takes no virtual time
	hangAfter = time.Minute      // of virtual time, in one call of a handler
	// A solution that spins or waits for a mutex stops virtual time. It gets 3 s of real time,
	// counted in ticks so that a pause of the whole process is only one.
	tick, stuckTicks = 100 * time.Millisecond, 30
)

// line is a sentence of a story.
type line struct {
	at   time.Duration
	text i18n.Text
}

// finding is a verdict, with the story that leads to it.
type finding struct {
	seed    uint64
	verdict i18n.Text
	story   []line
	rule    rule // 0 if it explains a score
}

// fatal stands for a panic, a hang or an invalid result, which ends the judging.
const fatal rule = -1

func (f *finding) isFatal() bool { return f != nil && f.rule == fatal }

// shorter returns the finding to report: a fatal one, or else that of the first rule with the shortest story. Either may be nil.
func shorter(a, b *finding) *finding {
	if a == nil || b == nil || a.isFatal() {
		return cmp.Or(a, b)
	}
	order := cmp.Or(cmp.Compare(a.rule, b.rule), cmp.Compare(len(a.story), len(b.story)))
	if order > 0 {
		return b
	}
	return a
}

// result is the outcome of a run.
type result struct {
	score  float64  // lower is better
	broken *finding // a violated rule
	rules  []rule   // all violated ones, with repeats
	costly *finding // explains a bad score
	chart  *walk.Chart
	sender walk.Sender // its part of a chart of several runs
	faults []walk.Period
	shares []share // of fixedShares
}

// seeded is the run.fixed of a scenario that depends on its seed.
const seeded = 0

// run is one scenario with one seed. Only the scenario's goroutine uses rand.
type run struct {
	ctx   context.Context // ends at a fatal finding
	stop  context.CancelFunc
	seed  uint64
	fixed int // seeded, or the number of a scenario that is the same for every seed
	rand  *rand.Rand
	clock walk.Clock
	log   *walk.Log

	calls   atomic.Int64           // of the solution, in progress
	moves   atomic.Int64           // counts their beginnings and ends
	current atomic.Pointer[string] // the subject of the latest one

	mu      sync.Mutex        // guards the fields below
	stories map[string][]line // by subject, such as an order
	result
}

// play runs a scenario in a synctest bubble. An error is the judge's own.
func play(t *testing.T, seed uint64, fixed int, scenario func(*run) error) (result, error) {
	r := &run{seed: seed, fixed: fixed, rand: rand.New(rand.NewPCG(seed, 0)), stories: make(map[string][]line)}
	if fixed != seeded {
		r.rand = rand.New(rand.NewPCG(0, uint64(fixed)))
	}
	ended := make(chan error, 1)
	go func() { // it never ends after a solution has stopped virtual time
		var err error
		finished := false
		defer func() {
			if finished {
				_ = recover() // synctest panics if a solution has left a goroutine behind
				ended <- err
			}
		}()
		synctest.Test(t, func(*testing.T) {
			r.ctx, r.stop = context.WithCancel(context.Background())
			defer r.stop()
			r.clock, r.log = walk.Clock{Begin: time.Now(), Speed: 1}, walk.NewLog()
			err = scenario(r)
			if r.ctx.Err() != nil {
				err = nil // a consequence of the finding
			}
			finished = true
		})
	}()
	var err error
	for moves, stuck := int64(0), 0; stuck < stuckTicks; {
		select {
		case err = <-ended:
			return r.outcome(), err
		case <-time.After(tick):
		}
		stuck++
		if r.calls.Load() == 0 || r.moves.Load() != moves {
			moves, stuck = r.moves.Load(), 0
		}
	}
	r.find(*r.current.Load(), fatal, i18n.T("Your code hangs. Look for an endless loop, or for a mutex that stays locked or that processes share."))
	return r.outcome(), nil
}

func (r *run) outcome() result {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.result
}

// cluster starts one with a single topic, which has the given number of queues on each broker.
func (r *run) cluster(queues int, timings pocketmq.Timings, brokers ...string) (*pocketmq.Cluster, error) {
	var groups []pocketmq.BrokerGroup
	for _, name := range brokers {
		groups = append(groups, pocketmq.BrokerGroup{Name: name})
	}
	return r.clusterOf(queues, timings, groups...)
}

// clusterOf is cluster for brokers with settings.
func (r *run) clusterOf(queues int, timings pocketmq.Timings, groups ...pocketmq.BrokerGroup) (*pocketmq.Cluster, error) {
	cfg := pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{topic: queues}, Timings: timings, OnEvent: r.log.Record}
	return pocketmq.StartCluster(r.ctx, cfg)
}

// call runs a function of the solution, and reports whether it has returned or called runtime.Goexit.
// Otherwise the run ends, and the caller must not read what f writes.
func (r *run) call(subject, name string, f func()) bool {
	return r.callWithin(instant, subject, name, f)
}

// callWithin is call for a function that may wait for the database.
func (r *run) callWithin(limit time.Duration, subject, name string, f func()) bool {
	if r.ctx.Err() != nil {
		return false
	}
	r.current.Store(&subject)
	r.calls.Add(1)
	r.moves.Add(1)
	defer r.moves.Add(1)
	defer r.calls.Add(-1)
	done := make(chan struct{})
	go func() { // abandoned if f hangs
		defer close(done)
		defer func() {
			if p := recover(); p != nil {
				r.abort(subject, i18n.T("Your %s panics: %v%s", name, p, panicSite()))
			}
		}()
		f()
	}()
	select {
	case <-done:
	case <-time.After(limit):
		r.abort(subject, i18n.T("Your %s hangs or sleeps: it must return within %v of cluster time. Look for a channel, a sleep or a loop that waits.", name,
			limit))
	case <-r.ctx.Done():
	}
	return r.ctx.Err() == nil
}

// panicSite returns the innermost place of a panic in package main, in parentheses, or "".
func panicSite() string {
	m := regexp.MustCompile(`(?m)^(?:main|\S+/exercises(?:/solutions)?)\..*\n\t(.*:\d+)`).FindSubmatch(debug.Stack())
	if m == nil {
		return ""
	}
	return " (" + filepath.Base(string(m[1])) + ")"
}

// tell adds a sentence to the story of a subject.
func (r *run) tell(subject string, text i18n.Text) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stories[subject] = append(r.stories[subject], line{r.clock.Now(), text})
}

// fail records a violated rule. The run continues, to complete the score.
func (r *run) fail(broken rule, subject string, verdict i18n.Text) {
	r.find(subject, broken, verdict)
	r.update(func(res *result) { res.rules = append(res.rules, broken) })
}

// abort records a fatal finding, and ends the run.
func (r *run) abort(subject string, verdict i18n.Text) {
	r.find(subject, fatal, verdict)
	r.stop()
}

func (r *run) find(subject string, broken rule, verdict i18n.Text) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.broken = shorter(r.broken, &finding{r.seed, verdict, slices.Clone(r.stories[subject]), broken})
}

// explain keeps the story of a subject as the reason for the score.
func (r *run) explain(subject string, verdict i18n.Text) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.costly = &finding{r.seed, verdict, slices.Clone(r.stories[subject]), 0}
}

// update changes the result.
func (r *run) update(f func(*result)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.result)
}

// sleep reports whether the run continues.
func (r *run) sleep(d time.Duration) bool {
	return r.clock.Sleep(r.ctx, d) == nil && r.ctx.Err() == nil
}

// between returns a random duration in whole milliseconds.
func (r *run) between(least, most time.Duration) time.Duration {
	return (least + time.Duration(r.rand.Int64N(int64(most-least)))).Round(time.Millisecond)
}

// checkQueue reports whether a solution has returned one of the queues that it was given.
func (r *run) checkQueue(subject, name string, q pocketmq.MessageQueue, given []pocketmq.MessageQueue) bool {
	ok := slices.Contains(given, q)
	if !ok {
		r.abort(subject, i18n.T("Your %s returned {Topic: %q, BrokerName: %q, QueueID: %d}, which is not one of the queues that it was given.",
			name, q.Topic, q.BrokerName, q.QueueID))
	}
	return ok
}

func queueName(q pocketmq.MessageQueue) string { return fmt.Sprintf("%s:%d", q.BrokerName, q.QueueID) }

// names returns people's names in a random order.
func (r *run) names() []string {
	names := []string{"anna", "bert", "carla", "dora", "emil", "fay", "gus", "hana", "ivan", "jo", "kim", "lena", "max", "nora", "otto", "pia", "quinn", "rosa"}
	r.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}
