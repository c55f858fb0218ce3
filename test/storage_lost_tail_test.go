package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// loseTail stores 20 messages, calls read, and cuts the power so that the last 10 are lost.
// It restarts the master and stores messages 20 to 39 at offsets 10 to 29.
func loseTail(t *testing.T, c *pocketmq.Cluster, read func()) {
	p := rig.Producer(t, c, pocketmq.ProducerConfig{})
	rig.SendNumbers(t, p, 0, 10)
	time.Sleep(10100 * time.Millisecond)
	rig.SendNumbers(t, p, 10, 10)
	time.Sleep(100 * time.Millisecond)
	read()
	require.NoError(t, c.PowerOff("broker-a", 0))
	time.Sleep(time.Second)
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	require.Len(t, rig.ContentAt(t, c, 0), 10)
	rig.SendNumbers(t, p, 20, 20)
}

// pullAt is a pull of an official client: it names no epoch.
func pullAt(t *testing.T, conn protocol.BrokerConn, group string, offset int64) *protocol.PullMessageResponse {
	t.Helper()
	resp, err := conn.PullMessage(t.Context(), &protocol.PullMessageRequest{
		Group: group, Topic: "T", Offset: offset, MaxMessages: 32, Commit: true, CommitOffset: offset, Suspend: time.Millisecond, HasExpression: true, Expression: "*",
	})
	require.NoError(t, err)
	return resp
}

func TestConsumersOfALoneBrokerGetWhatReplacesALostTail(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Transport: over})
		var shared, first, second, stopped rig.Inbox
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: shared.Handler("")})
		for _, in := range []*rig.Inbox{&first, &second} {
			rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "b", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: in.Handler("")})
		}
		cfg := pocketmq.ConsumerConfig{Group: "file", InstanceName: "one", Model: pocketmq.Broadcasting, OffsetDir: t.TempDir(), Subscriptions: rig.All("T"), Handler: stopped.Handler("")}
		co := rig.Consumer(t, c, cfg)
		loseTail(t, c, func() { require.NoError(t, co.Close()) })
		time.Sleep(5 * time.Minute)
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Minute)
		for _, in := range []*rig.Inbox{&shared, &first, &second, &stopped} {
			assert.Equal(t, rig.Numbers(40), in.Bodies())
		}
	})
}

func TestAReaderWithoutAnEpochIsMovedOutOfALostTail(t *testing.T) {
	t.Parallel()
	for name, slaves := range map[string]int{"lone broker": 0, "pair": 1} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(slaves, pocketmq.BrokerConfig{}))
				pullAt(t, rig.Dial(t, c, "broker-a"), "g", 0)
				loseTail(t, c, func() {})
				require.NoError(t, c.Kill("broker-a", 0)) // before the reader is back
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))

				conn := rig.Dial(t, c, "broker-a")
				_, err := conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 20})
				require.NoError(t, err)
				for range 2 { // a response may be lost
					resp := pullAt(t, conn, "g", 20)
					assert.Equal(t, protocol.PullOffsetMoved, resp.Code)
					assert.Equal(t, int64(10), resp.NextBeginOffset)
				}
				committed, err := c.Admin().Offsets(t.Context(), "g", "T")
				require.NoError(t, err)
				assert.Equal(t, int64(10), committed[rig.Queue("T", "broker-a", 0)])
				assert.Len(t, pullAt(t, conn, "g", 10).Records, 20)
				assert.Len(t, pullAt(t, conn, "g", 25).Records, 5, "the session has read this log")

				fresh := rig.Dial(t, c, "broker-a")
				end, err := fresh.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
				require.NoError(t, err)
				assert.Equal(t, protocol.PullNotFound, pullAt(t, fresh, "new", end.Offset).Code, "it has looked its offset up")
				time.Sleep(3 * time.Minute)
				assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "later", 25).Records, 5, "a new group")
				assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "g", 28).Records, 2, "the group was served this far")
			})
		})
	}
}

func TestAKillMovesNoReader(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "g", 7).Records, 3)
	})
}

func TestAnUncleanElectionMovesReadersWithoutAnEpoch(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Duo(pocketmq.BrokerConfig{}))
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 10)
		time.Sleep(time.Second)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		rig.SendNumbers(t, p, 10, 10)
		time.Sleep(time.Second)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Second)
		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
		rig.SendNumbers(t, p, 20, 20)
		assert.Equal(t, int64(10), pullAt(t, rig.DialMember(t, c, "broker-a", 1), "g", 20).NextBeginOffset)
	})
}

func TestAGroupsStartOffsetSurvivesAKill(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		var in rig.Inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: rig.All("T"), Handler: in.Handler("")}
		require.NoError(t, rig.Consumer(t, c, cfg).Close())
		rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		rig.Consumer(t, c, cfg)
		time.Sleep(time.Second)
		assert.Equal(t, rig.Numbers(10), in.Bodies())
	})
}

func TestALostTailIsRememberedAcrossRestarts(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"kept": {}, "deleted": {Retention: time.Minute, CommitLogFileSize: 4 << 10}} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(0, cfg), Topics: map[string]int{"T": 1, "filler": 1}, Dir: t.TempDir()})
				for _, group := range []string{"away", "back"} {
					pullAt(t, rig.Dial(t, c, "broker-a"), group, 0)
				}
				loseTail(t, c, func() {})
				pullAt(t, rig.Dial(t, c, "broker-a"), "back", 10)
				rig.FillLog(t, c)
				time.Sleep(3 * time.Minute)
				require.NoError(t, c.Kill("broker-a", 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				rig.SendNumbers(t, rig.Producer(t, c, pocketmq.ProducerConfig{}), 40, 10)
				if cfg.Retention > 0 {
					assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "away", 35).Records, 5)
					return
				}
				assert.Equal(t, int64(10), pullAt(t, rig.Dial(t, c, "broker-a"), "away", 20).NextBeginOffset)
				assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "back", 30).Records, 10, "it was served this far")
				assert.Len(t, pullAt(t, rig.Dial(t, c, "broker-a"), "new", 35).Records, 5)
			})
		})
	}
}

func TestABroadcastingMemberThatWasDownGetsWhatReplacesALostTail(t *testing.T) {
	t.Parallel()
	for name, slaves := range map[string]int{"lone broker": 0, "pair": 1} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c := rig.RunDurable(t, rig.Pair(slaves, pocketmq.BrokerConfig{}))
				var away, stays rig.Inbox
				dir := t.TempDir()
				member := func(name string, in *rig.Inbox) *pocketmq.Consumer {
					return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "b", InstanceName: name, Model: pocketmq.Broadcasting, OffsetDir: dir, Subscriptions: rig.All("T"), Handler: in.Handler("")})
				}
				first, second := member("away", &away), member("stays", &stays)
				loseTail(t, c, func() { require.NoError(t, first.Close()) })
				time.Sleep(3 * time.Minute)
				require.NoError(t, second.Close())
				require.NoError(t, c.Broker("broker-a", 0).Close())
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				member("stays", &stays)
				member("away", &away)
				time.Sleep(time.Minute)
				assert.Equal(t, rig.Numbers(40), away.Bodies())
				assert.Equal(t, rig.Numbers(40), stays.Bodies())
			})
		})
	}
}

func TestABroadcastingMemberWithoutANameIsCheckedAfterItsHeartbeat(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, nil)
		rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "b", Model: pocketmq.Broadcasting, Subscriptions: rig.All("T"), Handler: new(rig.Inbox).Handler("")})
		loseTail(t, c, func() {})
		time.Sleep(3 * time.Minute)
		// pull is that of an official client on a new connection.
		pull := func(clientID string, offset int64) (*protocol.PullMessageResponse, error) {
			conn, err := c.Transport().DialBroker(t.Context(), protocol.Dial{Addr: c.Master("broker-a").Addr()})
			require.NoError(t, err)
			defer conn.Close()
			if clientID != "" {
				_, err := conn.Heartbeat(t.Context(), &protocol.HeartbeatRequest{ClientID: clientID, Consumers: []protocol.ConsumerData{
					{Group: "b", Model: protocol.Broadcasting, Subscriptions: []protocol.Subscription{{Topic: "T", Expression: "*"}}},
				}})
				require.NoError(t, err)
			}
			return conn.PullMessage(t.Context(), &protocol.PullMessageRequest{Group: "b", Topic: "T", Offset: offset, MaxMessages: 32, Suspend: time.Millisecond})
		}
		_, err := pull("", 20)
		assert.ErrorContains(t, err, "send a heartbeat first")
		for _, step := range [][2]int64{{20, 10}, {10, 30}, {20, 30}} {
			resp, err := pull("official", step[0])
			require.NoError(t, err)
			assert.Equal(t, step[1], resp.NextBeginOffset)
		}
	})
}

func TestALaterMasterKnowsOfAnUncleanElection(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.RunDurable(t, rig.Duo(pocketmq.BrokerConfig{}))
		var away, stays rig.Inbox
		dir := t.TempDir()
		member := func(name string, in *rig.Inbox) *pocketmq.Consumer {
			return rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: name, InstanceName: name, Model: pocketmq.Broadcasting, OffsetDir: dir, Subscriptions: rig.All("T"), Handler: in.Handler("")})
		}
		first, second := member("away", &away), member("stays", &stays)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		rig.SendNumbers(t, p, 0, 10)
		pullAt(t, rig.Dial(t, c, "broker-a"), "official", 0)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		rig.SendNumbers(t, p, 10, 10)
		time.Sleep(time.Second)
		require.NoError(t, first.Close())
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Second)
		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
		rig.SendNumbers(t, p, 20, 20)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(3 * time.Minute)
		require.NoError(t, second.Close())
		require.NoError(t, c.Elect(t.Context(), "broker-a", 0))

		assert.Equal(t, int64(10), pullAt(t, rig.DialMember(t, c, "broker-a", 0), "official", 20).NextBeginOffset)
		member("away", &away)
		member("stays", &stays)
		time.Sleep(time.Second)
		assert.Equal(t, rig.Numbers(40), away.Bodies())
		assert.Equal(t, rig.Numbers(40), stays.Bodies(), "its file names the epoch, so it is not moved")
	})
}

func TestOffsetsLoweredAfterALostTailSurviveASecondCrash(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		ctx, q := t.Context(), rig.Queue("T", "broker-a", 0)
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		mqtest.Publish(t, c, rig.Text("T", "lost"))
		require.NoError(t, c.Admin().SetOffset(ctx, "g", q, 1))
		require.NoError(t, c.PowerOff("broker-a", 0))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		mqtest.Publish(t, c, rig.Text("T", "new"))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		offsets, err := c.Admin().Offsets(ctx, "g", "T")
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q: 0}, offsets)
	})
}
