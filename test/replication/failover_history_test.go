package replication_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/store"
	"github.com/pocketmq/pocketmq/test/internal/history"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

var (
	failoverKind  = flag.String("failover.kind", "", "only the kinds of TestFailoverHistories whose names begin so")
	failoverFor   = flag.Duration("failover.for", 5*time.Second, "how long TestFailoverInRealTime runs")
	failoverBreak = flag.String("failover.break", "", "numbers of rules in ha/mutation_guards.go to disable, such as 8,20; with the build tag mutate")
	historyFile   = flag.String("history.file", "", "check this history again")
)

const (
	historyTopic  = "T"
	historyQueues = 3
	historyGroup  = "broker-a"
	// historyRetention is longer than a history, whose check reads the whole log.
	historyRetention = 12 * time.Minute
)

// historyKind is a kind of cluster, and what it promises.
type historyKind struct {
	name   string
	slaves int
	dir    bool // a directory of its own: power can be lost
	grows  bool // it has other broker groups, and the operator adds more
	config pocketmq.BrokerConfig
	faults []faultKind
	// Its guarantees.
	promise history.Promise
}

func (k historyKind) failover() bool { return k.config.Failover }

// historyKinds are the clusters. Without failover a master that is lost is missed until
// it is back, which the promises allow.
func historyKinds() []historyKind {
	sync3 := pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}
	power := sync3
	power.Flush = pocketmq.SyncFlush
	async := pocketmq.BrokerConfig{Failover: true}
	plain := pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication}
	cache := sync3
	cache.MinInSyncReplicas = 2
	plainPower := plain
	plainPower.Flush = pocketmq.SyncFlush
	kept := history.Promise{Kept: true, Firm: true}
	lasting := slices.Concat(killing, networking, stalling)
	return []historyKind{
		{name: "failover", slaves: 2, config: sync3, faults: slices.Concat(lasting, controlling), promise: kept},
		{name: "power", slaves: 2, dir: true, config: power, faults: slices.Concat(lasting, controlling, powering), promise: kept},
		// A member that loses power may lose records, as long as the others keep them.
		{name: "cache", slaves: 2, dir: true, config: cache, faults: slices.Concat(lasting, controlling, spared), promise: kept},
		{name: "five", slaves: 4, config: sync3, faults: slices.Concat(lasting, controlling), promise: kept},
		// What only the master has may be lost with it: that is what async means.
		{name: "async", slaves: 2, config: async, faults: slices.Concat(lasting, controlling), promise: history.Promise{Firm: true}},
		{name: "plain", slaves: 2, config: plain, faults: lasting, promise: kept},
		{name: "plainpower", slaves: 2, dir: true, config: plainPower, faults: slices.Concat(lasting, powering), promise: history.Promise{Kept: true}},
		{name: "groups", slaves: 2, grows: true, config: sync3, faults: slices.Concat(killing, networking, regrouping, regrouping), promise: kept},
		{name: "groupsplain", slaves: 1, grows: true, config: plain, faults: slices.Concat(lasting, regrouping, regrouping), promise: kept},
	}
}

// TestFailoverHistories lets producers, consumers and an operator work while members of their broker group are
// killed and links are cut, until all is quiet, and checks what they saw:
//
//	POCKETMQ_SEED=7 POCKETMQ_SEEDS=100 go test ./test/replication -run TestFailoverHistories -failover.kind power
//
// A seed fixes the sends, the faults and all random draws, but not the order of goroutines. history.Check
// documents the checks and why they are sound. The history of a failure is saved and can be checked again:
//
//	go test ./test/replication -run TestHistoryFile -history.file FILE
func TestFailoverHistories(t *testing.T) {
	seeds := testenv.Seeds(testenv.Random, 1)
	for _, text := range strings.FieldsFunc(*failoverBreak, func(r rune) bool { return r == ',' }) {
		rule, err := strconv.Atoi(text)
		require.NoError(t, err, "-failover.break")
		require.NoError(t, breakRule(rule))
	}
	var sum historySum
	t.Run("seeds", func(t *testing.T) {
		for _, kind := range historyKinds() {
			if strings.HasPrefix(kind.name, *failoverKind) {
				t.Run(kind.name, func(t *testing.T) {
					t.Parallel()
					testenv.Histories(t, seeds, func(t *testing.T, rec *testenv.Run) { newHistoryRun(t, kind, rec, true).run(&sum) })
				})
			}
		}
	})
	t.Log(sum.String())
	t.Log("faults: ", fmt.Sprint(sum.kinds)[len("map"):])
	if sum.runs.Load() >= 100 && *failoverKind == "" {
		assert.Empty(t, sum.missing(), "kinds of faults that were not tried")
	}
}

// TestFailoverInRealTime is the same on the real scheduler and over TCP.
func TestFailoverInRealTime(t *testing.T) {
	t.Parallel()
	kinds := slices.DeleteFunc(historyKinds(), func(k historyKind) bool { return !strings.HasPrefix(k.name, *failoverKind) })
	require.NotEmpty(t, kinds, "-failover.kind")
	var sum historySum
	for begin, n := time.Now(), 0; n == 0 || time.Since(begin) < *failoverFor; n++ {
		kind, seed := kinds[n%len(kinds)], testenv.Seeds(testenv.Random, 1)[0]
		if !t.Run(fmt.Sprintf("%s/%d", kind.name, seed), func(t *testing.T) { newHistoryRun(t, kind, testenv.Record(t, seed), false).run(&sum) }) {
			break
		}
	}
	t.Log(sum.String())
}

func TestHistoryFile(t *testing.T) {
	if *historyFile == "" {
		t.Skip("needs -history.file")
	}
	h, err := history.Load(*historyFile)
	require.NoError(t, err)
	assert.Empty(t, history.Check(h))
}

// historySum counts over all runs.
type historySum struct {
	runs, faults, elections, acknowledged, stored, failed, consumed, failures atomic.Int64

	mu    sync.Mutex // guards kinds
	kinds map[faultKind]int
}

func (s *historySum) did(kind faultKind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kinds == nil {
		s.kinds = make(map[faultKind]int)
	}
	s.kinds[kind]++
}

// count adds a run that has ended.
func (s *historySum) count(t *testing.T) {
	s.runs.Add(1)
	if t.Failed() {
		s.failures.Add(1)
	}
}

// missing are the kinds of faults that never took effect.
func (s *historySum) missing() (list []faultKind) {
	for _, k := range historyKinds() {
		for _, f := range k.faults {
			if s.kinds[f] == 0 && !slices.Contains(list, f) {
				list = append(list, f)
			}
		}
	}
	return list
}

func (s *historySum) String() string {
	return fmt.Sprintf("%d runs, %d failures: %d faults, %d elections, %d sends acknowledged, %d stored only, %d failed, %d deliveries",
		s.runs.Load(), s.failures.Load(), s.faults.Load(), s.elections.Load(), s.acknowledged.Load(), s.stored.Load(), s.failed.Load(), s.consumed.Load())
}

// historyRun is one run.
type historyRun struct {
	historyKind
	t       *testing.T
	rec     *testenv.Run
	seed    uint64
	virtual bool
	rnd     *rand.Rand // of the schedule
	tm      pocketmq.Timings
	begin   time.Time
	cluster *pocketmq.Cluster
	dirs    map[int64]string
	members []int64
	byAddr  map[netip.AddrPort]int64
	state   faultState
	changer *operator
	others  otherGroups
	senders sync.WaitGroup
	stop    context.CancelFunc // of the senders

	namesKilled atomic.Bool // the first name server is down
	unrouted    sync.Map    // the time of that kill, by running master that was missing from a route

	mu       sync.Mutex // guards the rest
	h        history.History
	complete bool // h has been judged, and takes no more entries
}

func newHistoryRun(t *testing.T, kind historyKind, rec *testenv.Run, virtual bool) *historyRun {
	r := &historyRun{
		historyKind: kind, t: t, rec: rec, seed: rec.Seed, virtual: virtual, rnd: rand.New(rand.NewPCG(rec.Seed, 0)),
		dirs: make(map[int64]string), byAddr: make(map[netip.AddrPort]int64), tm: pocketmq.DefaultTimings(),
	}
	r.others.down, r.others.outside = make(map[string]bool), make(map[string]*pocketmq.Broker)
	for id := range int64(1 + kind.slaves) {
		r.members = append(r.members, id)
	}
	if !virtual {
		r.tm = mqtest.Fast()
		r.tm.LeaseRenew, r.tm.LeaseExpire = 100*time.Millisecond, time.Second
		r.tm.HAHeartbeat, r.tm.HAHousekeeping, r.tm.HARedial = 200*time.Millisecond, time.Second, 200*time.Millisecond
		r.tm.ReplicationTimeout, r.tm.SlaveSync = time.Second, 200*time.Millisecond
		r.tm.LockExpire, r.tm.LockClientLife = 2*time.Second, time.Second
		r.tm.ClientExpire = 2 * time.Second
	}
	return r
}

// pace scales d down outside of bubbles, where the timings are shorter.
func (r *historyRun) pace(d time.Duration) time.Duration {
	if r.virtual {
		return d
	}
	return d / 10
}

func (r *historyRun) run(sum *historySum) {
	r.t.Cleanup(r.saveIfFailed)
	defer sum.count(r.t)
	r.start()
	closed := false
	defer func() {
		if !closed { // a failed requirement
			r.closeOutside()
			_ = r.cluster.Close()
		}
	}()
	r.work()
	r.breakThings(sum)
	r.calm()
	r.settle()
	r.changer.checkAll()
	for _, id := range r.members {
		r.checkStore(id)
	}
	r.closeOutside()
	r.endMembers()
	r.read()
	r.judge(sum)
	if r.virtual && !r.t.Failed() {
		r.checkProgress()
	}
	require.NoError(r.t, r.cluster.Close(), r.what())
	closed = true
}

func (r *historyRun) what() string { return fmt.Sprintf("%s, seed %d", r.name, r.seed) }

func (r *historyRun) now() time.Duration { return time.Since(r.begin) }

func (r *historyRun) add(e history.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.complete {
		r.h = append(r.h, e)
	}
}

func (r *historyRun) start() {
	r.begin = time.Now()
	promise := r.promise
	promise.Ordered = []string{"ordered"}
	promise.Consumed = []string{"shared", "ordered", "popped"}
	if r.failover() && r.virtual {
		promise.Master = r.tm.LeaseExpire + 2*r.tm.LeaseRenew
	}
	r.add(history.Entry{Kind: history.Run, Text: r.what(), Promise: &promise})
	cfg := pocketmq.ClusterConfig{
		Groups: rig.Pair(r.slaves, r.config), Topics: map[string]int{historyTopic: historyQueues}, Timings: r.tm, OnEvent: r.happened, Logger: r.rec.Logger(),
	}
	cfg.NameServers = 1 + int(r.seed%3) // faults hit the first one
	if r.seed%4 == 0 {
		cfg.Topics = rig.JournaledTopics(cfg.Topics)
	}
	cfg.Groups[0].Config.CommitLogFileSize, cfg.Groups[0].Config.Topics, cfg.Topics = 64<<10, cfg.Topics, nil // other groups lack them
	cfg.Groups[0].Config.Retention = historyRetention
	if r.dir {
		cfg.Dir = r.t.TempDir()
	}
	if !r.virtual {
		cfg.Transport = pocketmq.TCP("127.0.0.1")
	}
	var err error
	r.cluster, err = pocketmq.StartCluster(r.t.Context(), cfg)
	require.NoError(r.t, err, r.what())
	for _, b := range r.brokers() {
		at, err := netip.ParseAddrPort(b.Addr())
		require.NoError(r.t, err)
		r.byAddr[at], r.dirs[b.ID()] = b.ID(), b.Dir()
	}
	if r.grows {
		require.NoError(r.t, errors.Join(r.addOther("broker-b", false), r.addOther("broker-c", true)), r.what())
	}
}

func (r *historyRun) happened(e pocketmq.Event) {
	if e, ok := e.(pocketmq.Elected); ok {
		id := int64(-1)
		_, err := fmt.Sscanf(e.Node, historyGroup+"/%d", &id)
		assert.NoError(r.t, err)
		r.add(history.Entry{Kind: history.Elected, At: e.Time.Sub(r.begin), Broker: id, Epoch: e.Epoch})
	}
}

// work starts the operator, producers and consumers.
func (r *historyRun) work() {
	ctx, stop := context.WithCancel(r.t.Context())
	r.stop, r.changer = stop, r.newOperator()
	r.senders.Go(func() { r.changer.work(ctx) })
	for i := range 3 {
		rnd := rand.New(rand.NewPCG(r.seed, uint64(1+i)))
		p, err := r.cluster.StartProducer(ctx, pocketmq.ProducerConfig{
			SendTimeout: r.pace(time.Duration(2+3*i) * time.Second), Retries: pocketmq.NoRetries,
		})
		require.NoError(r.t, err, r.what())
		r.senders.Go(func() { r.send(ctx, p, fmt.Sprint("p", i), rnd) })
	}
	p, err := r.cluster.StartProducer(ctx, pocketmq.ProducerConfig{SendTimeout: r.pace(3 * time.Second), Retries: pocketmq.NoRetries})
	require.NoError(r.t, err, r.what())
	r.senders.Go(func() { r.sendBursts(ctx, p, rand.New(rand.NewPCG(r.seed, 4))) })
	for _, id := range r.members {
		r.senders.Go(func() { r.insist(ctx, id) })
	}
	for _, group := range []string{"shared", "shared", "ordered", "popped"} {
		_, err := r.cluster.StartConsumer(ctx, pocketmq.ConsumerConfig{
			Group: group, Subscriptions: rig.All(historyTopic), From: pocketmq.FromFirstOffset, Orderly: group == "ordered", Pop: group == "popped",
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				for _, m := range msgs {
					r.add(history.Entry{Kind: history.Got, At: r.now(), Who: group, Body: string(m.Body), Queue: m.Queue.QueueID, Offset: m.QueueOffset})
				}
				return nil
			},
		})
		require.NoError(r.t, err, r.what())
	}
}

// send sends messages one after the other until ctx ends.
func (r *historyRun) send(ctx context.Context, p *pocketmq.Producer, who string, rnd *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		m := rig.Text(historyTopic, "%s-%d", who, n)
		m.NoWait = rnd.IntN(8) == 0
		q := rig.Queue(historyTopic, historyGroup, rnd.IntN(historyQueues))
		pause := r.pace(time.Duration(rnd.Int64N(int64(200 * time.Millisecond))))
		if !r.sendOne(ctx, p, who, q, m) {
			pause *= 3
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// sendBursts lets concurrent senders share requests until ctx ends. Some bursts are on a slow link,
// so that faults find them in flight.
func (r *historyRun) sendBursts(ctx context.Context, p *pocketmq.Producer, rnd *rand.Rand) {
	for n := 0; ctx.Err() == nil; n++ {
		q := rig.Queue(historyTopic, historyGroup, rnd.IntN(historyQueues))
		r.cluster.Links().Delay(p.ClientID(), historyGroup, r.pace([]time.Duration{time.Millisecond, 300 * time.Millisecond}[rnd.IntN(2)]))
		rig.SendConcurrently(func(i int) {
			who := fmt.Sprint("burst", i)
			r.sendOne(ctx, p, who, q, rig.Text(historyTopic, "%s-%d", who, n))
		})
		select {
		case <-time.After(r.pace(time.Duration(rnd.Int64N(int64(2 * time.Second))))):
		case <-ctx.Done():
		}
	}
}

// sendOne adds a send to the history, and reports whether it was acknowledged.
func (r *historyRun) sendOne(ctx context.Context, p *pocketmq.Producer, who string, q pocketmq.MessageQueue, m *pocketmq.Message) bool {
	e := history.Entry{Kind: history.Send, At: r.now(), Who: who, Body: string(m.Body), Queue: q.QueueID, NoWait: m.NoWait, Outcome: history.Failed}
	res, err := p.SendTo(context.WithoutCancel(ctx), q, m)
	e.Until = r.now()
	if res != nil {
		e.Outcome, e.Offset = history.Stored, res.QueueOffset
		host, position, perr := message.ParseOffsetMsgID(res.OffsetMsgID)
		if assert.NoError(r.t, perr) {
			e.Position, e.Broker = position, r.byAddr[host]
		}
	}
	if err == nil {
		e.Outcome = history.Acknowledged
	} else {
		e.Text = err.Error()
	}
	r.add(e)
	return err == nil
}

// calm removes all faults, and waits for the first acknowledgement after that.
func (r *historyRun) calm() {
	r.mend()
	limit := time.Now().Add(r.slack(time.Minute))
	for _, b := range r.brokers() { // a store needs a while to notice that its disk is healthy
		for b.Status().Err != nil && time.Now().Before(limit) {
			time.Sleep(r.pace(100 * time.Millisecond))
		}
	}
	e := history.Entry{Kind: history.Quiet, At: r.now()}
	limit = time.Now().Add(r.slack(3 * time.Minute))
	for n := 0; e.Until == 0 && time.Now().Before(limit); n++ {
		if r.probe(n) {
			e.Until = r.now()
			break
		}
		time.Sleep(r.tm.LeaseRenew / 10)
	}
	r.add(e)
	// The producers notice, too.
	time.Sleep(r.pace(5 * time.Second))
	r.stop()
	r.senders.Wait()
}

func (r *historyRun) slack(d time.Duration) time.Duration {
	if r.virtual {
		return d
	}
	return d/10 + 30*time.Second
}

// probe sends a message to the current master, bypassing routes and producers.
func (r *historyRun) probe(n int) bool {
	for _, b := range r.brokers() {
		if b.Status().Writable && r.sendStraight(b, "probe", n, false) {
			return true
		}
	}
	return false
}

// insist sends to one member until ctx ends, whatever its role, as a client with stale routes does.
// Producers leave a former master too soon to see its response.
func (r *historyRun) insist(ctx context.Context, id int64) {
	for n := 0; ctx.Err() == nil; n++ {
		r.sendStraight(r.cluster.Broker(historyGroup, id), fmt.Sprint("stale", id), n, n%2 == 0)
		select {
		case <-time.After(r.pace(500 * time.Millisecond)):
		case <-ctx.Done():
		}
	}
}

// sendStraight sends a message to a member, and reports whether it was acknowledged.
func (r *historyRun) sendStraight(b *pocketmq.Broker, who string, n int, noWait bool) bool {
	ctx, cancel := context.WithTimeout(r.t.Context(), r.tm.LeaseRenew)
	defer cancel()
	conn, err := r.cluster.Transport().DialBroker(ctx, protocol.Dial{Node: who, Addr: b.Addr()})
	if err != nil {
		return false
	}
	defer conn.Close()
	e := history.Entry{Kind: history.Send, At: r.now(), Who: who, Body: fmt.Sprint(who, "-", n), NoWait: noWait, Outcome: history.Failed, Broker: b.ID()}
	resp, err := conn.SendMessage(ctx, &protocol.SendMessageRequest{
		ProducerGroup: who, Topic: historyTopic, Body: []byte(e.Body), BornTime: time.Now(), Properties: fmt.Sprintf("WAIT\x01%t\x02", !noWait),
	})
	e.Until = r.now()
	if resp != nil {
		e.Outcome, e.Offset = history.Stored, resp.QueueOffset
		_, e.Position, _ = message.ParseOffsetMsgID(resp.MsgID)
	}
	if err == nil {
		e.Outcome = history.Acknowledged
	} else {
		e.Text = err.Error()
	}
	r.add(e)
	return err == nil
}

// settle waits until all members have the same log, and consumers have reached its end.
func (r *historyRun) settle() {
	limit := time.Now().Add(r.slack(5 * time.Minute))
	for why := r.unsettled(); why != ""; why = r.unsettled() {
		if time.Now().After(limit) {
			r.add(history.Entry{Kind: history.Fault, At: r.now(), Text: "never settled: " + why})
			r.t.Errorf("%s: never settled: %s", r.what(), why)
			return
		}
		time.Sleep(r.pace(time.Second))
	}
}

// unsettled describes what has not settled yet, or returns "".
func (r *historyRun) unsettled() string {
	end := int64(-1)
	for _, b := range r.brokers() {
		st := b.Status()
		if st.Err != nil {
			return fmt.Sprintf("member %d: %v", b.ID(), st.Err)
		}
		if end < 0 {
			end = st.WrittenPosition
		}
		if st.WrittenPosition != end || st.DispatchedPosition != end {
			return fmt.Sprintf("member %d is %v, has written %d and dispatched %d, another one has %d; its master: %v", b.ID(), st.Role, st.WrittenPosition, st.DispatchedPosition, end, st.Master.Err)
		}
	}
	for _, group := range []string{"shared", "ordered", "popped"} {
		for _, b := range r.brokers() {
			if b.Role() != pocketmq.RoleMaster {
				continue
			}
			g, _ := b.Group(group)
			n := 0
			for _, q := range g.Queues {
				if q.Queue.Topic == historyTopic {
					n++
				}
				if q.Lag > 0 {
					return fmt.Sprintf("group %s lags in %v: %d of %d committed", group, q.Queue, q.Committed, q.Max)
				}
			}
			if n < historyQueues {
				return fmt.Sprintf("group %s is known in %d queues", group, n)
			}
		}
	}
	return ""
}

func (r *historyRun) checkStore(id int64) {
	assert.NoError(r.t, r.cluster.Broker(historyGroup, id).Check(context.WithoutCancel(r.t.Context())), "%s: store of member %d", r.what(), id)
}

// endMembers stops all members: half of them as a crash would.
func (r *historyRun) endMembers() {
	for _, id := range r.members {
		if (r.seed+uint64(id))%2 == 0 {
			assert.NoError(r.t, r.cluster.Kill(historyGroup, id), r.what())
		} else {
			assert.NoError(r.t, r.cluster.Broker(historyGroup, id).Close(), r.what())
		}
	}
}

// read reads the logs of all members from their directories.
func (r *historyRun) read() {
	codec := message.NewCodec()
	defer codec.Close()
	for _, id := range r.members {
		s, err := store.Open(store.Config{
			Dir: r.dirs[id], Cluster: "DefaultCluster", Broker: historyGroup, ID: id, Throwaway: !r.dir, Retention: -1, MinFreeBytes: -1,
		})
		require.NoError(r.t, err, "%s: member %d", r.what(), id)
		at := s.Positions()
		e := history.Entry{Kind: history.Member, Broker: id, Offset: at.Min, Position: at.Written}
		if err := errors.Join(s.Err(), s.Check(context.Background())); err != nil {
			e.Text = err.Error()
		}
		r.add(e)
		for next := at.Min; next <= at.Written; {
			b, err := s.ReadLog(next, 1<<20)
			require.NoError(r.t, err, r.what())
			for i, rec := range b.Records {
				m, err := codec.DecodeExt(rec, historyGroup, historyTopic)
				if err != nil || m.Topic != historyTopic {
					continue
				}
				r.add(history.Entry{
					Kind: history.Record, Broker: id, Position: b.First + int64(i), Epoch: b.Epoch, Queue: m.Queue.QueueID, Offset: m.QueueOffset,
					Body: string(m.Body), From: r.byAddr[m.StoreHost],
				})
			}
			next = b.Last() + 1
		}
		require.NoError(r.t, s.Kill(), r.what())
	}
}

// checkProgress starts the members again. It follows read, because it lets retention delete the logs.
func (r *historyRun) checkProgress() {
	for _, id := range r.members {
		require.NoError(r.t, r.cluster.Restart(r.t.Context(), historyGroup, id), r.what())
	}
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	_, err := r.cluster.WaitInSync(ctx, historyGroup)
	require.NoError(r.t, err, r.what())
	for _, name := range r.others.names { // or retention and admin calls would wait for it
		if outside := r.others.outside[name]; outside != nil {
			require.NoError(r.t, r.startOutside(name, outside.Dir()), r.what())
			defer r.others.outside[name].Close()
		}
	}
	groups := []string{"shared", "ordered", "popped"}
	rig.ProgressPhase{Cluster: r.cluster, Running: groups, Topic: historyTopic, Retention: historyRetention}.Run(r.t, r.rec)
}

// judge checks the history and adds it to sum.
func (r *historyRun) judge(sum *historySum) {
	if r.virtual {
		synctest.Wait()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	wrong := history.Check(r.h)
	r.complete = true
	for _, e := range r.h {
		switch {
		case e.Kind == history.Fault:
			sum.faults.Add(1)
		case e.Kind == history.Elected:
			sum.elections.Add(1)
		case e.Kind == history.Got:
			sum.consumed.Add(1)
		case e.Kind == history.Send && e.Outcome == history.Acknowledged:
			sum.acknowledged.Add(1)
		case e.Kind == history.Send && e.Outcome == history.Stored:
			sum.stored.Add(1)
		case e.Kind == history.Send:
			sum.failed.Add(1)
		}
	}
	if len(wrong) > 0 {
		r.t.Errorf("%s: %s", r.what(), strings.Join(wrong, "\n\t"))
	}
}

// saveIfFailed keeps the sends and deliveries next to the record, which has the faults.
func (r *historyRun) saveIfFailed() {
	if r.t.Failed() {
		r.mu.Lock()
		defer r.mu.Unlock()
		path, err := r.h.Save(filepath.Split(r.rec.Path() + ".jsonl"))
		r.rec.Op("save the history in %s: %v", path, err)
		r.t.Logf("the history is in %s (%v)", path, err)
	}
}
