package replication_test

import (
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestMessagesConsumedAtASlaveAreNotRedeliveredByTheMaster(t *testing.T) {
	t.Parallel()
	for name, read := range rig.WaysToRead {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var in rig.Inbox
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 40)
				id := read(t, c, &in)
				synctest.Wait()
				require.True(t, rig.EachOnce(t, &in, 40))
				time.Sleep(6 * time.Second)
				require.Equal(t, int64(40), rig.CommittedOn(c, 0, "g"))

				// 60 more, which the consumer does not get before the master is gone.
				rig.Links(t, c).Cut(id, "broker-a/0")
				rig.SendNumbers(t, p, 40, 60)
				rig.AwaitCaughtUp(t, c, 1)
				require.NoError(t, c.Kill("broker-a", 0))
				rig.Links(t, c).HealAll()
				time.Sleep(7 * time.Second) // a pull that fails looks for a newer route, the next one uses it
				synctest.Wait()
				require.True(t, rig.EachOnce(t, &in, 100), "consumed from the slave")
				time.Sleep(6 * time.Second)
				assert.Equal(t, int64(100), rig.CommittedOn(c, 1, "g"), "at the slave")

				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(5*time.Second + 3*3*time.Second) // the slave follows again, and copies three times
				synctest.Wait()
				assert.Equal(t, int64(100), rig.CommittedOn(c, 0, "g"), "at the master")
				assert.Equal(t, int64(100), rig.CommittedOn(c, 1, "g"), "at the slave")
				time.Sleep(31 * time.Second) // the consumer knows of the master again
				rig.SendNumbers(t, p, 100, 1)
				synctest.Wait()
				assert.True(t, rig.EachOnce(t, &in, 101), "nothing was redelivered")
			})
		})
	}
}

func TestLaggingSlaveMovesNoConsumerBack(t *testing.T) {
	t.Parallel()
	for name, read := range rig.WaysToRead {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var in rig.Inbox
				var events rig.EventLog
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}, OnEvent: events.Add})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 90)
				time.Sleep(4 * time.Second) // topics were copied
				rig.AwaitCaughtUp(t, c, 1)
				rig.Links(t, c).Drop("broker-a/0", "broker-a/1")
				rig.SendNumbers(t, p, 90, 10)
				read(t, c, &in)
				synctest.Wait()
				require.True(t, rig.EachOnce(t, &in, 100))
				require.NoError(t, c.Kill("broker-a", 0))
				time.Sleep(2 * time.Minute) // it waits at the slave, for what that does not have
				assert.True(t, rig.EachOnce(t, &in, 100))

				rig.Links(t, c).HealAll()
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(40 * time.Second)
				rig.SendNumbers(t, p, 100, 10)
				time.Sleep(20 * time.Second)
				assert.True(t, rig.EachOnce(t, &in, 110))
				assert.Empty(t, rig.EventsOf[pocketmq.OffsetJumped](&events))
			})
		})
	}
}

// A slave that began with the last file of its master does not have the older ones.
func TestSlaveWithoutTheOlderFilesCausesNoSkip(t *testing.T) {
	t.Parallel()
	for name, read := range rig.WaysToRead {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var in rig.Inbox
				var events rig.EventLog
				c := rig.Run(t, pocketmq.ClusterConfig{
					Groups: rig.Pair(1, pocketmq.BrokerConfig{SyncFromLastFile: true, CommitLogFileSize: 4 << 10}), Topics: map[string]int{"T": 1}, OnEvent: events.Add,
				})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				require.NoError(t, c.Kill("broker-a", 1))
				rig.SendNumbers(t, p, 0, 100)
				conn := rig.Dial(t, c, "broker-a") // the group has reached 20
				_, err := conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("g")})
				require.NoError(t, err)
				_, err = conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 20})
				require.NoError(t, err)
				require.NoError(t, os.RemoveAll(c.Broker("broker-a", 1).Dir()))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
				time.Sleep(4 * time.Second)
				rig.AwaitCaughtUp(t, c, 1)
				require.Greater(t, c.Broker("broker-a", 1).Status().MinPosition, int64(1))
				require.NoError(t, c.Kill("broker-a", 0))
				time.Sleep(time.Minute)
				read(t, c, &in)
				time.Sleep(time.Minute)
				assert.Empty(t, in.Bodies(), "the master has them, and is not there")
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				time.Sleep(40 * time.Second)
				assert.Len(t, in.Bodies(), 80)
				assert.Contains(t, in.Bodies(), "20")
				assert.Empty(t, rig.EventsOf[pocketmq.OffsetJumped](&events))
			})
		})
	}
}

func TestConsumerWithALargeLagReadsFromASlaveAndReturns(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(2, pocketmq.BrokerConfig{SlaveReadBytes: 10 << 10}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 200)
		time.Sleep(4 * time.Second)
		rig.AwaitCaughtUp(t, c, 1, 2)
		ask := func(id int64, group string, offset int64) *protocol.PullMessageResponse {
			conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "x", Addr: c.Broker("broker-a", id).Addr()})
			require.NoError(t, err)
			defer conn.Close()
			resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
				Group: group, Topic: "T", Offset: offset, MaxMessages: 8, HasExpression: true, Expression: "*",
			})
			require.NoError(t, err)
			require.Equal(t, protocol.Success, resp.Code)
			return resp
		}
		near := int64(0) // the first offset for which the master suggests itself
		for offset := range int64(193) {
			if ask(0, "g", offset).SuggestBrokerID == 0 {
				near = offset
				break
			}
		}
		size := int64(len(ask(0, "g", 0).Records[0])) // and something around it
		assert.InDelta(t, 200-(10<<10)/size, near+8, 25, "the last one of a pull that is near enough to the end")
		for offset := near; offset <= 192; offset++ {
			require.Zero(t, ask(0, "g", offset).SuggestBrokerID, "at %d", offset)
		}
		assert.Zero(t, ask(1, "g", 0).SuggestBrokerID, "a slave always suggests the master")

		// The group may want another one.
		group := protocol.DefaultGroupConfig("slow")
		group.WhichBrokerWhenConsumeSlowly = 2
		conn := rig.Dial(t, c, "broker-a")
		_, err := conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: group})
		require.NoError(t, err)
		assert.Equal(t, int64(2), ask(0, "slow", 0).SuggestBrokerID)
		require.NoError(t, c.Kill("broker-a", 2))
		synctest.Wait()
		assert.Equal(t, int64(1), ask(0, "slow", 0).SuggestBrokerID, "the replica that has it")
		require.NoError(t, c.Kill("broker-a", 1))
		synctest.Wait()
		assert.Zero(t, ask(0, "slow", 0).SuggestBrokerID, "no other replica has it")
	})
}

func TestConsumersFollowTheAdviceAndLoseNothing(t *testing.T) {
	t.Parallel()
	for name, read := range rig.WaysToRead {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				var in rig.Inbox
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{SlaveReadBytes: 10 << 10}), Topics: map[string]int{"T": 1}})
				p := rig.Producer(t, c, pocketmq.ProducerConfig{})
				rig.SendNumbers(t, p, 0, 1000)
				time.Sleep(4 * time.Second)
				begun := time.Now()
				read(t, c, &in)
				synctest.Wait()
				time.Sleep(time.Second)
				assert.True(t, rig.EachOnce(t, &in, 1000))
				assert.Equal(t, time.Second, time.Since(begun), "at once")
				assert.Greater(t, c.Broker("broker-a", 1).Status().GetRate, 0.0, "the slave was read")
				master := c.Broker("broker-a", 0).Status().GetRate
				rig.SendNumbers(t, p, 1000, 10)
				time.Sleep(2 * time.Second)
				assert.True(t, rig.EachOnce(t, &in, 1010))
				assert.Greater(t, c.Broker("broker-a", 0).Status().GetRate+master, 0.0, "and the master again")
				time.Sleep(6 * time.Second)
				assert.Equal(t, int64(1010), rig.CommittedOn(c, 0, "g"))
			})
		})
	}
}

func TestBroadcastContinuesAtASlave(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var in rig.Inbox
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 40)
		ids := make([]string, 2)
		for i := range ids {
			ids[i] = rig.Consumer(t, c, pocketmq.ConsumerConfig{
				Group: "g", InstanceName: fmt.Sprint("i", i), Model: pocketmq.Broadcasting, OffsetDir: t.TempDir(), Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler(fmt.Sprint(i)),
			}).ClientID()
		}
		time.Sleep(6 * time.Second)
		for _, id := range ids {
			rig.Links(t, c).Cut(id, "broker-a/0")
		}
		rig.SendNumbers(t, p, 40, 60)
		rig.AwaitCaughtUp(t, c, 1)
		require.NoError(t, c.Kill("broker-a", 0))
		rig.Links(t, c).HealAll()
		time.Sleep(7 * time.Second)
		require.Len(t, in.Bodies(), 200)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(31 * time.Second)
		rig.SendNumbers(t, p, 100, 1)
		synctest.Wait()
		assert.Len(t, in.Bodies(), 202)
		assert.Equal(t, int64(-1), rig.CommittedOn(c, 0, "g"))
	})
}

// An orderly consumer needs a lock from the master, so it waits, as in RocketMQ.
func TestOrderlyConsumerWaitsForTheMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		var in rig.Inbox
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 40)
		id := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Orderly: true, Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset, Handler: in.Handler("g")}).ClientID()
		time.Sleep(6 * time.Second)
		rig.Links(t, c).Cut(id, "broker-a/0")
		rig.SendNumbers(t, p, 40, 60)
		rig.AwaitCaughtUp(t, c, 1)
		require.NoError(t, c.Kill("broker-a", 0))
		rig.Links(t, c).HealAll()
		time.Sleep(31 * time.Second) // its lock is too old
		seen := len(in.Bodies())
		time.Sleep(2 * time.Minute)
		assert.Len(t, in.Bodies(), seen)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(time.Minute)
		var bodies []string
		for _, a := range in.Arrivals() {
			bodies = append(bodies, string(a.Msg.Body))
		}
		want := make([]string, 100)
		for i := range want {
			want[i] = fmt.Sprint(i)
		}
		assert.Equal(t, want, bodies, "once each, in order")
	})
}

func TestSlavesServeQueueQueries(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(1, pocketmq.BrokerConfig{}), Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		begin := time.Now()
		for i := range 10 {
			m := rig.Text("T", "%d", i)
			m.Keys = []string{fmt.Sprint("k", i)}
			_, err := p.Send(t.Context(), m)
			require.NoError(t, err)
			time.Sleep(time.Second)
		}
		conn := rig.Dial(t, c, "broker-a")
		_, err := conn.UpdateGroup(t.Context(), &protocol.UpdateGroupRequest{Config: protocol.DefaultGroupConfig("g")})
		require.NoError(t, err)
		_, err = conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 4})
		require.NoError(t, err)
		time.Sleep(4 * time.Second)
		require.NoError(t, c.Kill("broker-a", 0))
		time.Sleep(31 * time.Second)
		q := rig.Queue("T", "broker-a", 0)
		at, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Node: "x", Addr: c.Broker("broker-a", 1).Addr()})
		require.NoError(t, err)
		defer at.Close()
		most, err := at.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
		require.NoError(t, err)
		assert.Equal(t, int64(10), most.Offset)
		least, err := at.GetMinOffset(t.Context(), &protocol.GetMinOffsetRequest{Topic: "T"})
		require.NoError(t, err)
		assert.Zero(t, least.Offset)
		searched, err := at.SearchOffset(t.Context(), &protocol.SearchOffsetRequest{Topic: "T", Time: begin.Add(5 * time.Second)})
		require.NoError(t, err)
		assert.Equal(t, int64(5), searched.Offset)
		first, err := at.GetEarliestStoreTime(t.Context(), &protocol.GetEarliestStoreTimeRequest{Topic: "T"})
		require.NoError(t, err)
		assert.Equal(t, begin, first.Time)
		keyed, err := at.QueryMessage(t.Context(), &protocol.QueryMessageRequest{Topic: "T", Key: "k7", MaxMessages: 3, From: begin, To: time.Now()})
		require.NoError(t, err)
		assert.Len(t, keyed.Records, 1)
		slave, err := c.StartPullConsumer(t.Context(), pocketmq.PullConsumerConfig{Group: "g"})
		require.NoError(t, err)
		done, err := slave.Committed(t.Context(), q)
		require.NoError(t, err)
		assert.Equal(t, int64(4), done)
		got, err := slave.Pull(t.Context(), q, 10, 5)
		require.NoError(t, err)
		assert.Equal(t, pocketmq.PullNoNewMessage, got.Status)
	})
}

// A slave's readable end may briefly be ahead of its master's. The master must not report a
// consumer from there as out of range.
func TestAMasterIsNotBehindWhatItHasWritten(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		groups := rig.Trio()
		groups[0].Config.Replication = pocketmq.AsyncReplication
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}})
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.AwaitInSync(t, c, 2)
		rig.SendNumbers(t, p, 0, 3)
		synctest.Wait()
		for _, slave := range []string{"broker-a/1", "broker-a/2"} {
			rig.Links(t, c).Drop("broker-a/0", slave)
		}
		rig.SendNumbers(t, p, 3, 2) // not confirmed, so they are not readable
		pull := func(offset int64) *protocol.PullMessageResponse {
			resp, err := rig.DialMember(t, c, "broker-a", 0).PullMessage(t.Context(), &protocol.PullMessageRequest{
				Group: "g", Topic: "T", Offset: offset, MaxMessages: 32, HasExpression: true, Expression: "*", ExpressionType: protocol.ExpressionTag,
			})
			require.NoError(t, err)
			assert.EqualValues(t, 3, resp.MaxOffset)
			return resp
		}
		for _, offset := range []int64{4, 5} {
			resp := pull(offset)
			assert.Equal(t, protocol.PullNotFound, resp.Code, offset)
			assert.Equal(t, offset, resp.NextBeginOffset)
		}
		resp := pull(6)
		assert.Equal(t, protocol.PullOffsetMoved, resp.Code, "that is nowhere")
		assert.EqualValues(t, 3, resp.NextBeginOffset)
	})
}

// In memory, the slave's goroutine runs the master's handler.
func TestKillingASlaveDoesNotWaitForTheDiskOfItsMaster(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Topics: map[string]int{"T": 1}, Groups: rig.Pair(1, pocketmq.BrokerConfig{})})
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 3)
		require.NoError(t, c.Admin().CreateSubscription(t.Context(), "g", "T"))
		time.Sleep(time.Minute)
		_, err := rig.DialMember(t, c, "broker-a", 1).UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 2})
		require.NoError(t, err)
		require.NoError(t, c.SlowDisk("broker-a", 0, time.Minute))
		time.Sleep(30 * time.Second) // the slave passes the commit on

		began := time.Now()
		require.NoError(t, c.Kill("broker-a", 1))
		assert.Less(t, time.Since(began), time.Second)
		require.NoError(t, c.SlowDisk("broker-a", 0, 0))
	})
}
