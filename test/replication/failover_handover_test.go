package replication_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// seldom are timings with which no metadata is copied or saved periodically for a minute.
func seldom() pocketmq.Timings {
	return pocketmq.Timings{SlaveSync: time.Minute, OffsetPersist: time.Hour}
}

// changeMetadata has broker 0, the master, acknowledge metadata that its slaves have not copied:
// topic U, the settings of group s, its offset 2 in queue 0 of T, and progress.
func changeMetadata(t *testing.T, c *pocketmq.Cluster) {
	t.Helper()
	conn := rig.DialMember(t, c, "broker-a", 0)
	_, err := conn.CreateTopic(t.Context(), &protocol.CreateTopicRequest{Config: protocol.TopicConfig{Name: "U", ReadQueues: 3, WriteQueues: 3, Perm: pocketmq.PermRead | pocketmq.PermWrite}})
	require.NoError(t, err)
	s := protocol.DefaultGroupConfig("s")
	s.RetryMaxTimes = 3
	_, err = conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: s})
	require.NoError(t, err)
	commit(t, conn, "s", 0, 2)
}

// isThere checks that a member has this metadata.
func isThere(t *testing.T, c *pocketmq.Cluster, id int64) {
	t.Helper()
	conn := rig.DialMember(t, c, "broker-a", id)
	topic, err := conn.GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "U"})
	require.NoError(t, err)
	assert.Equal(t, 3, topic.Config.ReadQueues)
	groups, err := conn.GetAllGroupConfig(t.Context(), &protocol.GetAllGroupConfigRequest{})
	require.NoError(t, err)
	i := slices.IndexFunc(groups.Groups, func(g protocol.GroupConfig) bool { return g.Name == "s" })
	require.GreaterOrEqual(t, i, 0, "the settings of group s")
	assert.Equal(t, 3, groups.Groups[i].RetryMaxTimes)
	at, err := conn.QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "s", Topic: "T", CommittedOnly: true})
	require.NoError(t, err)
	assert.EqualValues(t, 2, at.Offset)
}

func TestElectAndShutdownTransferMetadata(t *testing.T) {
	t.Parallel()
	for how, change := range rig.PlannedHandovers {
		t.Run(how, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: seldom()})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 30})
				rig.AwaitInSync(t, c, 2)
				rig.SendNumbers(t, p, 0, 3)
				for _, level := range []int{1, 2} {
					m := rig.Text("T", "level %d", level)
					m.DelayLevel = level
					_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), m)
					require.NoError(t, err)
				}
				time.Sleep(time.Second)
				synctest.Wait()
				require.Equal(t, []string{"0", "1", "2", "level 1"}, rig.ContentAt(t, c, 0))
				changeMetadata(t, c)

				begun := time.Now()
				require.NoError(t, change(t.Context(), c))
				assert.Less(t, time.Since(begun), time.Second)
				synctest.Wait()
				m := rig.MasterOf(c)
				require.Positive(t, m)
				isThere(t, c, m)
				time.Sleep(2 * time.Minute)
				synctest.Wait()
				assert.Equal(t, []string{"0", "1", "2", "level 1", "level 2"}, rig.ContentAt(t, c, m), "each once")
				isThere(t, c, m)
				isThere(t, c, 3-m) // it copies from the new master
			})
		})
	}
}

// A master may return and hand over again. It then transfers its current metadata.
func TestElectTransfersMetadataEachTime(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: seldom()})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 30})
		var want []string
		for i, id := range []int64{1, 0, 2, 2, 1, 0} {
			rig.AwaitInSync(t, c, 2)
			rig.SendNumbers(t, p, i, 1)
			m := rig.Text("T", "delayed %d", i)
			m.DelayLevel = 1
			_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), m)
			require.NoError(t, err)
			time.Sleep(time.Second)
			synctest.Wait()
			conn := rig.DialMember(t, c, "broker-a", rig.MasterOf(c))
			rig.Heartbeat(t, conn, "g", protocol.Clustering)
			commit(t, conn, "g", 0, int64(i))
			want = append(want, string(rig.Text("T", "%d", i).Body), string(m.Body))
			require.NoError(t, c.Elect(t.Context(), "broker-a", id))
			at, err := rig.DialMember(t, c, "broker-a", id).QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T", CommittedOnly: true})
			require.NoError(t, err)
			assert.EqualValues(t, i, at.Offset, "of election %d", i)
		}
		time.Sleep(time.Minute)
		assert.Equal(t, want, rig.AwaitEqualLogs(t, c, time.Second))
	})
}

// A new master that cannot reach the old one continues with its own metadata.
func TestElectAndShutdownDoNotWaitForUnreachableMetadata(t *testing.T) {
	t.Parallel()
	for how, change := range rig.PlannedHandovers {
		for _, hole := range []bool{false, true} {
			if how == "Shutdown" && !hole {
				continue // a master that sees its slaves gone does not hand over
			}
			t.Run(how+map[bool]string{false: " cut", true: " black hole"}[hole], func(t *testing.T) {
				rig.Bubble(t, func(t *testing.T) {
					var logged rig.LockedBuffer
					c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: seldom(), Logger: slog.New(slog.NewTextHandler(&logged, nil))})
					p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: 30})
					rig.AwaitInSync(t, c, 2)
					rig.SendNumbers(t, p, 0, 3)
					changeMetadata(t, c)
					for _, heir := range []string{"broker-a/1", "broker-a/2"} {
						if hole {
							rig.Links(t, c).Drop("broker-a/0", heir)
						} else {
							rig.Links(t, c).Cut("broker-a/0", heir)
						}
					}
					begun := time.Now()
					require.NoError(t, change(t.Context(), c))
					assert.LessOrEqual(t, time.Since(begun), 2*time.Second+100*time.Millisecond, "two LeaseRenew")
					synctest.Wait()
					assert.Positive(t, rig.MasterOf(c))
					log := logged.String()
					assert.Equal(t, 1, strings.Count(log, "metadata of the former master was not fetched"), log)
					rig.Links(t, c).HealAll()
					rig.SendNumbers(t, p, 3, 1)
				})
			})
		}
	}
}

// Changes during a handover are refused, so that they can be repeated at the next master.
// Acknowledged changes are kept.
func TestElectRefusesChangesWhileItHandsOver(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: seldom()})
		rig.AwaitInSync(t, c, 2)
		var in rig.Inbox
		co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("c")})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 30 * time.Second, Retries: pocketmq.NoRetries})
		rig.SendNumbers(t, p, 0, 3)
		synctest.Wait()
		changeMetadata(t, c)
		// The old master waits for a slave, which does not respond.
		rig.Links(t, c).Drop("broker-a/0", "broker-a/2")
		_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), &pocketmq.Message{Topic: "T", Body: []byte("3"), NoWait: true})
		require.NoError(t, err)
		conn := rig.DialMember(t, c, "broker-a", 0)
		elected := make(chan error, 1)
		go func() { elected <- c.Elect(t.Context(), "broker-a", 1) }()
		synctest.Wait()
		require.Zero(t, rig.MasterOf(c), "it is in flight")

		create := &protocol.CreateTopicRequest{Config: protocol.TopicConfig{Name: "V", ReadQueues: 1, WriteQueues: 1, Perm: pocketmq.PermRead | pocketmq.PermWrite}}
		_, err = conn.CreateTopic(t.Context(), create)
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		_, err = conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("s")})
		require.ErrorIs(t, err, pocketmq.ErrNotMaster)
		// Clients retry.
		created := make(chan error, 2)
		go func() { created <- c.Admin().CreateTopic(t.Context(), pocketmq.TopicConfig{Name: "W"}) }()
		go func() { created <- c.Admin().SetOffset(t.Context(), "s", rig.Queue("T", "broker-a", 0), 1) }()
		synctest.Wait()
		require.Empty(t, created)
		_, err = p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), rig.Text("T", "4"))
		require.NoError(t, err)
		require.NoError(t, <-created)
		require.NoError(t, <-created)
		_, err = rig.DialMember(t, c, "broker-a", 1).GetTopicConfig(t.Context(), &protocol.GetTopicConfigRequest{Topic: "W"})
		require.NoError(t, err)
		at, err := rig.DialMember(t, c, "broker-a", 1).QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "s", Topic: "T", CommittedOnly: true})
		require.NoError(t, err)
		assert.EqualValues(t, 1, at.Offset)
		require.NoError(t, <-elected)
		require.Equal(t, pocketmq.RoleMaster, c.Broker("broker-a", 1).Role())
		_, err = rig.DialMember(t, c, "broker-a", 1).CreateTopic(t.Context(), create)
		require.NoError(t, err)

		rig.Links(t, c).HealAll()
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"0", "1", "2", "3", "4"}, in.Bodies())
		require.NoError(t, co.Close())
		at, err = rig.DialMember(t, c, "broker-a", 1).QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "g", Topic: "T", CommittedOnly: true})
		require.NoError(t, err)
		assert.EqualValues(t, 5, at.Offset)
	})
}

// A send in flight is waited for.
func TestElectLetsSendsEnd(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, Retries: pocketmq.NoRetries})
		rig.SendNumbers(t, p, 0, 1)
		rig.AwaitInSync(t, c, 2)
		require.NoError(t, c.SlowDisk("broker-a", 0, 500*time.Millisecond))
		done := sendAsync(t, p, rig.Text("T", "1"))
		synctest.Wait()
		require.NoError(t, c.Elect(t.Context(), "broker-a", 1))
		require.NoError(t, <-done)
		require.NoError(t, c.SlowDisk("broker-a", 0, 0))
		assert.Equal(t, []string{"0", "1"}, rig.AwaitEqualLogs(t, c, 10*time.Second))
	})
}

// Consumers that still see the old master commit there. It passes commits from after its term to
// the next master.
func TestElectKeepsCommitsMadeBetweenTwoMasters(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 0, 100)
		changeMetadata(t, c)
		rig.Links(t, c).Delay("controller/broker-a", "broker-a/1", 100*time.Millisecond)
		conn := rig.DialMember(t, c, "broker-a", 0)
		elected := make(chan error, 1)
		go func() { elected <- c.Elect(t.Context(), "broker-a", 1) }()
		last, between := int64(2), 0
		for c.Broker("broker-a", 0).Epoch() == 1 { // until it follows the next one
			q := &protocol.UpdateConsumerOffsetRequest{Group: "s", Topic: "T", Offset: last + 1}
			if _, err := conn.UpdateConsumerOffset(t.Context(), q); err == nil {
				last++
			}
			if c.Broker("broker-a", 0).Role() != pocketmq.RoleMaster {
				between++
			}
			time.Sleep(10 * time.Millisecond)
		}
		require.Greater(t, between, 10)
		require.NoError(t, <-elected)
		time.Sleep(10 * time.Second) // the old master has handed it on
		at, err := rig.DialMember(t, c, "broker-a", 1).QueryConsumerOffset(t.Context(), &protocol.QueryConsumerOffsetRequest{Group: "s", Topic: "T", CommittedOnly: true})
		require.NoError(t, err)
		assert.Equal(t, last, at.Offset)
	})
}

// An election that is refused leaves the master as it was.
func TestRefusedElectLeavesTheMasterServing(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Timings: seldom()})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.AwaitInSync(t, c, 2)
		require.NoError(t, c.Kill("broker-a", 2))
		synctest.Wait()
		require.ErrorIs(t, c.Elect(t.Context(), "broker-a", 2), pocketmq.ErrUnreachable)
		time.Sleep(10 * time.Second) // the dead one is out of the set
		m := rig.Text("T", "delayed")
		m.DelayLevel = 1
		_, err := p.SendTo(t.Context(), rig.Queue("T", "broker-a", 0), m)
		require.NoError(t, err)
		changeMetadata(t, c)
		time.Sleep(10 * time.Second)
		require.Zero(t, rig.MasterOf(c))
		assert.Equal(t, []string{"delayed"}, rig.ContentAt(t, c, 0))
	})
}

// The controller has the election request already when it is paused, before it could store it.
func TestElectEndsWithItsContextWhenTheControllerIsPausedMeanwhile(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}})
		rig.AwaitInSync(t, c, 2)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: time.Minute, Retries: 100})
		rig.SendNumbers(t, p, 0, 1)
		require.NoError(t, c.SlowDisk("broker-a", 2, 2*time.Second))
		sent := make(chan error, 1)
		go func() { sent <- rig.PatientSend(p, "1") }()
		time.Sleep(100 * time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		begun, elected := time.Now(), make(chan error, 1)
		go func() { elected <- c.Elect(ctx, "broker-a", 1) }() // the master lets the send end first
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, c.PauseController("broker-a"))
		time.Sleep(time.Minute)
		select {
		case err := <-elected:
			require.ErrorIs(t, err, context.DeadlineExceeded)
		default:
			t.Errorf("Elect waits %v after its call, for 10s", time.Since(begun))
		}
		require.NoError(t, c.ResumeController("broker-a"))
		require.NoError(t, c.SlowDisk("broker-a", 2, 0))
		rig.AwaitInSync(t, c, 2)
		<-sent // it may have timed out
		rig.SendNumbers(t, p, 2, 1)
	})
}

// A broker group with failover is restarted member by member, its master among them, while it is used: no
// send fails or waits for long, and every message is consumed, in order for the orderly consumer.
func TestRollingRestartIsInvisibleToClients(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Trio(), Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		var mu sync.Mutex
		got := make(map[string][]string) // by group
		for _, group := range []string{"shared", "ordered"} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: group, Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Orderly: group == "ordered",
				Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
					mu.Lock()
					defer mu.Unlock()
					for _, m := range msgs {
						got[group] = append(got[group], string(m.Body))
					}
					return nil
				},
			})
		}
		p := rig.Producer(t, c, pocketmq.ProducerConfig{SendTimeout: 10 * time.Second, Retries: 10})
		stop := make(chan struct{})
		ended := make(chan int)
		var longest time.Duration
		go func() {
			n := 0
			for ; ; n++ {
				select {
				case <-stop:
					ended <- n
					return
				case <-time.After(10 * time.Millisecond):
				}
				begun := time.Now()
				_, err := p.SendTo(context.Background(), rig.Queue("T", "broker-a", 0), rig.Text("T", "%d", n))
				if !assert.NoError(t, err) {
					ended <- n
					return
				}
				longest = max(longest, time.Since(begun))
			}
		}()
		for range 2 {
			for id := range int64(3) {
				time.Sleep(5 * time.Second)
				require.NoError(t, c.Broker("broker-a", id).Shutdown(t.Context()))
				time.Sleep(time.Second)
				require.NoError(t, c.Restart(t.Context(), "broker-a", id))
				_, err := c.WaitInSync(t.Context(), "broker-a")
				require.NoError(t, err)
			}
		}
		close(stop)
		n := <-ended
		time.Sleep(time.Minute)
		t.Logf("%d sends, the longest took %v", n, longest)
		assert.Less(t, longest, time.Second)
		want := rig.NumbersInOrder(n)
		mu.Lock()
		defer mu.Unlock()
		for group, list := range got {
			var first []string // deliveries for the first time
			seen := make(map[string]bool)
			for _, body := range list {
				if !seen[body] {
					seen[body] = true
					first = append(first, body)
				}
			}
			t.Logf("%s: %d deliveries of %d messages", group, len(list), len(first))
			assert.ElementsMatch(t, want, first, group)
			if group == "ordered" {
				assert.Equal(t, want, first)
			}
		}
	})
}
