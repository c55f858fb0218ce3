package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// managedJobs is a workload of the histories: a pool whose jobs are cancelled or run early. By the
// seed it pops, reads lite topics or pulls. No job may run after its cancellation, and no other may be lost.
type managedJobs struct {
	t        *testing.T
	c        *pocketmq.Cluster
	rec      *testenv.Run
	cfg      pocketmq.ConsumerConfig
	consumer *pocketmq.Consumer
	wg       sync.WaitGroup

	mu   sync.Mutex // guards what follows
	jobs []*managedJob
}

type managedJob struct {
	failures                int // that are still to come
	acked, done             bool
	mayBeGivenUp, isGivenUp bool
}

const managedName = "managed" // of the topic and the group

func startManagedJobs(t *testing.T, c *pocketmq.Cluster, rec *testenv.Run, end time.Time) *managedJobs {
	h := &managedJobs{t: t, c: c, rec: rec}
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: managedName, ReadQueues: 2}))
	h.cfg = pocketmq.ConsumerConfig{
		Group: managedName, Subscriptions: rig.All(managedName), From: pocketmq.FromFirstOffset, MaxReconsume: 1000, Handler: pocketmq.EachMessage(h.handle),
	}
	switch rec.Seed % 7 {
	case 1, 3, 5:
		h.cfg.LiteTopics, h.cfg.InvisibleDuration = true, 5*time.Second
	case 0, 2:
		h.cfg.Pop, h.cfg.InvisibleDuration = true, 5*time.Second
	}
	h.consumer = rig.Consumer(t, c, h.cfg)
	p := rig.Producer(t, c, pocketmq.ProducerConfig{Retries: -1}) // a repeated send could follow the cancellation
	h.wg.Go(func() {
		for rng := rand.New(rand.NewPCG(rec.Seed, 70)); time.Now().Before(end); pauseOnGrid(rng, 2) {
			h.send(p, rng)
		}
	})
	h.wg.Go(func() {
		for rng := rand.New(rand.NewPCG(rec.Seed, 71)); time.Now().Before(end); pauseOnGrid(rng, 1) {
			h.manage(rng)
		}
	})
	return h
}

func (h *managedJobs) send(p *pocketmq.Producer, rng *rand.Rand) {
	job := &managedJob{failures: rng.IntN(3)}
	h.mu.Lock()
	key := fmt.Sprint(len(h.jobs))
	h.jobs = append(h.jobs, job)
	h.mu.Unlock()
	m := &pocketmq.Message{Topic: managedName, Keys: []string{key}, Body: []byte(key)}
	if h.cfg.LiteTopics {
		m.LiteTopic = fmt.Sprint("user", rng.IntN(5))
	}
	switch rng.IntN(4) {
	case 0:
		m.Delay = 8 * time.Second
	case 1:
		m.DelayLevel = 2
	}
	_, err := p.Send(h.t.Context(), m)
	h.rec.Op("send managed job %s to %q: %v", key, m.LiteTopic, err)
	h.mu.Lock()
	defer h.mu.Unlock()
	job.acked = err == nil
}

func (h *managedJobs) handle(_ context.Context, m *pocketmq.MessageExt) error {
	var n int
	_, err := fmt.Sscan(string(m.Body), &n)
	assert.NoError(h.t, err)
	h.rec.Op("run managed job %d", n)
	h.mu.Lock()
	defer h.mu.Unlock()
	job := h.jobs[n]
	assert.False(h.t, job.isGivenUp, "managed job %d runs after its cancellation", n)
	if job.failures == 0 {
		job.done = true
		return nil
	}
	job.failures--
	if n%2 == 0 {
		return pocketmq.RetryAfter(errors.New("busy"), 2)
	}
	return pocketmq.RetryIn(errors.New("busy"), 2*time.Second)
}

// manage cancels one of the latest jobs, or runs it now.
func (h *managedJobs) manage(rng *rand.Rand) {
	h.mu.Lock()
	n := len(h.jobs) - 1 - rng.IntN(8)
	cancels := rng.IntN(3) == 0
	isStored := n >= 0 && h.jobs[n].acked
	h.mu.Unlock()
	if !isStored {
		return
	}
	ctx, admin := h.t.Context(), h.c.Admin()
	found, _ := admin.FindJobs(ctx, managedName, fmt.Sprint(n)) // none during an outage
	if len(found) == 0 {
		return
	}
	if !cancels {
		h.rec.Op("run %s managed job %d now: %v", found[0].State, n, admin.RunJobNow(ctx, managedName, found[0]))
		return
	}
	err := admin.CancelJob(ctx, managedName, found[0])
	h.rec.Op("cancel %s managed job %d: %v", found[0].State, n, err)
	// A consumer that pulls repeats a send-back whose response is lost, which stores the job again.
	wasNeverPulled := found[0].State == pocketmq.JobScheduled && time.Now().Before(found[0].Due)
	h.mu.Lock()
	defer h.mu.Unlock()
	job := h.jobs[n]
	job.mayBeGivenUp = job.mayBeGivenUp || !errors.Is(err, pocketmq.ErrIllegalOperation) && !errors.Is(err, pocketmq.ErrNotSupported)
	job.isGivenUp = job.isGivenUp || err == nil && (h.cfg.Pop || h.cfg.LiteTopics || wasNeverPulled)
}

// check waits for the jobs, and removes the group. With keepsSends, no fault has lost an acknowledged message.
func (h *managedJobs) check(keepsSends bool) {
	t, admin := h.t, h.c.Admin()
	h.wg.Wait()
	var counts pocketmq.JobCounts
	var err error
	for range 60 {
		counts, err = admin.JobCounts(t.Context(), managedName)
		if err == nil && counts == (pocketmq.JobCounts{}) {
			break
		}
		time.Sleep(time.Second)
	}
	require.NoError(t, err)
	assert.Zero(t, counts, "managed jobs")
	require.NoError(t, h.consumer.Close())
	for n, job := range h.jobs {
		mustRun := keepsSends && job.acked && !job.mayBeGivenUp
		assert.True(t, job.done || !mustRun, "managed job %d is lost", n)
	}
	require.NoError(t, admin.DeleteGroup(t.Context(), managedName))
	require.NoError(t, admin.DeleteTopic(t.Context(), managedName))
}
