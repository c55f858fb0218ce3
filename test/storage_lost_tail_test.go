package pocketmq_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

// loseTail stores 20 messages, calls read, and cuts the power so that the last 10 are lost.
// It restarts the master and stores messages 20 to 39 at offsets 10 to 29.
func loseTail(t *testing.T, c *pocketmq.Cluster, read func()) {
	p := producer(t, c, pocketmq.ProducerConfig{})
	replicated(t, p, 0, 10)
	time.Sleep(10100 * time.Millisecond)
	replicated(t, p, 10, 10)
	time.Sleep(100 * time.Millisecond)
	read()
	require.NoError(t, c.PowerOff("broker-a", 0))
	time.Sleep(time.Second)
	require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
	require.Len(t, contentAt(t, c, 0), 10)
	replicated(t, p, 20, 20)
}

func durable(t *testing.T, groups []pocketmq.BrokerGroup) *pocketmq.Cluster {
	return run(t, pocketmq.ClusterConfig{Groups: groups, Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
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
	inBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir(), Transport: over})
		var shared, first, second, stopped inbox
		consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: all("T"), Handler: shared.handler("")})
		for _, in := range []*inbox{&first, &second} {
			consumer(t, c, pocketmq.ConsumerConfig{Group: "b", Model: pocketmq.Broadcasting, Subscriptions: all("T"), Handler: in.handler("")})
		}
		cfg := pocketmq.ConsumerConfig{Group: "file", InstanceName: "one", Model: pocketmq.Broadcasting, OffsetDir: t.TempDir(), Subscriptions: all("T"), Handler: stopped.handler("")}
		co := consumer(t, c, cfg)
		loseTail(t, c, func() { require.NoError(t, co.Close()) })
		time.Sleep(5 * time.Minute)
		consumer(t, c, cfg)
		time.Sleep(time.Minute)
		for _, in := range []*inbox{&shared, &first, &second, &stopped} {
			assert.Equal(t, numbers(40), in.bodies())
		}
	})
}

func TestAReaderWithoutAnEpochIsMovedOutOfALostTail(t *testing.T) {
	t.Parallel()
	for name, slaves := range map[string]int{"lone broker": 0, "pair": 1} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := durable(t, pair(slaves, pocketmq.BrokerConfig{}))
				pullAt(t, dial(t, c, "broker-a"), "g", 0)
				loseTail(t, c, func() {})
				require.NoError(t, c.Kill("broker-a", 0)) // before the reader is back
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))

				conn := dial(t, c, "broker-a")
				_, err := conn.UpdateConsumerOffset(t.Context(), &protocol.UpdateConsumerOffsetRequest{Group: "g", Topic: "T", Offset: 20})
				require.NoError(t, err)
				for range 2 { // a response may be lost
					resp := pullAt(t, conn, "g", 20)
					assert.Equal(t, protocol.PullOffsetMoved, resp.Code)
					assert.Equal(t, int64(10), resp.NextBeginOffset)
				}
				committed, err := c.Admin().Offsets(t.Context(), "g", "T")
				require.NoError(t, err)
				assert.Equal(t, int64(10), committed[queue("T", "broker-a", 0)])
				assert.Len(t, pullAt(t, conn, "g", 10).Records, 20)
				assert.Len(t, pullAt(t, conn, "g", 25).Records, 5, "the session has read this log")

				fresh := dial(t, c, "broker-a")
				end, err := fresh.GetMaxOffset(t.Context(), &protocol.GetMaxOffsetRequest{Topic: "T"})
				require.NoError(t, err)
				assert.Equal(t, protocol.PullNotFound, pullAt(t, fresh, "new", end.Offset).Code, "it has looked its offset up")
				time.Sleep(3 * time.Minute)
				assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "later", 25).Records, 5, "a new group")
				assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "g", 28).Records, 2, "the group was served this far")
			})
		})
	}
}

func TestAKillMovesNoReader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, nil)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "g", 7).Records, 3)
	})
}

func TestAnUncleanElectionMovesReadersWithoutAnEpoch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, duo(pocketmq.BrokerConfig{}))
		p := producer(t, c, pocketmq.ProducerConfig{})
		replicated(t, p, 0, 10)
		time.Sleep(time.Second)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		replicated(t, p, 10, 10)
		time.Sleep(time.Second)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Second)
		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
		replicated(t, p, 20, 20)
		assert.Equal(t, int64(10), pullAt(t, dialMember(t, c, "broker-a", 1), "g", 20).NextBeginOffset)
	})
}

func TestAGroupsStartOffsetSurvivesAKill(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, nil)
		var in inbox
		cfg := pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromEnd, Subscriptions: all("T"), Handler: in.handler("")}
		require.NoError(t, consumer(t, c, cfg).Close())
		replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 0, 10)
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		consumer(t, c, cfg)
		time.Sleep(time.Second)
		assert.Equal(t, numbers(10), in.bodies())
	})
}

func TestALostTailIsRememberedAcrossRestarts(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]pocketmq.BrokerConfig{"kept": {}, "deleted": {Retention: time.Minute, CommitLogFileSize: 4 << 10}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := run(t, pocketmq.ClusterConfig{Groups: pair(0, cfg), Topics: map[string]int{"T": 1, "filler": 1}, Dir: t.TempDir()})
				for _, group := range []string{"away", "back"} {
					pullAt(t, dial(t, c, "broker-a"), group, 0)
				}
				loseTail(t, c, func() {})
				pullAt(t, dial(t, c, "broker-a"), "back", 10)
				fillLog(t, c)
				time.Sleep(3 * time.Minute)
				require.NoError(t, c.Kill("broker-a", 0))
				require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
				replicated(t, producer(t, c, pocketmq.ProducerConfig{}), 40, 10)
				if cfg.Retention > 0 {
					assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "away", 35).Records, 5)
					return
				}
				assert.Equal(t, int64(10), pullAt(t, dial(t, c, "broker-a"), "away", 20).NextBeginOffset)
				assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "back", 30).Records, 10, "it was served this far")
				assert.Len(t, pullAt(t, dial(t, c, "broker-a"), "new", 35).Records, 5)
			})
		})
	}
}

func TestABroadcastingMemberThatWasDownGetsWhatReplacesALostTail(t *testing.T) {
	t.Parallel()
	for name, slaves := range map[string]int{"lone broker": 0, "pair": 1} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := durable(t, pair(slaves, pocketmq.BrokerConfig{}))
				var away, stays inbox
				dir := t.TempDir()
				member := func(name string, in *inbox) *pocketmq.Consumer {
					return consumer(t, c, pocketmq.ConsumerConfig{Group: "b", InstanceName: name, Model: pocketmq.Broadcasting, OffsetDir: dir, Subscriptions: all("T"), Handler: in.handler("")})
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
				assert.Equal(t, numbers(40), away.bodies())
				assert.Equal(t, numbers(40), stays.bodies())
			})
		})
	}
}

func TestABroadcastingMemberWithoutANameIsCheckedAfterItsHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := durable(t, nil)
		consumer(t, c, pocketmq.ConsumerConfig{Group: "b", Model: pocketmq.Broadcasting, Subscriptions: all("T"), Handler: new(inbox).handler("")})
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
	bubble(t, func(t *testing.T) {
		c := durable(t, duo(pocketmq.BrokerConfig{}))
		var away, stays inbox
		dir := t.TempDir()
		member := func(name string, in *inbox) *pocketmq.Consumer {
			return consumer(t, c, pocketmq.ConsumerConfig{Group: name, InstanceName: name, Model: pocketmq.Broadcasting, OffsetDir: dir, Subscriptions: all("T"), Handler: in.handler("")})
		}
		first, second := member("away", &away), member("stays", &stays)
		p := producer(t, c, pocketmq.ProducerConfig{})
		replicated(t, p, 0, 10)
		pullAt(t, dial(t, c, "broker-a"), "official", 0)
		time.Sleep(10 * time.Second)
		require.NoError(t, c.Broker("broker-a", 1).Close())
		replicated(t, p, 10, 10)
		time.Sleep(time.Second)
		require.NoError(t, first.Close())
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 1))
		time.Sleep(time.Second)
		require.NoError(t, c.ElectUnclean(t.Context(), "broker-a", 1))
		replicated(t, p, 20, 20)
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(3 * time.Minute)
		require.NoError(t, second.Close())
		require.NoError(t, c.Elect(t.Context(), "broker-a", 0))

		assert.Equal(t, int64(10), pullAt(t, dialMember(t, c, "broker-a", 0), "official", 20).NextBeginOffset)
		member("away", &away)
		member("stays", &stays)
		time.Sleep(time.Second)
		assert.Equal(t, numbers(40), away.bodies())
		assert.Equal(t, numbers(40), stays.bodies(), "its file names the epoch, so it is not moved")
	})
}

func TestOffsetsLoweredAfterALostTailSurviveASecondCrash(t *testing.T) {
	bubble(t, func(t *testing.T) {
		ctx, q := t.Context(), queue("T", "broker-a", 0)
		c := run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}, Dir: t.TempDir()})
		require.NoError(t, c.Admin().CreateGroup(ctx, pocketmq.GroupConfig{Name: "g"}))
		mqtest.Publish(t, c, text("T", "lost"))
		require.NoError(t, c.Admin().SetOffset(ctx, "g", q, 1))
		require.NoError(t, c.PowerOff("broker-a", 0))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		mqtest.Publish(t, c, text("T", "new"))
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(ctx, "broker-a", 0))
		offsets, err := c.Admin().Offsets(ctx, "g", "T")
		require.NoError(t, err)
		assert.Equal(t, map[pocketmq.MessageQueue]int64{q: 0}, offsets)
	})
}
