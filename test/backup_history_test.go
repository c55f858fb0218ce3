package pocketmq_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// TestBackupHistories takes backups at random moments of a workload with every kind of state,
// while retention and compaction run and members of one broker group fail. It opens each backup
// and looks for all that was confirmed before it.
func TestBackupHistories(t *testing.T) {
	t.Parallel()
	testenv.Histories(t, testenv.Seeds(1, testenv.Size(3, 6)), runBackupHistory)
}

// confirmed is what a backup must hold. The maps of messages are keyed by body.
type confirmed struct {
	sent    map[string]bool // to T, at once or by a timer, a delay level or a transaction
	acked   map[string]bool // by the POP group
	values  map[string]int  // the table's keys have this version or a later one
	offsets map[pocketmq.MessageQueue]int64
}

type backupHistory struct {
	t   *testing.T
	rec *testenv.Run
	cfg pocketmq.ClusterConfig
	c   *pocketmq.Cluster

	mu sync.Mutex // guards the rest
	confirmed
	ackTried map[string]bool
}

func (h *backupHistory) note(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func commitAll(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
	return pocketmq.TransactionCommit, nil
}

func runBackupHistory(t *testing.T, rec *testenv.Run) {
	members := int64(rec.Seed%3) + 1
	stored := pocketmq.BrokerConfig{CommitLogFileSize: 8 << 10, MinFreeBytes: -1, TransactionMaxChecks: 1000, Retention: 5 * time.Second, KeepUnconsumed: true}
	failing := stored
	failing.Failover = members == 3
	if members > 1 {
		failing.Replication = pocketmq.SyncReplication
	}
	h := &backupHistory{t: t, rec: rec, ackTried: map[string]bool{}, confirmed: confirmed{sent: map[string]bool{}, acked: map[string]bool{}, values: map[string]int{}}}
	h.cfg = pocketmq.ClusterConfig{
		Logger: rec.Logger(), Dir: t.TempDir(), Topics: map[string]int{"T": 2, "relayed": 1, "filler": 1}, CompactedTopics: map[string]int{"KV": 1},
		Groups: append(rig.Pair(int(members-1), failing), pocketmq.BrokerGroup{Name: "broker-b", Config: stored}),
		Timings: pocketmq.Timings{
			TransactionScan: 5 * time.Second, TransactionImmunity: 5 * time.Second, Compaction: 5 * time.Second,
			DelayLevels: []time.Duration{time.Second, 10 * time.Second},
		},
	}
	h.c = rig.Run(t, h.cfg)
	end := time.Now().Add(40 * time.Second)
	var wg sync.WaitGroup
	defer wg.Wait()
	actor := func(n uint64, most int, step func(*rand.Rand, int)) {
		rng := rand.New(rand.NewPCG(rec.Seed, n))
		wg.Go(func() {
			for i := 0; time.Now().Before(end); i++ {
				pauseOnGrid(rng, most)
				step(rng, i)
			}
		})
	}
	h.startRelay(h.c)
	rig.Consumer(t, h.c, pocketmq.ConsumerConfig{Group: "stopped", Subscriptions: rig.All("T", "relayed"), Handler: new(rig.Inbox).Handler("")}).Close()
	actor(1, 1, h.pop())
	actor(2, 1, h.send())
	actor(3, 2, h.put())
	faults := stateHistory{t: t, rec: rec, c: h.c, members: members, failover: failing.Failover}
	actor(4, 16, func(rng *rand.Rand, _ int) { faults.fault(rng) })
	actor(5, 24, func(*rand.Rand, int) { h.backUp(&wg) })
}

// startRelay starts a consumer whose offsets imply messages on the other broker group.
func (h *backupHistory) startRelay(c *pocketmq.Cluster) {
	p := rig.Producer(h.t, c, pocketmq.ProducerConfig{})
	rig.Consumer(h.t, c, pocketmq.ConsumerConfig{
		Group: "relay", From: pocketmq.FromFirstOffset, Subscriptions: rig.All("T"),
		Handler: func(ctx context.Context, msgs []*pocketmq.MessageExt) error {
			_, err := p.SendTo(ctx, rig.Queue("relayed", "broker-b", 0), rig.Text("relayed", "%s", msgs[0].Body))
			return err
		},
	})
}

func (h *backupHistory) send() func(*rand.Rand, int) {
	p := rig.Producer(h.t, h.c, pocketmq.ProducerConfig{Group: "shop", Retries: -1, CheckTransaction: commitAll})
	return func(rng *rand.Rand, i int) {
		ctx := h.t.Context()
		_, _ = p.Send(ctx, &pocketmq.Message{Topic: "filler", Body: make([]byte, 2000)})
		for n := range 3 {
			m, send := rig.Text("T", "%d-%d", i, n), p.Send
			switch rng.IntN(6) {
			case 0:
				m.Delay = time.Duration(1+rng.IntN(30)) * time.Second
			case 1:
				m.DelayLevel = 1 + rng.IntN(2)
			case 2:
				send = func(ctx context.Context, m *pocketmq.Message) (*pocketmq.SendResult, error) {
					return p.SendInTransaction(ctx, m, func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
				}
			}
			_, err := send(ctx, m)
			h.rec.Op("send %s with delay %v, level %d: %v", m.Body, m.Delay, m.DelayLevel, err)
			if err == nil {
				h.note(func() { h.sent[string(m.Body)] = true })
			}
		}
	}
}

func backupPopper() pocketmq.SimpleConsumerConfig {
	return pocketmq.SimpleConsumerConfig{Group: "pop", From: pocketmq.FromFirstOffset, Subscriptions: rig.All("T")}
}

func (h *backupHistory) pop() func(*rand.Rand, int) {
	co, err := h.c.StartSimpleConsumer(h.t.Context(), backupPopper())
	require.NoError(h.t, err)
	return func(rng *rand.Rand, _ int) {
		ctx, cancel := context.WithTimeout(h.t.Context(), 5*time.Second)
		defer cancel()
		msgs, _ := co.Receive(ctx, 3, 10*time.Second)
		for _, m := range msgs {
			if rng.IntN(3) > 0 {
				h.note(func() { h.ackTried[string(m.Body)] = true })
				err := co.Ack(ctx, m)
				h.rec.Op("acknowledge %s: %v", m.Body, err)
				if err == nil {
					h.note(func() { h.acked[string(m.Body)] = true })
				}
			}
		}
	}
}

func (h *backupHistory) put() func(*rand.Rand, int) {
	table, err := h.c.StartTable(h.t.Context(), pocketmq.TableConfig{Topic: "KV"})
	require.NoError(h.t, err)
	return func(rng *rand.Rand, version int) {
		key := fmt.Sprint(rng.IntN(1 + rng.IntN(12)))
		err := table.Put(h.t.Context(), key, fmt.Append(nil, version))
		h.rec.Op("put %s = %d: %v", key, version, err)
		if err == nil {
			h.note(func() { h.values[key] = version })
		}
	}
}

func (h *backupHistory) backUp(checks *sync.WaitGroup) {
	var before confirmed
	h.note(func() {
		before = confirmed{sent: maps.Clone(h.sent), acked: maps.Clone(h.acked), values: maps.Clone(h.values)}
	})
	cfg, healthy := h.cfg, h.c.Master("broker-b")
	status, _ := healthy.Group("relay")
	before.offsets = make(map[pocketmq.MessageQueue]int64)
	for _, q := range status.Queues {
		if q.Queue.BrokerName == healthy.Name() && q.Queue.Topic == "T" {
			before.offsets[q.Queue] = q.Committed
		}
	}
	cfg.Dir = filepath.Join(h.t.TempDir(), "backup")
	cfg.Logger = cfg.Logger.With("backup", filepath.Base(filepath.Dir(cfg.Dir)))
	err := h.c.Backup(h.t.Context(), cfg.Dir)
	h.rec.Op("back up to %s: %v", cfg.Dir, err)
	if err != nil {
		assert.ErrorIs(h.t, err, pocketmq.ErrNotMaster)
		return
	}
	var ackTried map[string]bool
	h.note(func() { ackTried = maps.Clone(h.ackTried) })
	checks.Go(func() { h.check(cfg, before, ackTried) })
}

func (h *backupHistory) check(cfg pocketmq.ClusterConfig, before confirmed, ackTried map[string]bool) {
	t, ctx := h.t, h.t.Context()
	c, err := rig.StartCluster(ctx, t, cfg)
	require.NoError(t, err)
	defer os.RemoveAll(cfg.Dir)
	defer rig.Stop(t, c)

	offsets, _ := c.Admin().Offsets(ctx, "relay", "T") // fails if the group has none yet
	for q, offset := range before.offsets {
		assert.GreaterOrEqual(t, offsets[q], offset, q)
	}
	table, err := c.StartTable(ctx, pocketmq.TableConfig{Topic: "KV"})
	require.NoError(t, err)
	for key, version := range before.values {
		value, _ := table.Get(key)
		got, err := strconv.Atoi(string(value))
		assert.True(t, err == nil && got >= version, "key %s has %q, not %d", key, value, version)
	}

	rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: commitAll})
	h.startRelay(c)
	var stopped rig.Inbox
	rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "stopped", Subscriptions: rig.All("T", "relayed"), Handler: stopped.Handler("")})
	popper, err := c.StartSimpleConsumer(ctx, backupPopper())
	require.NoError(t, err)
	popped := make(map[string]bool)
	draining, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	for m, err := range popper.Messages(draining) {
		if err == nil {
			popped[string(m.Body)] = true
			assert.NoError(t, popper.Ack(ctx, m))
		}
	}

	arrivals := make(map[string]int)
	for _, a := range stopped.Arrivals() {
		arrivals[a.Msg.Topic+" "+string(a.Msg.Body)]++
	}
	for body := range before.sent {
		assert.Equal(t, 1, arrivals["T "+body], "deliveries of %s", body)
		assert.Positive(t, arrivals["relayed "+body], "%s was not relayed", body)
		assert.True(t, popped[body] || ackTried[body], "%s was not popped", body)
		assert.False(t, popped[body] && before.acked[body], "%s was popped after its acknowledgement", body)
	}
}
