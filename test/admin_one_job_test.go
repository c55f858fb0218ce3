package pocketmq_test

//lint:file-ignore SA1019 RetryAfter must keep working

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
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
	r := &jobPool{t: t, c: rig.Run(t, cluster), cfg: cfg}
	var err error
	r.admin, err = pocketmq.NewAdmin(pocketmq.AdminConfig{NameServers: r.c.NameServerAddrs(), Transport: r.c.Transport(), Namespace: cfg.Namespace})
	require.NoError(t, err)
	require.NoError(t, r.admin.Start(t.Context()))
	t.Cleanup(func() { assert.NoError(t, r.admin.Close()) })
	require.NoError(t, r.admin.CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1}))
	r.p = rig.Producer(t, r.c, pocketmq.ProducerConfig{Namespace: cfg.Namespace})
	r.cfg.Group, r.cfg.Subscriptions, r.cfg.Handler = "g", rig.All("T"), r.handle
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

func (r *jobPool) start() *pocketmq.Consumer { return rig.Consumer(r.t, r.c, r.cfg) }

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

func plainPools() map[string]pocketmq.ConsumerConfig {
	return map[string]pocketmq.ConsumerConfig{"pulls": {}, "pop": {Pop: true}, "lite": {LiteTopics: true}}
}

func eachKindOfPool(t *testing.T, test func(*testing.T, pocketmq.Transport, pocketmq.ConsumerConfig)) {
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"pulls": {}, "pop": {Pop: true}, "lite": {LiteTopics: true},
		"pulls in a namespace": {Namespace: "ns"}, "lite in a namespace": {LiteTopics: true, Namespace: "ns"},
	} {
		t.Run(name, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) { test(t, over, cfg) })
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
		require.NoError(t, r.c.Broker("broker-a", 0).Close()) // its snapshot has no keys
		time.Sleep(time.Second)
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
				rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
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

func TestOneJobThatIsGivenUpStaysSoAfterAFailover(t *testing.T) {
	eachKindOfPool(t, func(t *testing.T, over pocketmq.Transport, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir(), Groups: rig.Trio()}, cfg)
		r.start()
		r.giveUpEveryKind(func() {
			require.NoError(t, r.c.PowerOff("broker-a", r.c.Master("broker-a").ID()))
			time.Sleep(30 * time.Second)
		})
	})
}

// smallBroker is durable, and fills or moves its messages after a few MiB.
func smallBroker(t *testing.T) pocketmq.ClusterConfig {
	return pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{MaxBytes: 4 << 20})}
}

func TestOneJobIsFoundAndChangedAfterTheCleanerHasMovedIt(t *testing.T) {
	rig.EachInBubble(t, plainPools(), func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, smallBroker(t), cfg)
		r.start()
		r.send("ann", nil, "fail")
		r.send("bob", nil, "level")
		r.send("x", inFiveHours, "timer")
		r.send("x", inLastLevel, "delayed")
		r.send("x", nil, "die")
		keys := []string{"fail", "level", "timer", "delayed", "die"}
		time.Sleep(10 * time.Second)
		progress := func() (lines []string) { // the error of a popped job ends with its file
			for _, key := range keys {
				job := r.job(key)
				lines = append(lines, fmt.Sprint(job.MsgID, job.State, job.ReconsumeTimes, job.Due))
			}
			return lines
		}
		before := progress()
		for range 2 {
			r.passTraffic()
			assert.Equal(t, before, progress())
		}
		r.ran()
		r.runNow("fail", "timer")
		r.cancel("level", "delayed")
		assert.Equal(t, []string{"fail", "timer"}, r.ran())
		time.Sleep(5 * time.Second)
		assert.Equal(t, []string{"retrying fail in 1h after 2: busy", "dead die after 1: invalid"}, r.states(keys...))
	})
}

// passTraffic sends more than a smallBroker holds, so that the cleaner moves all that it keeps.
func (r *jobPool) passTraffic() {
	before := r.c.Master("broker-a").Status().SyncedPosition
	for range 30 {
		r.send("x", func(m *pocketmq.Message) { m.Body = noise(20 << 10) }, slices.Repeat([]string{"traffic"}, 10)...)
		time.Sleep(10 * time.Second)
	}
	require.Greater(r.t, r.c.Master("broker-a").Status().MinPosition, before)
}

func TestOneJobIsFoundOnceOnlyItsLightQueueKeepsIt(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		const light = "%LMQ%ann"
		r := newJobPool(t, smallBroker(t), pocketmq.ConsumerConfig{})
		other := r.cfg
		other.Group, other.Handler = "other", func(context.Context, []*pocketmq.MessageExt) error { return nil }
		rig.Consumer(t, r.c, other)
		r.cfg.Subscriptions, r.cfg.LightParent = rig.All(light), "T"
		co := r.start()
		toLight := func(m *pocketmq.Message) { m.LightQueues = []string{light} }
		r.send("", toLight, "start")
		time.Sleep(time.Minute)
		require.Equal(t, []string{"start"}, r.ran())
		require.NoError(t, co.Close())
		r.send("", toLight, "a", "b", "c")
		for range 2 {
			r.passTraffic()
			assert.Equal(t, []string{"waiting a", "waiting b", "waiting c"}, r.states("start", "a", "b", "c"))
		}
		r.cancel("b")
		r.start()
		time.Sleep(time.Minute)
		assert.ElementsMatch(t, []string{"a", "c"}, r.ran())
	})
}

func noise(n int) []byte {
	body := make([]byte, n)
	_, _ = rand.Read(body) // it never fails
	return body
}

func TestOneJobIsChangedAtAFullBroker(t *testing.T) {
	rig.EachInBubble(t, plainPools(), func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, smallBroker(t), cfg)
		co := r.start()
		for _, key := range []string{"fail-1", "fail-2", "level-1", "level-2"} {
			r.send(key, nil, key)
		}
		r.send("x", inFiveHours, "timer-1", "timer-2")
		r.send("x", inLastLevel, "delayed-1", "delayed-2")
		r.ran()
		require.NoError(t, co.Close())
		r.send("x", nil, "first", "second")
		var err error
		for err == nil {
			_, err = r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", LiteTopic: "x", Keys: []string{"backlog"}, Body: noise(10 << 10)})
		}
		require.ErrorIs(t, err, pocketmq.ErrDiskFull)
		r.cancel("fail-2", "level-2", "timer-2", "delayed-2", "second")
		r.runNow("fail-1", "level-1", "timer-1", "delayed-1")
		r.start()
		time.Sleep(time.Minute)
		runs := slices.DeleteFunc(r.ran(), func(key string) bool { return key == "backlog" })
		assert.ElementsMatch(t, []string{"fail-1", "level-1", "timer-1", "delayed-1", "first"}, runs)
	})
}

func TestOneJobIsGivenUpFarBehindTheWorkers(t *testing.T) {
	rig.EachInBubble(t, plainPools(), func(t *testing.T, cfg pocketmq.ConsumerConfig) {
		r := newJobPool(t, pocketmq.ClusterConfig{Dir: t.TempDir()}, cfg)
		co := r.start()
		r.send("ann", nil, "start")
		r.ran()
		require.NoError(t, co.Close())
		var keys []string
		for i := range 1200 {
			keys = append(keys, fmt.Sprint(i))
		}
		r.send("ann", nil, keys...)
		r.cancel("1100", "600", "0")
		require.NoError(t, r.c.Kill("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		r.start()
		time.Sleep(time.Minute)
		want, runs := slices.Concat(keys[1:600], keys[601:1100], keys[1101:]), r.ran()
		if !cfg.LiteTopics {
			slices.Sort(want)
			slices.Sort(runs)
		}
		assert.Equal(t, want, runs)
	})
}

func TestOneJobIsNotChangedWhereThatWouldBeFalse(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		r := newJobPool(t, pocketmq.ClusterConfig{Transport: over}, pocketmq.ConsumerConfig{Pop: true})
		ctx, a := t.Context(), r.admin
		r.start()
		ordered := r.cfg
		ordered.Group, ordered.Pop, ordered.Orderly = "ordered", false, true
		rig.Consumer(t, r.c, ordered)
		time.Sleep(time.Second)
		r.send("", nil, "fail", "hang", "die")
		r.send("", inFiveHours, "timer")
		r.ran()
		before := r.states("fail", "hang", "die", "timer")
		pulled, err := a.FindJobs(ctx, "ordered", "fail")
		require.NoError(t, err)
		require.Len(t, pulled, 1)
		assert.ErrorIs(t, a.CancelJob(ctx, "g", r.job("hang")), pocketmq.ErrIllegalOperation)
		assert.NoError(t, a.RunJobNow(ctx, "g", r.job("hang")))
		for _, change := range []func(context.Context, string, pocketmq.Job) error{a.CancelJob, a.RunJobNow} {
			assert.ErrorIs(t, change(ctx, "g", r.job("timer")), pocketmq.ErrNotSupported, "the other group gets it too")
			assert.ErrorIs(t, change(ctx, "ordered", pulled[0]), pocketmq.ErrNotSupported)
			assert.ErrorIs(t, change(ctx, "g", r.job("die")), pocketmq.ErrIllegalOperation)
			assert.ErrorIs(t, change(ctx, "g", pocketmq.Job{}), pocketmq.ErrInvalidConfig)
			assert.ErrorIs(t, change(ctx, "typo", r.job("fail")), pocketmq.ErrNotFound)
		}
		for _, key := range []string{"", "two keys"} {
			_, err = a.FindJobs(ctx, "g", key)
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		}
		assert.Equal(t, before, r.states("fail", "hang", "die", "timer"))
		assert.Empty(t, r.ran())

		r.cancel("fail")
		pulled, err = a.FindJobs(ctx, "ordered", "fail")
		require.NoError(t, err)
		assert.Len(t, pulled, 1, "the job of the other group")
	})
}

func TestOneJobAtABrokerThatLacksTheRequests(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newJobPool(t, pocketmq.ClusterConfig{}, pocketmq.ConsumerConfig{Pop: true})
		ctx, a := t.Context(), r.admin
		r.start()
		r.send("", nil, "fail")
		r.ran()
		job := r.job("fail")
		unknown := protocol.Errorf(protocol.RequestCodeNotSupported, "request type not supported")
		r.c.Inject(pocketmq.Fault{Code: protocol.CodeChangeJob, Err: unknown})
		err := a.CancelJob(ctx, "g", job)
		assert.ErrorIs(t, err, pocketmq.ErrNotSupported)
		assert.ErrorContains(t, err, "cancel a job of group g")

		lacksKey := pocketmq.Fault{Code: protocol.CodeListJobs, Group: "g", Err: protocol.Errorf(protocol.InvalidParameter, "no such state")}
		r.c.Inject(lacksKey) // as the previous release responds
		assert.ErrorIs(t, rig.ErrorOf(a.FindJobs(ctx, "g", "fail")), pocketmq.ErrNotSupported)
		deliveries, err := a.Deliveries(ctx, job.MessageExt)
		require.NoError(t, err)
		assert.Equal(t, []pocketmq.Delivery{{Group: "g", State: "retrying", Failures: 1, Due: job.Due, LastError: "busy"}}, deliveries)
	})
}

func TestOneJobNeedsThePermissionsOfItsGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		account := func(name, topic, group string) acl.Account {
			key := acl.NewCredentials(name, "secret")
			return acl.Account{AccessKey: name, SecretKey: key.SecretKey, Topics: map[string]acl.Perm{topic: acl.Sub}, Groups: map[string]acl.Perm{group: acl.Sub}}
		}
		accounts := []acl.Account{account("otherGroup", "T", "h"), account("otherTopic", "U", "g"), account("worker", "T", "g")}
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, ACL: &acl.Config{Accounts: accounts}})
		ctx := t.Context()
		r := &jobPool{t: t, c: c, admin: c.Admin()}
		worker := acl.NewCredentials("worker", "secret")
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Pop: true, Handler: r.handle, Credentials: worker})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Keys: []string{"fail"}, Body: []byte("x")})
		r.ran()
		job := r.job("fail")
		for _, account := range accounts {
			a, err := pocketmq.NewAdmin(pocketmq.AdminConfig{
				NameServers: c.NameServerAddrs(), Transport: c.Transport(), Credentials: acl.NewCredentials(account.AccessKey, "secret"),
			})
			require.NoError(t, err)
			require.NoError(t, a.Start(ctx))
			defer a.Close()
			var want error
			if account.AccessKey != "worker" {
				want = pocketmq.ErrNoPermission
			}
			_, err = a.Jobs(ctx, "g", "", 0)
			assert.ErrorIs(t, err, pocketmq.ErrNoPermission, "a list without a key")
			found, err := a.FindJobs(ctx, "g", "fail")
			assert.ErrorIs(t, err, want, account.AccessKey)
			assert.Equal(t, want == nil, len(found) == 1)
			assert.ErrorIs(t, a.RunJobNow(ctx, "g", job), want, account.AccessKey)
			r.ran()
			assert.ErrorIs(t, a.CancelJob(ctx, "g", job), want, account.AccessKey)
			assert.Equal(t, want == nil, len(r.states("fail")) == 0)
		}
	})
}

func TestOneJobThatHasRunEarlyCannotBeRecalled(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newJobPool(t, pocketmq.ClusterConfig{}, pocketmq.ConsumerConfig{Pop: true})
		r.start()
		early, cancelled := r.send("", inFiveHours, "early"), r.send("", inFiveHours, "cancelled")
		r.runNow("early")
		r.cancel("cancelled")
		assert.ErrorIs(t, rig.ErrorOf(r.p.Recall(t.Context(), "T", early.RecallHandle)), pocketmq.ErrIllegalOperation)
		assert.NoError(t, rig.ErrorOf(r.p.Recall(t.Context(), "T", cancelled.RecallHandle)))
	})
}

func TestOneJobIsSkippedWithItsQueueAndOffset(t *testing.T) {
	rig.EachInBubble(t, map[string]string{"plain": "", "in a namespace": "ns"}, func(t *testing.T, namespace string) {
		r := newJobPool(t, pocketmq.ClusterConfig{}, pocketmq.ConsumerConfig{LiteTopics: true, Namespace: namespace})
		r.start()
		r.send("ann", nil, "fail", "next")
		require.Equal(t, []string{"fail"}, r.ran())
		job := r.job("fail")
		assert.ErrorIs(t, r.admin.SetOffset(t.Context(), "g", job.Queue, 3), pocketmq.ErrOffsetOutOfRange)
		require.NoError(t, r.admin.SetOffset(t.Context(), "g", job.Queue, job.QueueOffset+1))
		assert.Equal(t, []string{"next"}, r.ran())
		_, err := r.admin.MoveOffsets(t.Context(), "g", job.Queue.Topic, pocketmq.OffsetMove{Broker: job.Queue.BrokerName, Offset: 1})
		require.NoError(t, err)
		assert.Equal(t, []string{"next"}, r.ran())
	})
}

func TestOneJobHasNoFailureForItsResend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newJobPool(t, pocketmq.ClusterConfig{}, pocketmq.ConsumerConfig{})
		r.cfg.Handler = pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if m.ReconsumeTimes == 0 {
				return pocketmq.DeadLetter(errors.New("invalid"))
			}
			return nil
		})
		r.start()
		sent := r.send("", nil, "job")
		time.Sleep(time.Minute)
		_, err := r.admin.ResendAndDeleteDeadLetters(t.Context(), "g", nil)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		m, err := r.admin.MessageByUniqueKey(t.Context(), "T", sent.MsgID)
		require.NoError(t, err)
		deliveries, err := r.admin.Deliveries(t.Context(), m)
		require.NoError(t, err)
		assert.Equal(t, []pocketmq.Delivery{{Group: "g", State: "consumed", Failures: 1, LastError: "invalid"}}, deliveries)
	})
}

// It is not parallel, because it counts the allocations of the process.
func TestOneJobCostsTheSameBesideManyRetries(t *testing.T) {
	for name, cfg := range plainPools() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newJobPool(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, pocketmq.BrokerConfig{MaxLightQueues: 200_000})}, cfg)
				r.start()
				sent := 0
				costBeside := func(retries int) (lookup, deliveries float64) {
					for ; sent < retries; sent++ {
						r.send(fmt.Sprint(sent), nil, fmt.Sprint([]string{"fail-", "level-"}[sent%2], sent))
					}
					time.Sleep(10 * time.Second)
					counts, err := r.admin.JobCounts(t.Context(), "g")
					require.NoError(t, err)
					require.Equal(t, pocketmq.JobCounts{Retrying: int64(retries)}, counts)
					m, err := r.admin.MessageAt(t.Context(), rig.Queue("T", "broker-a", 0), 50)
					require.NoError(t, err)
					lookup = testing.AllocsPerRun(20, func() { r.job("fail-50"); r.job("level-51") })
					deliveries = testing.AllocsPerRun(20, func() {
						list, err := r.admin.Deliveries(t.Context(), m)
						require.NoError(t, err)
						require.Equal(t, "retrying", list[0].State)
					})
					return lookup, deliveries
				}
				fewLookup, fewDeliveries := costBeside(testenv.Size(100, 1000))
				manyLookup, manyDeliveries := costBeside(testenv.Size(3000, 100_000))
				t.Logf("allocations: %v and %v for two lookups, %v and %v for Deliveries", fewLookup, manyLookup, fewDeliveries, manyDeliveries)
				assert.LessOrEqual(t, manyLookup, 1.2*fewLookup)
				assert.LessOrEqual(t, manyDeliveries, 1.2*fewDeliveries)
			})
		})
	}
}
