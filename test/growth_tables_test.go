package pocketmq_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/testutil/pipenet"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/remoting"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// bytesWritten is what the process has passed to write calls so far; 0 except on Linux.
func bytesWritten() (n uint64) {
	text, _ := os.ReadFile("/proc/self/io")
	_, rest, _ := strings.Cut(string(text), "wchar:")
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// assertStepsAreLinear compares n steps with 10n. start prepares a cluster for that many
// and returns the step.
func assertStepsAreLinear(t *testing.T, n int, start func(t *testing.T, n int) (step func(name string))) {
	var allocated, written [2]uint64
	for i, n := range []int{n, 10 * n} {
		synctest.Test(t, func(t *testing.T) {
			step := start(t, n)
			synctest.Wait()
			before := bytesWritten()
			allocated[i] = bytesAllocatedBy(func() {
				for i := range n {
					step(growthName(i))
					synctest.Wait()
				}
			})
			written[i] = bytesWritten() - before
		})
	}
	assertLinear(t, "bytes allocated", allocated[0], allocated[1])
	assertLinear(t, "bytes written", written[0], written[1])
}

// growthName is long, so that a few entries make a large table.
func growthName(i int) string {
	return fmt.Sprintf("name-%0*d", growthSize(100, 5), i)
}

func growthTopics(n int) map[string]int {
	topics := make(map[string]int, n)
	for i := range n {
		topics[growthName(i)] = 4
	}
	return topics
}

func sendStep(t *testing.T, c *pocketmq.Cluster) func(topic string) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	return func(topic string) {
		_, err := p.Send(t.Context(), rig.Text(topic, "first"))
		require.NoError(t, err)
	}
}

// inEachLayout runs f for a lone broker and, with -growth.large, for a group with failover.
func inEachLayout(t *testing.T, f func(t *testing.T, groups []pocketmq.BrokerGroup)) {
	t.Run("lone", func(t *testing.T) { f(t, nil) })
	if *growthLarge {
		t.Run("failover", func(t *testing.T) {
			f(t, []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Replication: pocketmq.SyncReplication, Failover: true}}})
		})
	}
}

func TestGrowthOfFirstSends(t *testing.T) {
	assertStepsAreLinear(t, growthSize(50, 500), func(t *testing.T, n int) func(string) {
		return sendStep(t, rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: growthTopics(n)}))
	})
}

func TestGrowthOfCreatedTopics(t *testing.T) {
	inEachLayout(t, func(t *testing.T, groups []pocketmq.BrokerGroup) {
		assertStepsAreLinear(t, growthSize(30, 500), func(t *testing.T, _ int) func(string) {
			c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups})
			return func(topic string) {
				require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: topic, ReadQueues: 4}))
			}
		})
	})
}

func TestGrowthOfAutoCreatedTopics(t *testing.T) {
	inEachLayout(t, func(t *testing.T, groups []pocketmq.BrokerGroup) {
		assertStepsAreLinear(t, growthSize(30, 100), func(t *testing.T, _ int) func(string) {
			return sendStep(t, rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups}))
		})
	})
}

func TestGrowthOfDeletedTopics(t *testing.T) {
	inEachLayout(t, func(t *testing.T, groups []pocketmq.BrokerGroup) {
		assertStepsAreLinear(t, growthSize(30, 100), func(t *testing.T, n int) func(string) {
			c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups, Topics: growthTopics(n)})
			send := sendStep(t, c)
			for i := range n {
				send(growthName(i))
			}
			return func(topic string) { require.NoError(t, c.Admin().DeleteTopic(t.Context(), topic)) }
		})
	})
}

func TestGrowthOfStartedGroups(t *testing.T) {
	inEachLayout(t, func(t *testing.T, groups []pocketmq.BrokerGroup) {
		assertStepsAreLinear(t, growthSize(20, 100), func(t *testing.T, _ int) func(string) {
			c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Groups: groups, Topics: map[string]int{"T": 4}})
			return func(group string) {
				rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All("T"), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil }})
			}
		})
	})
}

func TestGrowthOfDeletedGroups(t *testing.T) {
	if !*growthLarge {
		t.Skip("needs -growth.large")
	}
	assertStepsAreLinear(t, 300, func(t *testing.T, n int) func(string) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}})
		sendStep(t, c)("T")
		for i := range n {
			co := rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: growthName(i), Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset,
				Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
			})
			synctest.Wait()
			require.NoError(t, co.Shutdown(t.Context()))
		}
		return func(group string) { require.NoError(t, c.Admin().DeleteGroup(t.Context(), group)) }
	})
}

// All creations wait for one registration at a time, which must serve them together.
func TestGrowthOfConcurrentlyCreatedTopics(t *testing.T) {
	for _, how := range []string{"by sends", "by an admin"} {
		t.Run(how, func(t *testing.T) {
			var allocated [2]uint64
			for i, n := range []int{growthSize(20, 100), growthSize(200, 1000)} {
				synctest.Test(t, func(t *testing.T) {
					c := rig.Run(t, pocketmq.ClusterConfig{Transport: remoting.NewTransport("127.0.0.1", pipenet.New())})
					p := rig.Producer(t, c, pocketmq.ProducerConfig{})
					c.Inject(pocketmq.Fault{Code: protocol.CodeGetRoute, Delay: time.Millisecond})
					c.Inject(pocketmq.Fault{Code: protocol.CodeRegisterBroker, Delay: 10 * time.Millisecond})
					allocated[i] = bytesAllocatedBy(func() {
						var all sync.WaitGroup
						for i := range n {
							all.Go(func() {
								if how == "by sends" {
									assert.NoError(t, startSend(t, t.Context(), p, rig.Text(growthName(i), "first")).wait().err)
								} else {
									assert.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: growthName(i), ReadQueues: 4}))
								}
							})
						}
						all.Wait()
					})
					assert.Zero(t, p.Status().Retried)
				})
			}
			assertLinear(t, "bytes allocated", allocated[0], allocated[1])
		})
	}
}
