package mqtest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"reflect"
	"runtime/pprof"
	"sync/atomic"
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/node/startopt"
	"github.com/pocketmq/pocketmq/internal/rocketmq/apache"
	"github.com/pocketmq/pocketmq/store"
)

// clusterLabel is the pprof label that a cluster puts on its goroutines. The cluster takes
// its value from StartCluster's ctx.
const clusterLabel = "pocketmq-cluster"

// Run starts a cluster that is closed when the test ends. If the cluster does not start,
// Run fails the test immediately.
//
// After the test and its later-registered cleanups have finished, Run does the following:
//
//   - It verifies each broker's store. It reopens the store of a killed or closed broker,
//     unless its directory was deleted. A test that corrupts a store on purpose should use
//     [pocketmq.StartCluster] instead.
//   - It closes the cluster, if the test has not.
//   - It reports link rules and faults that match no node (see
//     [pocketmq.Cluster.CheckFaults]).
//   - It reports goroutines that the cluster has leaked. It recognizes them by a pprof
//     label and by their start in this module. Goroutines of other clusters, the test or
//     other libraries do not count.
//
// It also prints [pocketmq.Cluster.Warnings], including those from before a Reset. They do not
// fail the test. If you deploy on Apache RocketMQ, set cfg.Strict.
//
// Any problem fails the test, including ErrHandlersRunning or another error from Close. A
// failed test prints the last 1,000 lines of the cluster's log, at debug level. cfg.Logger,
// if set, also gets the log.
//
// A panic in a handler goes to t.Log with its stack, unless the client has its own Logger.
// It does not fail the test: the message is retried, as in production.
//
// If cfg.Timings is zero, Run uses [Fast], or RocketMQ's defaults in a testing/synctest
// bubble. If it is partly set, the other fields get RocketMQ's defaults. See Fast for how
// to change a single timing.
//
// The environment variable POCKETMQ_STRICT=true sets cfg.Strict, and POCKETMQ_CHAOS turns on
// [Chaos]. If the cluster refuses that, as with cfg.Dir, the test fails unless it calls Chaos with "off".
//
// Run may be called several times, from parallel tests and from benchmarks. In a bubble,
// pass the bubble's own t. Run refuses a TCP transport there.
func Run(t testing.TB, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
	t.Helper()
	if reflect.ValueOf(cfg.Timings).IsZero() && !clusterwait.InBubble() {
		cfg.Timings = Fast()
	}
	if tr, ok := cfg.Transport.(interface{ OverTCP() bool }); ok && tr.OverTCP() && clusterwait.InBubble() {
		t.Fatalf("mqtest: TCP does not work in a synctest bubble, whose time stands still while a goroutine waits for a socket: " +
			"leave ClusterConfig.Transport unset, or run the test in real time")
	}
	cfg.Strict = strictFromEnvironment(t) || cfg.Strict
	log, panics := &logTail{}, &panicLog{t: t, seen: make(map[string]bool)}
	t.Cleanup(panics.close) // runs after finish
	cfg.Logger = clusterwait.Observe(log.logger(cfg.Logger), panics.print)
	r := &run{cfg: cfg, log: log, label: rand.Text()}

	var err error
	// pprof.Do removes the label from the test's goroutine when StartCluster returns.
	pprof.Do(t.Context(), pprof.Labels(clusterLabel, r.label), func(ctx context.Context) {
		observed := startopt.With(ctx, func(o *startopt.Options) {
			o.Warnings = &r.warnings
			o.ChaosSet = &r.chaosSet
		})
		r.cluster, err = pocketmq.StartCluster(observed, cfg)
	})
	if err != nil {
		t.Errorf("mqtest: %v", err)
		r.checkGoroutines(t)
		r.showLog(t)
		t.FailNow()
	}
	t.Cleanup(func() {
		t.Helper()
		r.finish(t)
	})
	r.chaosFromEnvironment(t)
	return r.cluster
}

// run is one call of Run.
type run struct {
	cfg      pocketmq.ClusterConfig
	cluster  *pocketmq.Cluster
	log      *logTail
	label    string          // value of clusterLabel
	warnings apache.Recorder // also those that a Reset has cleared
	chaosSet atomic.Bool     // a SetChaos has succeeded
}

func (r *run) finish(t testing.TB) {
	t.Helper()
	ctx := context.WithoutCancel(t.Context()) // t.Context is cancelled before cleanups run
	setting := r.cluster.Chaos().Setting
	if setting != "off" {
		_ = r.cluster.SetChaos(ctx, "off") // it waits for a restart, and fails only after Close
	}
	for b := range r.cluster.Brokers() {
		if err := r.checkStore(ctx, b); err != nil {
			t.Errorf("mqtest: check the store of broker %s in directory %s: %v", b.Name(), b.Dir(), err)
		}
	}
	if err := r.cluster.Close(); err != nil {
		t.Errorf("mqtest: close: %v", err)
	}
	if err := r.cluster.CheckFaults(); err != nil {
		t.Errorf("mqtest: a fault had no effect: %v", err)
	}
	r.checkGoroutines(t)
	r.showLog(t)
	r.showWarnings(t)
	r.showChaos(t, setting)
}

func (r *run) showWarnings(t testing.TB) {
	t.Helper()
	for _, text := range r.warnings.Texts() {
		if t.Failed() || testing.Verbose() {
			t.Logf("mqtest: warning: %s", text)
		} else { // the log of a passed test is not shown
			fmt.Fprintf(os.Stderr, "%s: mqtest: warning: %s\n", t.Name(), text)
		}
	}
}

// checkStore verifies a broker's store, through the broker when it runs.
func (r *run) checkStore(ctx context.Context, b *pocketmq.Broker) error {
	err := b.Check(ctx)
	if !errors.Is(err, pocketmq.ErrClosed) {
		return err
	}
	if _, err := os.Stat(b.Dir()); errors.Is(err, os.ErrNotExist) {
		return nil // the test's own Close has removed an ephemeral directory
	}
	name := cmp.Or(r.cfg.Name, "DefaultCluster")
	s, err := store.Open(store.Config{
		Dir: b.Dir(), Cluster: name, Broker: b.Name(), ID: b.ID(), Throwaway: r.cfg.Dir == "", Logger: r.cfg.Logger,
		Retention: -1, MinFreeBytes: -1, // a check deletes nothing
	})
	if err != nil {
		return fmt.Errorf("reopen after the broker stopped: %w", err)
	}
	// Kill rather than Close, so that the directory still needs recovery if the test uses
	// it again.
	return errors.Join(s.Check(ctx), s.Kill())
}

func (r *run) checkGoroutines(t testing.TB) {
	t.Helper()
	if t.Context().Value(clusterwait.BubbleFindsLeaks{}) != nil && clusterwait.InBubble() {
		return
	}
	if left := goroutinesLeft(r.label); len(left) > 0 {
		n, text := 0, ""
		for _, g := range left {
			n += g.count
			text += fmt.Sprintf("\n%d of:\n%s", g.count, g.stack)
		}
		t.Errorf("mqtest: %d goroutines of the cluster are left after Close:%s", n, text)
	}
}

func (r *run) showLog(t testing.TB) {
	t.Helper()
	if !t.Failed() {
		return
	}
	text, kept, total := r.log.last()
	t.Logf("mqtest: the last %d of %d log lines of the cluster:\n%s", kept, total, text)
}
