package rig

import (
	"context"
	"flag"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cluster/clusterwait"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/remoting"
)

// Rounds returns the number of repeats: n in a long run without -race, else a fifth of it.
func Rounds(n int) int {
	if RaceDetector || !testenv.Long() {
		return max(1, n/5)
	}
	return n
}

// Bubble runs f in a synctest bubble in parallel with other tests: time is virtual and starts at
// the same instant everywhere.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, f)
}

// InBubbles is bubble over memory and over frames on pipes.
func InBubbles(t *testing.T, f func(t *testing.T, over pocketmq.Transport)) {
	t.Helper()
	t.Parallel()
	t.Run("memory", func(t *testing.T) { Bubble(t, func(t *testing.T) { f(t, pocketmq.InMemory()) }) })
	t.Run("frames", func(t *testing.T) {
		Bubble(t, func(t *testing.T) { f(t, remoting.NewTransport("127.0.0.1", pipenet.New())) })
	})
}

func EachInBubble[T any](t *testing.T, cases map[string]T, f func(*testing.T, T)) {
	t.Parallel()
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) { Bubble(t, func(t *testing.T) { f(t, tc) }) })
	}
}

// Run starts a cluster that mqtest checks and closes when the test ends. In a
// bubble it has RocketMQ's timings.
func Run(t testing.TB, cfg pocketmq.ClusterConfig) *pocketmq.Cluster {
	t.Helper()
	return mqtest.Run(testenv.Size[testing.TB](quickLeakCheck{t}, t), over(t, cfg))
}

type quickLeakCheck struct{ testing.TB }

func (t quickLeakCheck) Context() context.Context {
	return context.WithValue(t.TB.Context(), clusterwait.BubbleFindsLeaks{}, true)
}

// TransportFlag is the transport of test clusters that set none.
var TransportFlag = flag.String("transport", "memory", "transport of test clusters: memory, frames on pipes, or tcp (then tests in virtual time are skipped)")

// over gives a cluster without a transport that of the flag.
func over(t testing.TB, cfg pocketmq.ClusterConfig) pocketmq.ClusterConfig {
	if cfg.Transport != nil {
		return cfg
	}
	switch *TransportFlag {
	case "pipes":
		cfg.Transport = remoting.NewTransport("127.0.0.1", pipenet.New())
	case "tcp":
		if virtual := time.Now().Year() == 2000; virtual {
			t.Skip("a bubble's time stands still while a goroutine waits for a socket")
		}
		cfg.Transport = pocketmq.TCP("127.0.0.1")
	case "memory":
	default:
		t.Fatalf("-transport is memory, pipes or tcp, not %q", *TransportFlag)
	}
	return cfg
}

// SkipUnlessMemory ends a test that is about clusters in memory.
func SkipUnlessMemory(t testing.TB, why string) {
	t.Helper()
	if *TransportFlag != "memory" {
		t.Skip(why)
	}
}

// StartCluster is pocketmq.StartCluster over the transport of the flag.
func StartCluster(ctx context.Context, t testing.TB, cfg pocketmq.ClusterConfig) (*pocketmq.Cluster, error) {
	t.Helper()
	return pocketmq.StartCluster(ctx, over(t, cfg))
}

// Links are what can be broken between the members of c.
func Links(t testing.TB, c *pocketmq.Cluster) *pocketmq.MemoryNetwork {
	t.Helper()
	require.NotNil(t, c.Links(), "a custom transport has no links")
	return c.Links()
}

// Stop checks the brokers of c that still run, then closes it.
func Stop(t testing.TB, c *pocketmq.Cluster) {
	t.Helper()
	Check(t, c)
	assert.NoError(t, c.Close(), "close")
}

// Check runs Check on every broker of c that still runs.
func Check(t testing.TB, c *pocketmq.Cluster) {
	t.Helper()
	for b := range c.Brokers() {
		if err := b.Check(context.Background()); err != nil {
			assert.ErrorIs(t, err, pocketmq.ErrClosed, "check of %s", b.Name())
		}
	}
}

// SleepUntil waits until at, and then until all other goroutines have done what is due at that
// instant. Only in a bubble.
func SleepUntil(at time.Time) {
	time.Sleep(time.Until(at))
	synctest.Wait()
}

// SkipUnlessLong is for a test that needs a large size.
func SkipUnlessLong(t *testing.T) {
	if !testenv.Long() {
		t.Skip("it needs a large size: set POCKETMQ_LONG=1")
	}
}

// RequireWithin repeats a check until it returns nil. Only in a bubble.
func RequireWithin(t *testing.T, limit time.Duration, complaint string, check func() error) {
	t.Helper()
	deadline := time.Now().Add(limit)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			t.Fatalf("%s after %v without faults: %v", complaint, limit, err)
		}
		time.Sleep(10 * time.Second)
	}
}

func CrashAndRestart(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Kill("broker-a", 0))
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
}

// BackUp returns the directory of a new backup.
func BackUp(t *testing.T, c *pocketmq.Cluster) string {
	dir := filepath.Join(t.TempDir(), "backups", "new")
	require.NoError(t, c.Backup(t.Context(), dir))
	return dir
}

func RunDurable(t *testing.T, groups []pocketmq.BrokerGroup) *pocketmq.Cluster {
	return Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
}

func Pick[T any](rng *rand.Rand, from []T) T { return from[rng.IntN(len(from))] }

func ErrorOf[T any](_ T, err error) error { return err }
