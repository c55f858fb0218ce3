package pocketmq_test

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/disk/statefile"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// everyReader has the consumers that hold an offset in queue 0 of T. Each returns its client ID.
var everyReader = map[string]func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) string{
	"push": rig.WaysToRead["push"], "poll": rig.WaysToRead["poll"], "assigned": rig.WaysToRead["assigned"],
	"manual": func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) string {
		co := rig.StartPolling(t, c, in, pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, ManualCommit: true})
		require.NoError(t, co.Assign(t.Context(), rig.Queue("T", "broker-a", 0)))
		return co.ClientID()
	},
	"orderly": func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) string {
		return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Orderly: true, Handler: in.Handler("g")}).ClientID()
	},
	"broadcasting": func(t *testing.T, c *pocketmq.Cluster, in *rig.Inbox) string {
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Model: pocketmq.Broadcasting, From: pocketmq.FromFirstOffset, InstanceName: "other", Handler: new(rig.Inbox).Handler("other")}
		rig.Consumer(t, c, cfg)
		cfg.InstanceName, cfg.Handler = "this", in.Handler("g")
		return rig.Consumer(t, c, cfg).ClientID()
	},
}

var everyBrokerGroup = map[string][]pocketmq.BrokerGroup{
	"alone": rig.Pair(0, pocketmq.BrokerConfig{}), "pair": rig.Pair(1, pocketmq.BrokerConfig{}), "failover": rig.Pair(2, pocketmq.BrokerConfig{Failover: true}),
}

func recreateT(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Admin().DeleteTopic(t.Context(), "T"))
	require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
}

func TestAConsumerReadsANewQueueFromItsBeginning(t *testing.T) {
	t.Parallel()
	for reader, read := range everyReader {
		for layout, groups := range everyBrokerGroup {
			for _, how := range []string{"reset", "recreated", "recreated while disconnected"} {
				for _, n := range []int{3, 5, 9} { // shorter than the old queue, as long, and longer
					if layout != "alone" && n != 9 {
						continue
					}
					t.Run(fmt.Sprint(reader, "/", layout, "/", how, "/", n), func(t *testing.T) {
						rig.Bubble(t, func(t *testing.T) {
							c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}})
							var in rig.Inbox
							rig.FillT(t, c, 0, 5)
							id := read(t, c, &in)
							time.Sleep(time.Second)
							require.True(t, rig.EachOnce(t, &in, 5))
							if how == "recreated while disconnected" {
								rig.Links(t, c).Cut(id, "*")
								time.Sleep(time.Second)
							}
							if how == "reset" {
								require.NoError(t, c.Reset(t.Context()))
							} else {
								recreateT(t, c)
							}
							rig.FillT(t, c, 5, n)
							rig.Links(t, c).HealAll()
							time.Sleep(time.Minute)
							assert.True(t, rig.EachOnce(t, &in, 5+n))
						})
					})
				}
			}
		}
	}
}

// pollFor returns the bodies that co gets in some time.
func pollFor(t *testing.T, co *pocketmq.PullConsumer, d time.Duration) (bodies []string) {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	for m, err := range co.Messages(ctx) {
		if err == nil {
			bodies = append(bodies, string(m.Body))
		}
	}
	return bodies
}

// manualAtFive returns an assigned consumer that has polled the five messages of T, and not committed.
func manualAtFive(t *testing.T, c *pocketmq.Cluster) *pocketmq.PullConsumer {
	rig.FillT(t, c, 0, 5)
	co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, ManualCommit: true})
	require.NoError(t, err)
	require.NoError(t, co.Assign(t.Context(), rig.Queue("T", "broker-a", 0)))
	require.Equal(t, rig.Numbers(5), pollFor(t, co, time.Second))
	return co
}

func TestAnOffsetOfADeletedQueueIsNotCommittedInTheNewOne(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		co := manualAtFive(t, c)
		recreateT(t, c)
		rig.FillT(t, c, 0, 9)
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		require.NoError(t, co.Commit(t.Context()))
		assert.LessOrEqual(t, rig.CommittedOn(c, 0, "g"), int64(0))
		assert.Equal(t, rig.Numbers(9), pollFor(t, co, time.Minute))
		assert.LessOrEqual(t, rig.CommittedOn(c, 0, "g"), int64(0))
		require.NoError(t, co.Commit(t.Context()))
		assert.EqualValues(t, 9, rig.CommittedOn(c, 0, "g"))
	})
}

func TestASeekAppliesToTheQueueThatExistsThen(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		co := manualAtFive(t, c)
		require.NoError(t, co.Commit(t.Context()))
		recreateT(t, c)
		rig.FillT(t, c, 0, 9)
		require.NoError(t, co.Seek(t.Context(), rig.Queue("T", "broker-a", 0), 7))
		assert.Equal(t, []string{"7", "8"}, pollFor(t, co, time.Minute))
		assert.LessOrEqual(t, rig.CommittedOn(c, 0, "g"), int64(0), "the commit was for the old queue")
	})
}

func TestAConsumerThatHasNotPulledYetNoticesANewQueue(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"T": 1}})
		first, q := manualAtFive(t, c), rig.Queue("T", "broker-a", 0)
		require.NoError(t, first.Commit(t.Context()))
		require.NoError(t, first.Close())
		co, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g"})
		require.NoError(t, err)
		co.Pause(q)
		require.NoError(t, co.Assign(t.Context(), q))
		recreateT(t, c)
		rig.FillT(t, c, 0, 9)
		co.Resume(q)
		assert.Equal(t, rig.Numbers(9), pollFor(t, co, time.Minute))
	})
}

func TestSavedOffsetsOfABroadcastingConsumerDoNotApplyToANewQueue(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Model: pocketmq.Broadcasting, From: pocketmq.FromFirstOffset, OffsetDir: t.TempDir(), InstanceName: "one", Handler: in.Handler("g")}
		visit := func() {
			co := rig.Consumer(t, c, cfg)
			time.Sleep(time.Second)
			require.NoError(t, co.Close())
		}
		rig.FillT(t, c, 0, 5)
		visit()
		recreateT(t, c)
		rig.FillT(t, c, 5, 9)
		visit()
		visit()
		assert.True(t, rig.EachOnce(t, &in, 14))
	})
}

func TestAQueueStaysTheSameUntilItsTopicIsDeleted(t *testing.T) {
	t.Parallel()
	for layout, groups := range everyBrokerGroup {
		t.Run(layout, func(t *testing.T) {
			rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
				c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Dir: t.TempDir(), Groups: groups, Topics: map[string]int{"T": 1}})
				ctx, co, next := t.Context(), manualAtFive(t, c), 5
				continues := func(after string) {
					time.Sleep(15 * time.Second)
					rig.FillT(t, c, next, 1)
					assert.Equal(t, []string{fmt.Sprint(next)}, pollFor(t, co, 10*time.Second), after)
					next++
				}
				for range 2 {
					master := c.Master("broker-a").ID()
					require.NoError(t, c.Kill("broker-a", master))
					assert.Empty(t, pollFor(t, co, 30*time.Second))
					require.NoError(t, c.Restart(ctx, "broker-a", master))
					continues("a crash")
					require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: next, WriteQueues: 1}))
					continues("a change of the topic")
					recreateT(t, c)
					continues("its deletion")
				}
				require.NoError(t, c.AddGroup(ctx, pocketmq.BrokerGroup{Name: "added"}))
				continues("an added broker group")
			})
		})
	}
}

func TestASlaveServesANewQueueBeforeItHasCopiedTheTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		co := manualAtFive(t, c)
		c.Inject(pocketmq.Fault{Code: protocol.CodeReadSnapshot, Drop: true})
		recreateT(t, c)
		rig.FillT(t, c, 0, 2)
		require.Equal(t, rig.Numbers(2), pollFor(t, co, 10*time.Second))
		co.Pause(rig.Queue("T", "broker-a", 0))
		time.Sleep(time.Minute) // ends the long poll
		rig.FillT(t, c, 2, 2)
		synctest.Wait()
		require.NoError(t, c.Kill("broker-a", 0))
		co.Resume(rig.Queue("T", "broker-a", 0))
		assert.Equal(t, []string{"2", "3"}, pollFor(t, co, time.Minute))
	})
}

func TestASlaveDoesNotServeANewQueueAtAnOffsetOfTheOldOne(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		co := manualAtFive(t, c)
		rig.Links(t, c).Cut(co.ClientID(), "*")
		recreateT(t, c)
		rig.FillT(t, c, 0, 9)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Kill("broker-a", 0))
		rig.Links(t, c).HealAll()
		assert.Empty(t, pollFor(t, co, time.Minute))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, rig.Numbers(9), pollFor(t, co, time.Minute))
	})
}

func TestATopicOfAnEarlierReleaseIsDistinguishedFromItsSuccessor(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}})
		b := c.Master("broker-a")
		require.NoError(t, b.Close())
		file := statefile.New(filepath.Join(b.Dir(), "config", "topics.json"), true)
		data, _, err := file.Load()
		require.NoError(t, err)
		require.Contains(t, string(data), `"incarnation"`)
		require.NoError(t, file.Save(regexp.MustCompile(`,"incarnation":"\w+"`).ReplaceAll(data, nil)))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))

		co := manualAtFive(t, c)
		require.NoError(t, c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "T", ReadQueues: 2, WriteQueues: 2}))
		assert.Empty(t, pollFor(t, co, time.Minute))
		recreateT(t, c)
		rig.FillT(t, c, 0, 9)
		assert.Equal(t, rig.Numbers(9), pollFor(t, co, time.Minute))
	})
}

func TestANewQueueIsNoticedInANamespaceWithAccessControl(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c, ctx := tenants(t, over), t.Context()
		fill := func(n int) {
			for i := range n {
				mqtest.Publish(t, c, rig.Text("dev%orders", "%d", i))
			}
		}
		co, err := c.StartPullConsumer(ctx, pocketmq.PullConsumerConfig{Group: "g", Namespace: "dev", Credentials: rig.KeyOf("dev")})
		require.NoError(t, err)
		require.NoError(t, co.Assign(ctx, rig.Queue("orders", "broker-a", 0)))
		fill(5)
		require.Equal(t, rig.Numbers(5), pollFor(t, co, time.Second))
		require.NoError(t, c.Reset(ctx))
		fill(9)
		assert.Equal(t, rig.Numbers(9), pollFor(t, co, time.Minute))
	})
}
