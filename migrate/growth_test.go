package migrate_test

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/migrate"
)

// maxGrowth limits the cost of a job to this many times that of a tenth.
const maxGrowth = 15

// job prepares work of a size, and returns the part to measure.
type job func(t testing.TB, size int) (work func())

// moveTopics migrates topics with four messages each. Each has an offset of its own consumer group,
// and of one that reads them all. That group has declared half of its subscriptions.
func moveTopics(t testing.TB, topics int) func() {
	cfg := pocketmq.ClusterConfig{Topics: make(map[string]int), Subscriptions: make(map[string][]string)}
	var msgs []*pocketmq.Message
	for i := range 4 * topics {
		msgs = append(msgs, &pocketmq.Message{Topic: fmt.Sprint("topic", i/4), Body: []byte("x")})
		cfg.Topics[msgs[i].Topic] = 1
	}
	for i := 0; i < topics; i += 2 {
		cfg.Subscriptions["all"] = append(cfg.Subscriptions["all"], fmt.Sprint("topic", i))
	}
	from, to := start(t, cfg), start(t, pocketmq.ClusterConfig{})
	from.publish(msgs...)
	for topic := range cfg.Topics {
		require.NoError(t, from.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: topic}))
		for _, group := range []string{topic, "all"} {
			require.NoError(t, from.Admin().SetOffset(t.Context(), group, pocketmq.MessageQueue{Topic: topic, BrokerName: "broker-a"}, 1))
		}
	}
	return func() {
		require.Len(t, from.moveTo(to).Topics, topics)
		require.NoError(t, from.Close())
		require.NoError(t, to.Close())
	}
}

// importOverHalf imports lines of which the target has every second.
func importOverHalf(t testing.TB, lines int) func() {
	var all, half strings.Builder
	for i := range lines {
		line := fmt.Sprintf(`{"topic":"orders","id":"%032X","body":"order %d"}`+"\n", i, i)
		all.WriteString(line)
		if i%2 == 0 {
			half.WriteString(line)
		}
	}
	to := start(t, orders(1))
	to.load(half.String(), migrate.ImportOptions{})
	return func() {
		n := int64(lines)
		require.Equal(t, count(n, n, n/2), counts(t, to.load(all.String(), migrate.ImportOptions{}), "orders").Messages)
		require.NoError(t, to.Close())
	}
}

// importTopics imports one line for each of many new topics.
func importTopics(t testing.TB, topics int) func() {
	var text strings.Builder
	for i := range topics {
		fmt.Fprintf(&text, `{"topic":"topic%d","slots":1,"id":"A","body":"x"}`+"\n", i)
	}
	to := start(t, pocketmq.ClusterConfig{})
	return func() {
		require.Len(t, to.load(text.String(), migrate.ImportOptions{}).Topics, topics)
		require.NoError(t, to.Close())
	}
}

// pieces returns at most 32 KiB for each read, as the command's input does.
type pieces struct{ io.Reader }

func (p pieces) Read(b []byte) (int, error) { return p.Reader.Read(b[:min(len(b), 32<<10)]) }

// refuseLine imports one bad line.
func refuseLine(t testing.TB, bytes int) func() {
	to, text := start(t, orders(1)), strings.Repeat("x", bytes)
	return func() {
		_, err := migrate.Import(t.Context(), to.endpoint(), pieces{strings.NewReader(text)}, migrate.ImportOptions{})
		require.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
	}
}

// cost is what the process spends on a job, brokers included.
type cost struct{ seconds, bytes, objects float64 }

// pair has the costs of a job and of a tenth of it.
type pair struct{ tenth, full cost }

func costOf(work func()) cost {
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	began := time.Now()
	work()
	elapsed := time.Since(began)
	runtime.ReadMemStats(&after)
	return cost{elapsed.Seconds(), float64(after.TotalAlloc - before.TotalAlloc), float64(after.Mallocs - before.Mallocs)}
}

// The test is not parallel, because it counts the allocations of the process.
func TestAllocationsGrowWithTheJob(t *testing.T) {
	for name, c := range map[string]struct {
		job
		size int
	}{"migrate": {moveTopics, 300}, "import": {importOverHalf, 5000}, "import topics": {importTopics, 300}} {
		t.Run(name, func(t *testing.T) {
			tenth, full := costOf(c.job(t, c.size/10)), costOf(c.job(t, c.size))
			assert.LessOrEqual(t, full.bytes/tenth.bytes, float64(maxGrowth), "bytes")
			assert.LessOrEqual(t, full.objects/tenth.objects, float64(maxGrowth), "objects")
		})
	}
}

// BenchmarkGrowth reports the cost of each job as a multiple of that of a tenth, and fails above
// maxGrowth. It alternates the two sizes, and takes the median of three pairs by time.
func BenchmarkGrowth(b *testing.B) {
	for _, c := range []struct {
		name string
		job
		size int
	}{{"migrate", moveTopics, 2000}, {"import", importOverHalf, 1_000_000}, {"line", refuseLine, 100 << 20}} {
		b.Run(c.name, func(b *testing.B) {
			var pairs [3]pair
			for b.Loop() {
				for i := range pairs {
					pairs[i].tenth, pairs[i].full = costOf(c.job(b, c.size/10)), costOf(c.job(b, c.size))
				}
			}
			slices.SortFunc(pairs[:], func(p, q pair) int {
				return cmp.Compare(p.full.seconds/p.tenth.seconds, q.full.seconds/q.tenth.seconds)
			})
			tenth, full := pairs[1].tenth, pairs[1].full
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(full.seconds, "s")
			b.ReportMetric(full.bytes/(1<<20), "MiB")
			for unit, ratio := range map[string]float64{"x_time": full.seconds / tenth.seconds, "x_bytes": full.bytes / tenth.bytes, "x_objects": full.objects / tenth.objects} {
				b.ReportMetric(ratio, unit)
				assert.LessOrEqual(b, ratio, float64(maxGrowth), unit)
			}
		})
	}
}
