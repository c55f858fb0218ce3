package pocketmq_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

const (
	restartName      = "restarted" // of the topic and the groups
	restartRuns      = 5
	restartQueues    = 2
	restartInvisible = time.Minute // also the default TransactionImmunity; any other outlasts a run
)

// restartPhase continues a history with short runs of the whole cluster, which are killed, closed or shut
// down while handlers run and transactions are open. Some runs have a service, or restart only their master.
// Each run resends the dead jobs. Each job must come when it is due, never before, with its priority and with
// the right count of attempts.
type restartPhase struct {
	t    *testing.T
	rec  *testenv.Run
	kind pocketmq.MessageType // of the topic; with lite topics, each job has its own

	mu        sync.Mutex // guards the rest
	rng       *rand.Rand // of the handlers
	jobs      map[string]*restartJob
	finishing bool // handlers succeed
	ending    bool // the run stops, so an outcome may not be stored
}

type restartJobState int

const (
	restartWaiting restartJobState = iota
	restartRunning
	restartDead
	restartDone
)

type restartJob struct {
	state            restartJobState
	earliest, latest time.Time // of the next delivery, if a consumer runs
	failures         int
	priority         int
	resends          int  // 1 after a resend, which counts as a failure until the job is dead again
	uncertain        bool // it fell due during a fault, which may have lost a pop or an outcome
	open             bool // its transaction was left undecided in this run
}

func runRestartPhase(t *testing.T, rec *testenv.Run, c *pocketmq.Cluster, cfg pocketmq.ClusterConfig) {
	rng := rand.New(rand.NewPCG(rec.Seed, 40))
	kinds := []pocketmq.MessageType{"", pocketmq.MessageTypeLite, pocketmq.MessageTypePriority}
	h := &restartPhase{t: t, rec: rec, kind: rig.Pick(rng, kinds), rng: rand.New(rand.NewPCG(rec.Seed, 41)), jobs: map[string]*restartJob{}}
	topic := pocketmq.TopicConfig{Name: restartName, ReadQueues: restartQueues, MessageType: h.kind}
	require.NoError(t, c.Admin().CreateTopic(t.Context(), topic))
	rig.Stop(t, c)
	cfg.Groups = slices.Clone(cfg.Groups)
	cfg.Groups[0].Config.Retention = time.Hour
	cfg.Timings.TransactionScan, cfg.Timings.TransactionImmunity = 10*time.Second, restartInvisible
	for i := range restartRuns {
		h.runOnce(rig.Run(t, cfg), rng, i)
		time.Sleep(time.Duration(1+rng.IntN(3000)) * time.Millisecond)
	}
	h.finishing = true
	c = rig.Run(t, cfg)
	h.resend(c)
	h.startClients(c)
	time.Sleep(restartInvisible + 15*time.Second)
	h.each(func(id string, j *restartJob) { assert.Equal(t, restartDone, j.state, "job %s", id) })
	assert.Empty(t, mqtest.DeadLetters(t, c, restartName))
	requireLagViewsAgree(t, c, restartName)
}

func (h *restartPhase) runOnce(c *pocketmq.Cluster, rng *rand.Rand, number int) {
	t := h.t
	if rng.IntN(6) == 0 && *rig.TransportFlag == "memory" {
		h.rec.Op("kill run %d at its start", number)
		killCluster(t, c)
		return
	}
	exposed := rng.IntN(4) == 0 || *rig.TransportFlag != "memory"
	if exposed && *rig.TransportFlag == "memory" {
		startIdleService(t, c)
	}
	h.rec.Op("run %d, with clients in other processes: %t", number, exposed)
	h.resend(c)
	p := h.startClients(c)
	for i := range 4 {
		j := &restartJob{open: h.kind == "" && rng.IntN(4) == 0}
		if h.kind == pocketmq.MessageTypePriority {
			j.priority = rng.IntN(restartQueues)
		}
		h.send(p, fmt.Sprint(number, "-", i), j)
	}
	due := time.Now()
	time.Sleep(resumeTime)
	h.each(func(id string, j *restartJob) {
		late := j.state == restartWaiting && !j.uncertain && !j.latest.After(due)
		assert.False(t, late, "job %s has not resumed in run %d", id, number)
	})
	h.mu.Lock()
	h.ending = true
	h.mu.Unlock()
	time.Sleep(100 * time.Millisecond) // the outcomes so far are stored
	h.end(c, rng, exposed)
}

// end stops a run, and notes when the interrupted work is due.
func (h *restartPhase) end(c *pocketmq.Cluster, rng *rand.Rand, exposed bool) {
	t, how := h.t, []string{"close", "shutdown", "kill", "kill", "restart the master and kill"}[rng.IntN(5)]
	h.rec.Op("%s", how)
	killed, ended := false, time.Now()
	switch how {
	case "close":
		rig.Stop(t, c)
	case "shutdown":
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		h.rec.Op("shut down: %v", c.Shutdown(ctx))
	case "restart the master and kill":
		id := c.Master("broker-a").ID()
		require.NoError(t, c.Kill("broker-a", id))
		require.NoError(t, c.Restart(t.Context(), "broker-a", id))
		rig.AwaitGroup(t, c)
		time.Sleep(5 * time.Second)
		fallthrough
	default:
		killed, ended = true, time.Now()
		killCluster(t, c)
	}
	h.each(func(_ string, j *restartJob) {
		interrupted := j.state == restartRunning
		switch {
		case interrupted && killed && exposed:
			j.latest = ended.Add(restartInvisible + time.Millisecond)
		case interrupted, j.open && !exposed:
			j.earliest, j.latest = time.Time{}, time.Time{}
		case j.state == restartWaiting && !j.earliest.After(ended):
			j.uncertain = true
		}
		if interrupted && killed {
			j.failures++
		}
		if interrupted {
			j.state = restartWaiting
		}
		j.open = false
	})
}

func (h *restartPhase) startClients(c *pocketmq.Cluster) *pocketmq.Producer {
	h.ending = false
	rig.Consumer(h.t, c, pocketmq.ConsumerConfig{
		Group: restartName, Subscriptions: rig.All(restartName), From: pocketmq.FromFirstOffset, Pop: true, Handler: h.handle,
		LiteTopics: h.isLite(), Concurrency: 32, MaxReconsume: 100, InvisibleDuration: restartInvisible, ConsumeTimeout: -1,
		PullBatchSize: 1, // a prefetched delivery would not count
	})
	commit := func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return pocketmq.TransactionCommit, nil
	}
	return rig.Producer(h.t, c, pocketmq.ProducerConfig{Group: restartName, CheckTransaction: commit})
}

func (h *restartPhase) isLite() bool { return h.kind == pocketmq.MessageTypeLite }

// resend gives the dead jobs another attempt.
func (h *restartPhase) resend(c *pocketmq.Cluster) {
	dead := 0
	h.each(func(_ string, j *restartJob) {
		if j.state == restartDead {
			*j = restartJob{state: restartWaiting, failures: j.failures + 1, priority: j.priority, resends: 1}
			dead++
		}
	})
	if dead == 0 {
		return
	}
	resent, err := c.Admin().ResendAndDeleteDeadLetters(h.t.Context(), restartName, nil)
	h.rec.Op("resend %d dead jobs: %v", len(resent), err)
	require.NoError(h.t, err)
	require.Len(h.t, resent, dead)
}

func (h *restartPhase) send(p *pocketmq.Producer, id string, j *restartJob) {
	m, undecided := rig.Text(restartName, "%s", id), j.open
	m.Priority = j.priority
	if h.isLite() {
		m.LiteTopic = id
	}
	if undecided {
		j.earliest = time.Now().Add(restartInvisible - time.Millisecond)
		j.latest = j.earliest.Add(time.Hour) // short runs may end before their first scan
	}
	h.mu.Lock()
	h.jobs[id] = j
	h.mu.Unlock()
	h.rec.Op("send job %s, in an open transaction: %t", id, undecided)
	if !undecided {
		require.NoError(h.t, rig.ErrorOf(p.Send(h.t.Context(), m)))
		return
	}
	unknown := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	require.NoError(h.t, rig.ErrorOf(p.SendInTransaction(h.t.Context(), m, unknown)))
}

func (h *restartPhase) handle(ctx context.Context, msgs []*pocketmq.MessageExt) error {
	state, wait := h.deliver(msgs[0])
	switch state {
	case restartRunning:
		<-ctx.Done()
		return ctx.Err()
	case restartWaiting:
		return pocketmq.RetryIn(rig.ErrTrial, wait)
	case restartDead:
		return pocketmq.DeadLetter(rig.ErrTrial)
	}
	return nil
}

// deliver checks a delivery, and chooses its outcome.
func (h *restartPhase) deliver(m *pocketmq.MessageExt) (_ restartJobState, wait time.Duration) {
	id, failures := string(m.Body), m.ReconsumeTimes
	h.mu.Lock()
	defer h.mu.Unlock()
	j, now := h.jobs[id], time.Now()
	assert.Equal(h.t, restartWaiting, j.state, "job %s", id)
	assert.False(h.t, now.Before(j.earliest), "job %s came %v early", id, j.earliest.Sub(now))
	mayHaveLostAPop := j.uncertain || h.ending
	assert.True(h.t, failures == j.failures || mayHaveLostAPop && failures > j.failures, "job %s has the count %d after %d attempts", id, failures, j.failures)
	if h.kind == pocketmq.MessageTypePriority && j.resends == 0 {
		assert.Equal(h.t, j.priority, m.Queue.QueueID, "priority of job %s", id)
	}
	*j = restartJob{state: restartDone, failures: failures, priority: j.priority, resends: j.resends}
	outcome := h.rng.IntN(5)
	switch {
	case h.finishing:
	case h.ending || outcome < 2:
		j.state, j.earliest = restartRunning, now.Add(restartInvisible-time.Second)
	case outcome == 2:
		wait = time.Duration(1+h.rng.IntN(30)) * time.Second
		j.state, j.earliest, j.latest = restartWaiting, now.Add(wait), now.Add(wait)
		j.failures++
	case outcome == 3:
		j.state = restartDead
		j.failures += 1 - j.resends
	}
	h.rec.Op("job %s with count %d enters state %d, wait %v", id, failures, j.state, wait)
	return j.state, wait
}

func (h *restartPhase) each(f func(id string, j *restartJob)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, j := range h.jobs {
		f(id, j)
	}
}
