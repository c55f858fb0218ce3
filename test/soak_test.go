package pocketmq_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"runtime"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var (
	soakFor      = flag.Duration("soak.for", 0, "duration of TestSoak after its warm-up; 0 = skip it")
	soakWarmUp   = flag.Duration("soak.warmup", 30*time.Minute, "time in which the caches and logs of TestSoak fill")
	soakVirtual  = flag.Bool("soak.virtual", false, "run TestSoak in virtual time over the in-memory transport")
	soakProfiles = flag.String("soak.profiles", "", "directory for the heap profiles of TestSoak after the warm-up and at the end")
)

const (
	soakCycle  = time.Minute // has one master kill and one sample
	soakWindow = 5           // the last samples of a phase, which are compared
)

// TestSoak uses all features, kills masters, and creates and deletes ever new topics, groups and
// light queues. After the warm-up, the live heap may grow by 10%, and goroutines and open files not at all.
func TestSoak(t *testing.T) {
	switch {
	case *soakFor == 0:
		t.Skip("needs -soak.for")
	case *soakVirtual:
		synctest.Test(t, func(t *testing.T) { newSoak(t, pocketmq.InMemory()).run() })
	default:
		newSoak(t, pocketmq.TCP("127.0.0.1")).run()
	}
}

type soak struct {
	*testing.T
	c        *pocketmq.Cluster
	producer *pocketmq.Producer
	table    *pocketmq.Table
	follower *pocketmq.Consumer // subscribes to each new topic and light queue
	names    int
	sends    int

	mu       sync.Mutex       // guards received
	received map[string]int64 // by reader, since the last sample
	failed   atomic.Int64     // calls, which is expected while a master is down
}

func newSoak(t *testing.T, transport pocketmq.Transport) *soak {
	s := &soak{T: t, received: make(map[string]int64)}
	// The log and the cache are small, so that they are full after the warm-up.
	lone := pocketmq.BrokerConfig{CommitLogFileSize: 64 << 10, RetentionBytes: 512 << 10, CacheBytes: 1 << 20, TombstoneRetention: time.Minute}
	replicated := lone
	replicated.Failover, replicated.Replication = true, pocketmq.SyncReplication
	account := acl.Account{AccessKey: "soaker", SecretKey: acl.NewSecret("12345678"), Admin: true}
	var err error
	s.c, err = pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{
		Dir: t.TempDir(), Transport: transport, NameServers: 2,
		Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 2, Config: replicated}, {Name: "b", Config: lone}},
		Topics: map[string]int{"T": 2, "RPC": 1}, CompactedTopics: map[string]int{"KV": 1},
		ACL: &acl.Config{Accounts: []acl.Account{account}}, Credentials: account.Credentials(),
		Timings: pocketmq.Timings{Compaction: 20 * time.Second, TransactionScan: 5 * time.Second},
	})
	require.NoError(t, err)
	var readers sync.WaitGroup
	t.Cleanup(func() {
		rig.Stop(t, s.c)
		readers.Wait()
	})
	s.producer = rig.Producer(t, s.c, pocketmq.ProducerConfig{Group: "P", Credentials: s.c.Credentials(), CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		return pocketmq.TransactionCommit, nil
	}})
	s.table, err = s.c.StartTable(t.Context(), pocketmq.TableConfig{Topic: "KV", Credentials: s.c.Credentials()})
	require.NoError(t, err)
	for name, cfg := range map[string]pocketmq.ConsumerConfig{
		"push": {}, "orderly": {Orderly: true}, "pop": {Pop: true}, "broadcast": {Model: pocketmq.Broadcasting, OffsetDir: t.TempDir()},
		"sql": {Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.SQL("n > 3")}},
	} {
		cfg.Group, cfg.Credentials, cfg.Handler = name, s.c.Credentials(), s.handler(name)
		if cfg.Subscriptions == nil {
			cfg.Subscriptions = rig.All("T")
		}
		rig.Consumer(t, s.c, cfg)
	}
	rig.Consumer(t, s.c, pocketmq.ConsumerConfig{Group: "failing", Credentials: s.c.Credentials(), Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("bad")}, MaxReconsume: 1,
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			s.count("failing")
			return errors.New("fails")
		}})
	rig.Consumer(t, s.c, pocketmq.ConsumerConfig{Group: "replier", Credentials: s.c.Credentials(), Subscriptions: rig.All("RPC"), Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
		s.count("replier")
		_, err := s.producer.Reply(ctx, msgs[0], &pocketmq.Message{Body: []byte("reply")})
		s.tolerate(err)
		return nil
	}})
	s.follower = rig.Consumer(t, s.c, pocketmq.ConsumerConfig{Group: "follower", Credentials: s.c.Credentials(), Subscriptions: rig.All("T"), LightParent: "T", From: pocketmq.FromFirstOffset, Handler: s.handler("follower")})
	simple, err := s.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "simple", Credentials: s.c.Credentials(), Subscriptions: rig.All("T")})
	require.NoError(t, err)
	pull, err := s.c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "pull", Credentials: s.c.Credentials(), Subscriptions: rig.All("T")})
	require.NoError(t, err)
	read := func(name string, next func(context.Context) (int, error)) {
		readers.Go(func() {
			for t.Context().Err() == nil {
				if n, err := next(t.Context()); err != nil {
					time.Sleep(time.Second)
				} else if n > 0 {
					s.count(name)
				}
			}
		})
	}
	read("simple", func(ctx context.Context) (int, error) {
		msgs, err := simple.Receive(ctx, 16, 0)
		return len(msgs), errors.Join(err, simple.Ack(ctx, msgs...))
	})
	read("pull", func(ctx context.Context) (int, error) {
		msgs, err := pull.Poll(ctx)
		return len(msgs), err
	})
	readers.Go(func() {
		for range s.table.Watch(t.Context()) {
			s.count("watch")
		}
	})
	return s
}

func (s *soak) count(reader string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.received[reader]++
}

func (s *soak) handler(reader string) func(context.Context, []*pocketmq.MessageExt) error {
	return func(context.Context, []*pocketmq.MessageExt) error {
		s.count(reader)
		return nil
	}
}

func (s *soak) tolerate(err error) {
	if err != nil {
		s.failed.Add(1)
	}
}

// must repeats f until it succeeds, for up to a minute.
func (s *soak) must(f func(context.Context) error) {
	s.Helper()
	err := f(s.Context())
	for deadline := time.Now().Add(time.Minute); err != nil && time.Now().Before(deadline); err = f(s.Context()) {
		s.tolerate(err)
		time.Sleep(time.Second)
	}
	require.NoError(s, err)
}

// traffic sends one message of each kind.
func (s *soak) traffic() {
	s.sends++
	ctx, p, n := s.Context(), s.producer, s.sends
	message := func(m pocketmq.Message) *pocketmq.Message {
		m.Topic, m.Body = "T", []byte(strings.Repeat("x", 500))
		m.Keys, m.Properties = []string{fmt.Sprint("key", n)}, map[string]string{"n": fmt.Sprint(n % 10)}
		return &m
	}
	sent := func(_ *pocketmq.SendResult, err error) { s.tolerate(err) }
	for _, m := range []pocketmq.Message{{}, {Tag: "bad"}, {ShardingKey: fmt.Sprint(n)}, {DelayLevel: 1}, {Delay: 2 * time.Second}} {
		sent(p.Send(ctx, message(m)))
	}
	sent(p.SendBatch(ctx, []*pocketmq.Message{message(pocketmq.Message{}), message(pocketmq.Message{})}))
	s.tolerate(p.SendAsync(ctx, message(pocketmq.Message{}), sent))
	s.tolerate(p.SendOneway(ctx, message(pocketmq.Message{})))
	sent(p.SendInTransaction(ctx, message(pocketmq.Message{}), func(context.Context) (pocketmq.TransactionState, error) {
		return []pocketmq.TransactionState{pocketmq.TransactionCommit, pocketmq.TransactionRollback, pocketmq.TransactionUnknown}[n%3], nil
	}))
	res, err := p.Send(ctx, message(pocketmq.Message{Delay: 20 * time.Second}))
	if err == nil {
		_, err = p.Recall(ctx, "T", res.RecallHandle)
	}
	s.tolerate(err)
	_, err = p.Request(ctx, rig.Text("RPC", "request"))
	s.tolerate(err)
	s.tolerate(s.table.Put(ctx, fmt.Sprint(n), []byte("value")))
	s.tolerate(s.table.Delete(ctx, fmt.Sprint(n-20)))
}

// churn creates, uses and deletes a topic, a consumer group and a light queue.
func (s *soak) churn() {
	s.names++
	name, admin := fmt.Sprint("name", s.names), s.c.Admin()
	light := "%LMQ%" + name
	s.must(func(ctx context.Context) error {
		return admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: name, ReadQueues: 1})
	})
	handled := make(chan struct{}, 1) // 1: only the first message is awaited
	c := rig.Consumer(s, s.c, pocketmq.ConsumerConfig{Group: name, Credentials: s.c.Credentials(), Subscriptions: rig.All(name), From: pocketmq.FromFirstOffset, Pop: s.names%3 == 1, Orderly: s.names%3 == 2,
		Handler: func(context.Context, []*pocketmq.MessageExt) error {
			select {
			case handled <- struct{}{}:
			default:
			}
			return nil
		}})
	for _, topic := range []string{name, light} {
		s.must(func(ctx context.Context) error { return s.follower.Subscribe(ctx, topic, pocketmq.Filter{}) })
	}
	for _, m := range []*pocketmq.Message{{Keys: []string{name}, LightQueues: []string{light}}, {Delay: time.Hour}} {
		m.Topic, m.Body = name, []byte("x")
		s.must(func(ctx context.Context) error { _, err := s.producer.Send(ctx, m); return err })
	}
	select {
	case <-handled:
	case <-time.After(time.Minute):
		s.Fatalf("group %s received nothing", name)
	}
	_, err := admin.MessagesByKey(s.Context(), name, name, time.Time{}, time.Now().Add(time.Second), 1)
	s.tolerate(err)
	s.tolerate(c.Close())
	s.must(func(ctx context.Context) error { return admin.DeleteGroup(ctx, name) })
	for _, topic := range []string{name, light} {
		s.must(func(ctx context.Context) error { return admin.DeleteTopic(ctx, topic) })
		_ = s.follower.Unsubscribe(s.Context(), topic) // its last commit may meet a killed master
	}
}

// killMaster replaces the master of the replicated group under traffic.
func (s *soak) killMaster() {
	ctx, cancel := context.WithTimeout(s.Context(), 2*time.Minute)
	defer cancel()
	master, err := s.c.WaitInSync(ctx, "a")
	require.NoError(s, err)
	require.NoError(s, s.c.Kill("a", master.ID()))
	s.traffic()
	for ; s.c.Master("a") == nil && ctx.Err() == nil; s.traffic() {
		time.Sleep(time.Second)
	}
	require.NoError(s, s.c.Restart(ctx, "a", master.ID()))
	_, err = s.c.WaitInSync(ctx, "a")
	require.NoError(s, err)
}

type soakSample struct{ heap, goroutines, files int64 }

// sample returns the lowest readings within 3 s, which leaves out requests in flight.
func (s *soak) sample() soakSample {
	low := soakSample{math.MaxInt64, math.MaxInt64, math.MaxInt64}
	for range 3 {
		time.Sleep(time.Second)
		files, _ := os.ReadDir("/dev/fd") // none on Windows
		low = soakSample{min(low.heap, reachableHeap()), min(low.goroutines, int64(runtime.NumGoroutine())), min(low.files, int64(len(files)))}
	}
	return low
}

// openFilesByKind counts the open files by their directory in a broker's, where the system names them.
func openFilesByKind() map[string]int {
	kinds, inBroker := map[string]int{}, regexp.MustCompile(`-\d+/([a-zA-Z]+)|^([a-z_]+):`)
	files, _ := os.ReadDir("/dev/fd")
	for _, f := range files {
		target, _ := os.Readlink("/dev/fd/" + f.Name())
		if all := inBroker.FindAllStringSubmatch(target, -1); all != nil {
			last := all[len(all)-1]
			kinds[last[1]+last[2]]++
		}
	}
	return kinds
}

// cycle kills a master, runs the workload until soakCycle has passed, and takes a sample.
func (s *soak) cycle(begin time.Time) soakSample {
	end := time.Now().Add(soakCycle - 3*time.Second)
	s.killMaster()
	for time.Now().Before(end) {
		next := time.Now().Add(time.Second)
		s.traffic()
		s.churn()
		time.Sleep(time.Until(next))
	}
	// A subscription outlives its topic by design, up to 10,000 per group. The running consumer creates its group again.
	s.must(func(ctx context.Context) error { return s.c.Admin().DeleteGroup(ctx, "follower") })
	for b := range s.c.Brokers() {
		b.Metrics()
	}
	sample := s.sample()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Logf("%7v: heap %5d KiB, %d goroutines, %d files; %d topics deleted, %d failed calls", time.Since(begin).Round(time.Second),
		sample.heap>>10, sample.goroutines, sample.files, s.names, s.failed.Swap(0))
	s.Log("   open files:", openFilesByKind())
	require.Len(s, s.received, 11, "each reader must receive messages in each cycle")
	clear(s.received)
	return sample
}

// phase runs cycles for d, and returns the medians of the last samples and the maxima of all.
func (s *soak) phase(name string, begin time.Time, d time.Duration) (median, most soakSample) {
	var heap, goroutines, files []int64
	for end := time.Now().Add(d); len(heap) == 0 || time.Now().Before(end); {
		sample := s.cycle(begin)
		heap, goroutines, files = append(heap, sample.heap), append(goroutines, sample.goroutines), append(files, sample.files)
	}
	if *soakProfiles != "" {
		f, err := os.Create(*soakProfiles + "/" + name + ".pprof")
		require.NoError(s, err)
		require.NoError(s, errors.Join(pprof.WriteHeapProfile(f), f.Close()))
	}
	n := min(len(heap), soakWindow)
	late := func(values []int64) int64 { return slices.Sorted(slices.Values(values[len(values)-n:]))[n/2] }
	return soakSample{late(heap), late(goroutines), late(files)}, soakSample{slices.Max(heap), slices.Max(goroutines), slices.Max(files)}
}

func (s *soak) run() {
	begin := time.Now()
	warm, most := s.phase("warm", begin, *soakWarmUp)
	end, _ := s.phase("end", begin, *soakFor)
	s.Logf("growth: heap %+.1f%%, goroutines %+d, files %+d", 100*float64(end.heap-warm.heap)/float64(warm.heap), end.goroutines-warm.goroutines, end.files-warm.files)
	assert.LessOrEqual(s, end.heap, warm.heap*11/10, "live heap")
	// These vary with the master and with the log files that readers have open, and may stay low for a whole soakWindow.
	assert.LessOrEqual(s, end.goroutines, most.goroutines, "goroutines")
	assert.LessOrEqual(s, end.files, most.files, "open files")
}
