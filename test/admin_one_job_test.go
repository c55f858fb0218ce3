package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
)

// jobPool is group g on topic T. A job's body is its key, and says what its handler does.
type jobPool struct {
	t     *testing.T
	c     *pocketmq.Cluster
	admin *pocketmq.Admin
	p     *pocketmq.Producer
	cfg   pocketmq.ConsumerConfig

	mu   sync.Mutex // guards runs
	runs []string
}

func newJobPool(t *testing.T, cluster pocketmq.ClusterConfig, cfg pocketmq.ConsumerConfig) *jobPool {
	r := &jobPool{t: t, c: run(t, cluster), cfg: cfg}
	var err error
	r.admin, err = pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: r.c.NameServerAddrs(), Transport: cluster.Transport, Namespace: cfg.Namespace})
	require.NoError(t, err)
	require.NoError(t, r.admin.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, r.admin.Close()) })
	require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
	r.p = producer(t, r.c, pocketmq.ProducerConfig{Namespace: cfg.Namespace})
	r.cfg.Group, r.cfg.Subscriptions, r.cfg.Handler = "g", all("T"), r.handle
	return r
}

func (r *jobPool) handle(ctx context.Context, ms []*pocketmq.MessageExt) error {
	key := ms[0].Keys[0]
	r.mu.Lock()
	r.runs = append(r.runs, key)
	r.mu.Unlock()
	switch kind, _, _ := strings.Cut(key, "-"); kind {
	case "fail":
		return pocketmq.RetryIn(errors.New("busy"), time.Hour)
	case "level":
		if r.cfg.LiteTopics { // an ordered retry ignores levels
			return pocketmq.RetryIn(errors.New("busy"), time.Hour)
		}
		return pocketmq.RetryAfter(errors.New("busy"), 17) // one hour
	case "die":
		return pocketmq.DeadLetter(errors.New("invalid"))
	case "hang":
		<-ctx.Done()
	}
	return ctx.Err()
}

func (r *jobPool) start() *pocketmq.Consumer { return consumer(r.t, r.c, r.cfg) }

// send sends one message for each key. With LiteTopics they go to the lite topic name.
func (r *jobPool) send(name string, change func(*pocketmq.Message), keys ...string) (last *pocketmq.SendResult) {
	r.t.Helper()
	for _, key := range keys {
		m := &pocketmq.Message{Topic: "T", Body: []byte(key), Keys: []string{key}}
		if r.cfg.LiteTopics {
			m.LiteTopic = name
		}
		if change != nil {
			change(m)
		}
		var err error
		last, err = r.p.Send(r.t.Context(), m)
		require.NoError(r.t, err)
	}
	return last
}

func inFiveHours(m *pocketmq.Message) { m.Delay = 5 * time.Hour }
func inLastLevel(m *pocketmq.Message) { m.DelayLevel = 18 }

// ran returns the jobs that have run since the last call, after a second.
func (r *jobPool) ran() []string {
	time.Sleep(time.Second)
	r.mu.Lock()
	defer r.mu.Unlock()
	runs := r.runs
	r.runs = nil
	return runs
}

func (r *jobPool) job(key string) pocketmq.Job {
	r.t.Helper()
	jobs, err := r.admin.FindJobs(r.t.Context(), "g", key)
	require.NoError(r.t, err)
	require.Len(r.t, jobs, 1, key)
	return jobs[0]
}

// states describes the jobs of some keys.
func (r *jobPool) states(keys ...string) (lines []string) {
	r.t.Helper()
	for _, key := range keys {
		jobs, err := r.admin.FindJobs(r.t.Context(), "g", key)
		require.NoError(r.t, err)
		for _, j := range jobs {
			line := fmt.Sprintf("%s %s", j.State, j.Keys[0])
			if !j.Due.IsZero() {
				line += fmt.Sprintf(" in %.0fh", time.Until(j.Due).Hours())
			}
			if j.LastError() != "" {
				line += fmt.Sprintf(" after %d: %s", j.ReconsumeTimes, j.LastError())
			}
			lines = append(lines, line)
		}
	}
	return lines
}

// cancel and runNow repeat their calls, as after a lost response.
func (r *jobPool) cancel(keys ...string) { r.t.Helper(); r.twice(r.admin.CancelJob, keys) }
func (r *jobPool) runNow(keys ...string) { r.t.Helper(); r.twice(r.admin.RunJobNow, keys) }

func (r *jobPool) twice(change func(context.Context, string, pocketmq.Job) error, keys []string) {
	r.t.Helper()
	for _, key := range keys {
		job := r.job(key)
		require.NoError(r.t, change(r.t.Context(), "g", job), key)
		time.Sleep(100 * time.Millisecond)
		require.NoError(r.t, change(r.t.Context(), "g", job), key)
	}
}

func eachKindOfPool(t *testing.T, test func(*testing.T, pocketmq.Transport, pocketmq.ConsumerConfig)) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "pop": {Pop: true}, "lite": {LiteTopics: true},
		"pulls in a namespace": {Namespace: "ns"}, "lite in a namespace": {LiteTopics: true, Namespace: "ns"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubbles(t, func(t *testing.T, over pocketmq.Transport) { test(t, over, cfg) })
		})
	}
}

func TestOneJobIsFoundByItsKeyInEveryState(t *testing.T) {
	eachKindOfPool(t, func(t *testing.T, over pocketmq.Transport, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir()}, cfg)
		co := r.start()
		for _, key := range []string{"fail", "level", "succeed", "die", "hang"} {
			r.send(key, nil, key)
			time.Sleep(10 * time.Second)
		}
		timer := r.send("x", inFiveHours, "timer")
		r.send("x", inLastLevel, "delayed")
		keys := []string{"hang", "new", "succeed", "unknown", "fail", "level", "timer", timer.MsgID, "delayed", "die"}
		rest := []string{
			"retrying fail in 1h after 1: busy", "retrying level in 1h after 1: busy",
			"scheduled timer in 5h", "scheduled timer in 5h", "scheduled delayed in 2h", "dead die after 1: invalid",
		}
		assert.Equal(t, append([]string{"running hang"}, rest...), r.states(keys...))

		require.NoError(t, co.Close())
		require.NoError(t, r.c.Broker("broker-a", 0).Close())
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		r.send("x", nil, "new")
		assert.Equal(t, append([]string{"waiting hang", "waiting new"}, rest...), r.states(keys...))
		_, err := r.admin.DeleteDeadLetters(t.Context(), "g", nil)
		require.NoError(t, err)
		assert.Empty(t, r.states("die"))
	})
}

func TestOneJobRunsNow(t *testing.T) {
	eachKindOfPool(t, func(t *testing.T, over pocketmq.Transport, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, pocketmq.ClusterConfig{Transport: over}, cfg)
		r.start()
		for _, key := range []string{"fail-1", "fail-2", "level-1", "level-2", "level-3"} {
			r.send(key, nil, key)
		}
		r.send("x", inFiveHours, "timer-1", "timer-2")
		r.send("x", inLastLevel, "delayed-1", "delayed-2", "delayed-3")
		time.Sleep(30 * time.Second) // a member finds its retry topic
		require.Len(t, r.ran(), 5)
		r.runNow("fail-2", "level-2", "timer-2", "delayed-2")
		assert.Equal(t, []string{"fail-2", "level-2", "timer-2", "delayed-2"}, r.ran())
		time.Sleep(5 * time.Second) // pulls commit
		assert.Equal(t, []string{
			"retrying fail-1 in 1h after 1: busy", "retrying fail-2 in 1h after 2: busy",
			"retrying level-1 in 1h after 1: busy", "retrying level-2 in 1h after 2: busy", "retrying level-3 in 1h after 1: busy",
			"scheduled timer-1 in 5h", "scheduled delayed-1 in 2h", "scheduled delayed-3 in 2h",
		}, r.states("fail-1", "fail-2", "level-1", "level-2", "level-3", "timer-1", "timer-2", "delayed-1", "delayed-2", "delayed-3"))
	})
}

func TestOneJobThatIsGivenUpStaysSoAfterAFault(t *testing.T) {
	faults := map[string]func(*pocketmq.Cluster, string, int64) error{"kill": (*pocketmq.Cluster).Kill, "power": (*pocketmq.Cluster).PowerOff}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			eachKindOfPool(t, func(t *testing.T, over pocketmq.Transport, cfg pocketmq.ConsumerConfig) {
				r := newJobPool(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir(), Durable: true}, cfg)
				r.start()
				r.giveUpEveryKind(func() {
					require.NoError(t, fault(r.c, "broker-a", 0))
					require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
				})
			})
		})
	}
}

// giveUpEveryKind cancels jobs between others, causes a fault, and checks that only the others run.
func (r *jobPool) giveUpEveryKind(fault func()) {
	for _, key := range []string{"fail-1", "fail-2", "level-1", "level-2", "level-3"} {
		r.send(key, nil, key)
	}
	r.send("x", inFiveHours, "timer-1", "timer-2")
	r.send("x", inLastLevel, "delayed-1", "delayed-2", "delayed-3")
	require.Len(r.t, r.ran(), 5)
	gone := []string{"fail-2", "level-2", "timer-2", "delayed-2"}
	r.cancel(gone...)
	fault()
	assert.Empty(r.t, r.states(gone...))
	time.Sleep(time.Minute)
	mqtest.FastForward(r.t, r.c, 6*time.Hour)
	runs := r.ran()
	slices.Sort(runs)
	assert.Equal(r.t, []string{"delayed-1", "delayed-3", "fail-1", "level-1", "level-3", "timer-1"}, slices.Compact(runs))
}

func TestOneJobThatIsGivenUpUnblocksItsQueue(t *testing.T) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{"lite": {LiteTopics: true}, "ordered pop": {Pop: true, Orderly: true}} {
		for _, together := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " in one pop ", together), func(t *testing.T) {
				inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
					r := newJobPool(t, pocketmq.ClusterConfig{Transport: over, Durable: true, Dir: t.TempDir()}, cfg)
					require.NoError(t, r.start().Close())
					r.send("ann", nil, "fail")
					if !together {
						r.start()
						time.Sleep(time.Second)
					}
					r.send("ann", nil, "a", "b", "c")
					if together {
						r.start()
					}
					require.Equal(t, []string{"fail"}, r.ran())
					r.cancel("b")
					r.runNow("c", "fail")
					assert.Equal(t, []string{"fail"}, r.ran())
					assert.Equal(t, []string{"retrying fail in 1h after 2: busy", "waiting a", "waiting c"}, r.states("fail", "a", "b", "c"))
					r.cancel("fail")
					assert.Equal(t, []string{"a", "c"}, r.ran())
					counts, err := r.admin.JobCounts(t.Context(), "g")
					require.NoError(t, err)
					assert.Zero(t, counts)
				})
			})
		}
	}
}
