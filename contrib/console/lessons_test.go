package console_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/console/internal/lesson"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
)

type lessonRun struct {
	ID      string
	Changed bool
	Lesson  struct{ About string }
	lesson.Progress
	Steps []lessonStep `json:"steps"`
}

type lessonStep struct {
	Title, Watch, State, Result string
	Figures                     []int
}

// learner uses the console of a demo in virtual time.
type learner struct {
	api
	demo *console.Demo
}

func withLearner(t *testing.T, test func(learner)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, err := console.StartDemo(t.Context(), console.DemoConfig{})
		require.NoError(t, err)
		defer func() { assert.NoError(t, d.Close()) }()
		d.Silence()
		test(learner{demo: d, api: api{T: t}}.with(console.Config{AllowChanges: true}))
	})
}

// with returns a learner at another console of the same demo.
func (l learner) with(cfg console.Config) learner {
	cfg.Demo = l.demo
	h, err := console.New(l.demo.Cluster(), cfg)
	require.NoError(l, err)
	return learner{api{l.T, h}, l.demo}
}

// run returns the running lesson, or nil.
func (l learner) run() *lessonRun {
	var list struct{ Run *lessonRun }
	require.NoError(l, json.Unmarshal(l.do("GET", "/api/lessons", "").Body.Bytes(), &list))
	return list.Run
}

func (l learner) start(name string) (runID string) {
	return l.post("lessons/"+name+"/start", "").ID
}

// take runs a step to its end.
func (l learner) take(runID string, number int) lessonStep {
	l.post(fmt.Sprint("lesson-runs/", runID, "/steps/", number), "")
	for {
		time.Sleep(time.Second)
		if s := l.run().Steps[number-1]; s.State != "running" {
			l.Logf("%s: %s %v", s.Title, s.Result, s.Figures)
			return s
		}
	}
}

// finish runs a lesson, and returns its steps and final counts.
func (l learner) finish(name string) ([]lessonStep, lesson.Counts) {
	id := l.start(name)
	for i := range l.run().Steps {
		time.Sleep(testenv.Size(0, 45*time.Second)) // the learner reads
		s := l.take(id, i+1)
		require.Equal(l, "done", s.State, s.Result)
	}
	run := l.run()
	c := run.Counts
	assert.Zero(l, c.Waiting)
	assert.GreaterOrEqual(l, c.Delivered, c.Sent-c.Lost)
	assert.LessOrEqual(l, c.Delivered, c.Sent-c.Lost+c.Failed)
	assert.False(l, run.Changed)
	time.Sleep(5 * time.Second)
	assert.Equal(l, c, l.run().Counts, "the counts are final")
	return run.Steps, c
}

// mainEvents returns the events that the running lesson shows, one per line and the oldest first.
func (l learner) mainEvents() string {
	var list struct{ Events []struct{ Text string } }
	require.NoError(l, json.Unmarshal(l.do("GET", "/lessons/"+l.run().ID+"/api/events?view=main", "").Body.Bytes(), &list))
	var lines []string
	for _, e := range list.Events {
		lines = append(lines, e.Text)
	}
	return strings.Join(lines, "\n")
}

func TestLessonStrategiesMoveDifferentNumbersOfQueues(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("strategies")
		got, duplicated := make(map[string][]int), 0
		for _, s := range steps {
			got[s.Title], duplicated = s.Figures[:3], duplicated+s.Figures[3]
		}
		assert.Equal(l, counts.Duplicated, duplicated, "the steps account for every duplicate")
		assert.Equal(l, []int{6, 6, 4}, got["AVG"])
		assert.Equal(l, []int{9, 9, 4}, got["AVG_BY_CIRCLE"])
		assert.Equal(l, []int{3, 3, 6}, got["MACHINE_ROOM_NEARBY"])
		assert.Equal(l, []int{0, 0, 3}, got["CONFIG"])
		assert.Less(l, got["STICKY"][0]+got["STICKY"][1], 12)
		assert.Greater(l, got["CONSISTENT_HASH"][2], 4, "uneven")
		assert.Contains(l, steps[2].Result, "consumers that stayed: 0.")
		assert.Contains(l, steps[5].Result, "3 queues with no owner")
		require.Len(l, steps, 7)
		for i, name := range []string{"Averagely", "AveragelyByCircle", "ConsistentHash", "Sticky", "MachineRoomNearby", "ByConfig"} {
			assert.Regexp(l, `rebalance\.`+name+`\b`, steps[i].Watch)
		}

		events := l.mainEvents()
		assert.NotRegexp(l, `moved from .*(bert|carla|dora) left`, events, "only a restart stops them")
		rounds := strings.Split(events, "has restarted with another strategy")
		require.Len(l, rounds, 6)
		assert.Contains(l, rounds[4], "moved from")
		assert.NotContains(l, rounds[5], "moved from", "from CONFIG on")
		assert.Zero(l, counts.Lost+counts.Failed)
	})
}

func TestLessonOwnersHasDuplicatesOnlyWhileQueuesHaveTwoOwners(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("owners")
		require.Len(l, steps, 3)
		for i, want := range []struct{ two, none, duplicated, within int }{{0, 0, 0, 0}, {3, 2, 40, 8}, {0, 0, 0, 0}} {
			figures := steps[i].Figures
			assert.Equal(l, []int{want.two, want.none}, figures[:2], steps[i].Title)
			assert.InDelta(l, 160, figures[2], 1, "the messages of 4 s: %s", steps[i].Title)
			assert.InDelta(l, want.duplicated, figures[3], float64(want.within), steps[i].Title)
		}
		assert.Regexp(l, `3 queues have two owners: carla and dora\. Both handled order \d+ from broker-b:[345]\..* 2 queues with no owner`, steps[1].Result)
		assert.Regexp(l, `Every queue had one owner.* had no duplicate`, steps[2].Result)
		assert.Contains(l, steps[2].Result, fmt.Sprintf("caused %d duplicates in all", counts.Duplicated))

		_, events, _ := strings.Cut(l.mainEvents(), "carla's requests for the member list now fail")
		assert.NotContains(l, events, "moved from")
		twoOwners, oneOwner, _ := strings.Cut(events, "carla gets the member list again")
		assert.Regexp(l, `dora .* took queues broker-b:3, broker-b:4 and broker-b:5`, twoOwners)
		assert.Regexp(l, `bert .* released queues broker-b:0 and broker-b:1`, twoOwners)
		assert.NotRegexp(l, `carla .* released queue`, twoOwners)
		assert.Regexp(l, `carla .* took queues broker-b:0 and broker-b:1`, oneOwner)
		assert.Regexp(l, `carla .* released queues broker-b:3, broker-b:4 and broker-b:5`, oneOwner)
		assert.Zero(l, counts.Lost+counts.Failed)
	})
}

func TestLessonHangHoldsQueuesOnlyWithPulls(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("hang")
		pull, pop := steps[0].Figures, steps[2].Figures
		assert.InDelta(l, pull[0]/2, pull[2], 3, "half is held up")
		assert.Contains(l, steps[0].Result, "owns 2 queues")
		assert.Greater(l, pop[0], 100)
		assert.LessOrEqual(l, pop[2], 2)
		assert.Contains(l, steps[2].Result, "owns no queue")
		assert.NotContains(l, steps[3].Result, "no duplicate")
		assert.Zero(l, counts.Lost+counts.Failed)
	})
}

func TestLessonSlowBrokersAreAvoidedUpToTheLimit(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("slow")
		wanted := []struct {
			title, avoided    string
			slow, top, within float64
		}{
			{"1 slow, no tolerance", "no broker.", 25, 25, 8},
			{"1 slow, V5", "broker-a.", 6, 32, 3},
			{"1 slow, Breaker", "broker-a.", 0, 33, 2},
			{"2 slow, no tolerance", "no broker.", 50, 25, 8},
			{"2 slow, V5", "broker-a and broker-b.", 12, 44, 6},
			// The two slow brokers take turns in an order that depends on the scheduler, and get from a third to half of the sends.
			{"2 slow, Breaker", "broker-a and broker-b in turns, 1 at a time", 42, 30, 11},
			{"0 slow, recovery", "no broker.", 0, 25, 8},
		}
		require.Len(l, steps, len(wanted))
		for i, want := range wanted {
			assert.Equal(l, want.title, steps[i].Title)
			assert.InDelta(l, want.slow, steps[i].Figures[0], want.within, "slow sends: %s", want.title)
			assert.InDelta(l, want.top, steps[i].Figures[2], want.within, "top share: %s", want.title)
			assert.Contains(l, steps[i].Result, "avoided "+want.avoided)
		}
		v5, breaker := steps[4].Figures, steps[5].Figures
		assert.Less(l, v5[0], breaker[0], "slow sends, as the conclusion says")
		assert.Less(l, breaker[2], v5[2], "top share, as the conclusion says")
		events := l.do("GET", "/lessons/"+l.run().ID+"/api/events", "").Body.String()
		assert.Equal(l, 5, strings.Count(events, "clears its fault table"), "the recovery waits for the avoidances to run out")
		assert.Zero(l, counts.Lost+counts.Failed)
	})
}

func TestLessonNameServersFailAndABrokerExpires(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("nameservers")
		assert.Regexp(l, `^With 1 name server .* no failure\. .* succeeded`, steps[0].Result)
		assert.Regexp(l, `^With no name server .* no failure\. .* failed`, steps[1].Result)
		assert.Contains(l, steps[2].Result, "succeeded")
		assert.Regexp(l, `expired after [5-7](\.\d)? s.* broker-a got 100%`, steps[3].Result)
		assert.Positive(l, steps[3].Figures[1], "slow sends")
		assert.Regexp(l, `got [45]\d%`, steps[4].Result)
		assert.Equal(l, []int{0, 1}, []int{counts.Lost, counts.Failed})
	})
}

func TestLessonFailoverLosesMessagesOnlyWithAsynchronousReplication(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("failover")
		require.Len(l, steps, 7)
		refused := regexp.MustCompile(`refused to elect (\S+), .* lacked [1-9]\d+ records`).FindStringSubmatch(steps[4].Result)
		require.NotNil(l, refused, steps[4].Result)
		assert.Regexp(l, `won, because `+refused[1]+` was not in the in-sync set.* 0 never reached`, steps[5].Result)
		assert.Regexp(l, `won with the longest log: [1-9]\d+ records more than`, steps[6].Result)
		duplicated := 0
		for _, s := range steps {
			duplicated += s.Figures[1]
		}
		assert.Equal(l, counts.Duplicated, duplicated, "the steps account for every duplicate")
		lost := steps[6].Figures[0]
		for _, s := range steps[:4] {
			assert.Regexp(l, `won with the (lowest ID|longest log)`, s.Result)
			lost += s.Figures[0]
			if strings.HasSuffix(s.Title, "asynchronous") {
				assert.Positive(l, s.Figures[0], s.Title)
			} else {
				assert.Zero(l, s.Figures[0], s.Title)
				assert.Positive(l, s.Figures[2], "slow sends: %s", s.Title)
			}
		}
		assert.Equal(l, lost, counts.Lost)
		surplus := 0
		for _, s := range steps {
			stored := 0
			if m := regexp.MustCompile(`stored (\d+) of the failed sends anyway`).FindStringSubmatch(s.Result); m != nil {
				stored, _ = strconv.Atoi(m[1]) // it has only digits
			}
			assert.LessOrEqual(l, stored, s.Figures[3], "of the step's failed sends: %s", s.Title)
			surplus += stored
		}
		assert.Regexp(l, `stored [1-9]\d* of the failed sends .* would cause duplicates`, steps[4].Result)
		assert.Equal(l, counts.Delivered+counts.Lost-counts.Sent, surplus, "the steps report each one once")
		checkTermsAreDefinedAtTheirFirstUse(l, steps)
		assert.NotContains(l, l.mainEvents(), "left the group")
	})
}

func checkTermsAreDefinedAtTheirFirstUse(l learner, steps []lessonStep) {
	texts := []string{l.run().Lesson.About}
	for _, s := range steps {
		texts = append(texts, s.Watch, s.Result)
	}
	for term, step := range map[string]int{"lease": 1, "controller": 1, "epoch": 3, "in-sync set": 5} {
		first := slices.IndexFunc(texts, func(text string) bool { return strings.Contains(text, term) })
		require.Equal(l, 2*step-1, first, "the first text with %q", term)
		assert.Contains(l, texts[first], term+": ", "its definition")
	}
}

func TestLessonDuplicatesAreChargedUnlessABusinessKeyIsUsed(t *testing.T) {
	withLearner(t, func(l learner) {
		steps, counts := l.finish("duplicates")
		for i, charges := range []int{108, 108, 100} {
			assert.Equal(l, []int{100, 108, charges}, steps[i].Figures, steps[i].Title)
		}
		assert.Equal(l, lesson.Counts{Sent: 300, Delivered: 300, Duplicated: 24}, counts)
	})
}

func TestLessonStepsRunOnceAndInOrder(t *testing.T) {
	withLearner(t, func(l learner) {
		l.call(404, "POST", "lessons/other/start", "")
		id := l.start("hang")
		steps := "lesson-runs/" + id + "/steps/"
		l.call(409, "POST", steps+"2", "")
		for _, bad := range []string{"0", "5", "x"} {
			l.call(404, "POST", steps+bad, "")
		}
		l.post(steps+"1", "")
		l.call(409, "POST", steps+"2", "")
		first := l.take(id, 1)
		assert.Equal(l, first, l.take(id, 1))
		assert.Equal(l, "ready", l.run().Steps[1].State)

		again := l.start("hang") // while a handler hangs
		assert.Contains(l, l.call(404, "POST", steps+"2", "").Error, "has ended")
		assert.Equal(l, 404, l.do("GET", "/lessons/"+id+"/api/overview", "").Code)
		assert.Equal(l, "../../#lessons", l.do("GET", "/lessons/"+id+"/", "").Header().Get("Location"))
		l.post("lesson-runs/"+again+"/steps/1", "")
		l.post("lesson-runs/"+again+"/stop", "")
		assert.Nil(l, l.run())

		l.post("lesson-runs/"+l.start("failover")+"/steps/1", "")
		time.Sleep(time.Second)
		require.NoError(l, l.demo.Close()) // in the middle of a step
		l.call(503, "POST", "lessons/hang/start", "")
	})
}

func TestLessonReportsAStepThatTheLearnerHasMadeImpossible(t *testing.T) {
	withLearner(t, func(l learner) {
		id := l.start("hang")
		assert.Equal(l, 200, l.do("POST", "/lessons/"+id+"/api/brokers/broker-a/0/kill", "").Code)
		assert.NotNil(l, l.demo.Cluster().Master("broker-a"), "the demo's own cluster is unaffected")
		time.Sleep(time.Second)
		s := l.take(id, 1)
		assert.Equal(l, []string{"failed", "gave up waiting until bert gets a message"}, []string{s.State, s.Result})
		run := l.run()
		assert.True(l, run.Changed)
		assert.Positive(l, run.Counts.Failed)
		assert.Zero(l, run.Counts.Lost)
	})
}

func TestLessonEndsWhenIdle(t *testing.T) {
	if !testenv.Long() {
		t.Skip("takes half an hour of traffic: set POCKETMQ_LONG")
	}
	withLearner(t, func(l learner) {
		id := l.start("hang")
		time.Sleep(lesson.IdleLimit - time.Second)
		require.NotNil(l, l.run())
		time.Sleep(2 * time.Second)
		assert.Nil(l, l.run())
		assert.Contains(l, l.call(404, "POST", "lesson-runs/"+id+"/steps/1", "").Error, "no step for 30 minutes")
	})
}

func TestLessonClusterHasTheAccessRulesOfItsConsole(t *testing.T) {
	withLearner(t, func(l learner) {
		id := l.start("hang")
		inner := "/lessons/" + id + "/api/"
		header := func(name, value string) func(*http.Request) {
			return func(r *http.Request) { r.Header.Set(name, value) }
		}
		guarded, readOnly := l.with(console.Config{AllowChanges: true, Token: "secret"}), l.with(console.Config{})
		for _, path := range []string{inner + "overview", inner + "lessons", "/api/lessons"} {
			assert.Equal(l, 200, readOnly.do("GET", path, "").Code, path)
			assert.Equal(l, 401, guarded.do("GET", path, "").Code, path)
			assert.Equal(l, 200, guarded.do("GET", path, "", header("Authorization", "Bearer secret")).Code, path)
			assert.Equal(l, 403, l.do("GET", path, "", func(r *http.Request) { r.Host = "other.example" }).Code, path)
		}
		for _, path := range []string{inner + "brokers/broker-a/0/kill", inner + "lessons/slow/start", "/api/lessons/slow/start", "/api/lesson-runs/" + id + "/steps/1", "/api/lesson-runs/" + id + "/stop"} {
			assert.Equal(l, 403, readOnly.do("POST", path, "").Code, path)
			assert.Equal(l, 401, guarded.do("POST", path, "").Code, path)
			assert.Equal(l, 403, l.do("POST", path, "", header("Sec-Fetch-Site", "cross-site")).Code, path)
		}
		assert.Equal(l, []any{id, false}, []any{l.run().ID, l.run().Changed})
	})
}
