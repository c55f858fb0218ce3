//go:build !race && !yield

package pocketmq_test

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// The limits are a little above the counts, which -v prints.
func TestFsyncsPerMessageDoNotRise(t *testing.T) {
	rig.SkipUnlessMemory(t, "over the wire, concurrent sends form other groups")
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as in TestCostPerMessageDoesNotRise
	pull, pop, lite, oneKey := durableMode{}, durableMode{pop: true}, durableMode{keys: 1000}, durableMode{keys: 1}
	for _, tc := range []struct {
		name     string
		mode     durableMode
		workload func(l *durableLoad, messages int) (fsyncs int)
		messages int
		limit    float64
	}{
		{"send-1", pull, (*durableLoad).sendAlone, 100, 1},
		{"send-8", pull, (*durableLoad).sendTogether, 400, 0.14},
		{"chain/pull", pull, (*durableLoad).chain, 100, 1},
		{"chain/pop", pop, (*durableLoad).chain, 100, 2.02},
		{"chain/lite", lite, (*durableLoad).chain, 100, 2.02},
		{"chain/lite-1", oneKey, (*durableLoad).chain, 100, 3},
		{"jobs/pull", pull, (*durableLoad).jobs, 400, 0.14},
		{"jobs/pop", pop, (*durableLoad).jobs, 400, 0.3},
		{"jobs/lite", lite, (*durableLoad).jobs, 400, 0.3},
		{"jobs/lite-1", oneKey, (*durableLoad).jobs, 100, 2.2},
		{"drain/pull", pull, (*durableLoad).drain, 4000, 0.002},
		{"drain/pop", pop, (*durableLoad).drain, 4000, 0.02},
		{"drain/lite", lite, (*durableLoad).drain, 4000, 0.03},
		{"drain/lite-1", oneKey, (*durableLoad).drain, 100, 2.02},
		{"drain/lite-16", durableMode{keys: 1000, members: 16}, (*durableLoad).drain, 4000, 0.1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fsyncs := tc.workload(startDurableLoad(t, tc.mode, tc.messages), tc.messages)
				perMessage := float64(fsyncs) / float64(tc.messages)
				t.Logf("%.3f fsyncs per message", perMessage)
				assert.LessOrEqual(t, perMessage, tc.limit)
			})
		})
	}
}

// Allocations stand for the CPU time, so that the result does not depend on the machine. bench/durable
// has the times. Members divide the keys, so their pops are smaller: TestFsyncsPerMessageDoNotRise limits
// the fsyncs of those.
func TestTheCostOfALiteMessageHardlyGrowsWithKeysOrMembers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as in TestCostPerMessageDoesNotRise
	messages := testenv.Size(10_000, 100_000)
	measure := func(mode durableMode) (perMessage cost, onDisk time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			l := startDurableLoad(t, mode, messages)
			l.sendAll(100, messages)
			require.NoError(t, l.c.SlowDisk("broker-a", 0, diskTime)) // nothing else takes virtual time
			began := time.Now()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			l.consumeWithAll()
			l.await(messages)
			runtime.ReadMemStats(&after)
			perMessage = cost{float64(after.Mallocs-before.Mallocs) / float64(messages), float64(after.TotalAlloc-before.TotalAlloc) / float64(messages)}
			onDisk = time.Since(began)
			t.Logf("%+v: %+v per message, %v on the disk", mode, perMessage, onDisk)
			require.NoError(t, l.c.SlowDisk("broker-a", 0, 0))
		})
		return perMessage, onDisk
	}
	base, baseOnDisk := measure(durableMode{keys: 1000})
	withKeys, keysOnDisk := measure(durableMode{keys: messages})
	withMembers, _ := measure(durableMode{keys: 1000, members: 16})
	assert.LessOrEqual(t, keysOnDisk, 2*baseOnDisk)
	for name, got := range map[string]cost{"keys": withKeys, "members": withMembers} {
		assert.LessOrEqual(t, got.allocations, 2*base.allocations, "allocations with many %s", name)
		assert.LessOrEqual(t, got.bytes, 2*base.bytes, "allocated bytes with many %s", name)
	}
}
