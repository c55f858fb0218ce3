package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// toolCall sends a request to broker-a/0 as mqadmin does.
func toolCall[R any](t *testing.T, c *pocketmq.Cluster, q protocol.RequestOf[R]) (*R, error) {
	return protocol.Call(t.Context(), protocol.FromBrokerConn(rig.Dial(t, c, "broker-a")), q)
}

func toolResult[R any](t *testing.T, c *pocketmq.Cluster, q protocol.RequestOf[R]) R {
	t.Helper()
	r, err := toolCall(t, c, q)
	require.NoError(t, err)
	return *r
}

func TestToolsSeeMessagesInABlockedHandlerAsInFlight(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		c := rig.Run(t, pocketmq.ClusterConfig{Transport: over, Topics: map[string]int{"orders": 1}})
		co, release := blockedConsumer(t, c, pocketmq.ConsumerConfig{Group: "g", Orderly: true})
		stored := time.Now()
		publishOrders(t, c, 10)
		rig.SleepUntil(c.Broker("broker-a", 0).Metrics().Started.Add(20 * time.Second))

		want := protocol.GetConsumeStatsResponse{Rate: 0.5, Queues: []protocol.ConsumeStats{{Topic: "orders", BrokerOffset: 10, Pulled: 10}}}
		assert.Equal(t, want, toolResult(t, c, &protocol.GetConsumeStatsRequest{Group: "g", Topic: "orders"}))
		assert.Contains(t, toolResult(t, c, &protocol.GetBrokerConsumeStatsRequest{}).Groups["g"], want)
		assert.Empty(t, toolResult(t, c, &protocol.GetBrokerConsumeStatsRequest{OrderedOnly: true}).Groups)
		assert.Equal(t, 0.5, toolResult(t, c, &protocol.GetTopicStatsRequest{Topic: "orders"}).Rate)
		assert.Equal(t, []protocol.TimeSpan{{First: stored, Last: stored, Consumed: stored, Delay: time.Since(stored)}},
			toolResult(t, c, &protocol.GetConsumeTimeSpanRequest{Group: "g", Topic: "orders"}).Queues)
		running := &protocol.GetConsumerRunningInfoRequest{Group: "g", ClientID: co.ClientID()}
		queues := toolResult(t, c, running).Queues
		assert.Equal(t, protocol.OffsetRange{Count: 1}, queues[len(queues)-1].InOrder)

		release()
		mqtest.WaitConsumed(t, c, "g")
		status := toolResult(t, c, running).Status["orders"]
		assert.InDelta(t, 0.5, status.ConsumeRate, 0.03)
		assert.Equal(t, status.ConsumeRate, status.PullRate)
		assert.InDelta(t, 2*time.Second, status.ConsumeTime, float64(100*time.Millisecond), "one call of 20 s among ten")
		assert.Equal(t, []protocol.ConsumeStats{{Topic: "orders", BrokerOffset: 10, ConsumerOffset: 10, LastTime: stored}},
			toolResult(t, c, &protocol.GetConsumeStatsRequest{Group: "g", Topic: "orders"}).Queues)
		assert.Zero(t, toolResult(t, c, &protocol.GetConsumeTimeSpanRequest{Group: "g", Topic: "orders"}).Queues[0].Delay)
	})
}

func TestToolsGetStatisticsByPeriod(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, b := oneQueueOfOrders(t)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{})
		batch := func(n int) {
			var msgs []*pocketmq.Message
			for range n {
				msgs = append(msgs, rig.Text("orders", "x"))
			}
			_, err := p.SendBatch(t.Context(), msgs)
			require.NoError(t, err)
		}
		batch(8)
		rig.SleepUntil(b.Metrics().Started.Add(100 * time.Second))
		batch(12)
		toolResult(t, c, &protocol.PullMessageRequest{Group: "g", Topic: "orders", MaxMessages: 5, HasExpression: true, Expression: "*"})

		all := protocol.StatsItem{Sum: 20, Rate: 0.2, PerRequest: 10}
		for _, q := range []protocol.GetStatsRequest{
			{Name: "TOPIC_PUT_NUMS", Key: "orders"}, {Name: "BROKER_PUT_NUMS", Key: "DefaultCluster"}, {Name: "BROKER_PUT_NUMS_WITHOUT_SYSTEM_TOPIC", Key: "DefaultCluster"},
		} {
			assert.Equal(t, protocol.GetStatsResponse{Minute: protocol.StatsItem{Sum: 12, Rate: 0.2, PerRequest: 12}, Hour: all, Day: all}, toolResult(t, c, &q), q.Name)
		}
		m := b.Metrics()
		for q, want := range map[protocol.GetStatsRequest]int64{
			{Name: "TOPIC_PUT_SIZE", Key: "orders"}: m.In.Bytes, {Name: "TOPIC_PUT_NUMS", Key: "SCHEDULE_TOPIC_XXXX"}: 0,
			{Name: "GROUP_GET_NUMS", Key: "orders@g"}: 5, {Name: "GROUP_GET_SIZE", Key: "orders@g"}: m.Out.Bytes,
			{Name: "SNDBCK_PUT_NUMS", Key: "orders@g"}: 0, {Name: "BROKER_GET_NUMS", Key: "DefaultCluster"}: 5,
		} {
			assert.Equal(t, want, toolResult(t, c, &q).Day.Sum, q.Name)
		}
		for _, q := range []protocol.GetStatsRequest{{Name: "GROUP_GET_NUMS", Key: "orders@h"}, {Name: "TOPIC_PUT_NUMS", Key: "none"}, {Name: "NONE", Key: "orders@g"}} {
			_, err := toolCall(t, c, &q)
			assert.ErrorContains(t, err, fmt.Sprintf("The stats <%s> <%s> not exist", q.Name, q.Key))
		}
	})
}

func TestBrokerStatsHaveRealFiguresInTheFormatsOfRocketMQ(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		time.Sleep(24*time.Hour - 10*time.Second) // a bubble begins at midnight in UTC
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, Topics: map[string]int{"orders": 1}})
		started, first := c.Broker("broker-a", 0).Metrics().Started, time.Now()
		publishOrders(t, c, 6)
		rig.SleepUntil(started.Add(20 * time.Second))
		mqtest.Publish(t, c, rig.Text("orders", "x"), rig.Text("orders", "x"),
			&pocketmq.Message{Topic: "orders", Body: []byte("x"), DelayLevel: 3}, &pocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: time.Hour})
		toolResult(t, c, &protocol.PullMessageRequest{Group: "g", Topic: "orders", MaxMessages: 5, HasExpression: true, Expression: "*"})
		synctest.Wait()

		list, err := c.Admin().BrokerStats(t.Context())
		require.NoError(t, err)
		require.Len(t, list, 2)
		got, values := list[0], list[0].Values
		assert.InDelta(t, 0.5, got.DiskUsed, 0.5)
		got.Values, got.DiskUsed = nil, 0
		assert.Equal(t, pocketmq.BrokerStats{
			Name: "broker-a", Addr: c.Broker("broker-a", 0).Addr(), Version: "V5_3_3", Started: started, PutRate: 0.5, GetRate: 0.25, Oldest: first,
		}, got)
		for key, want := range map[string]string{
			"putTps": "0.4 0.5 0.5", "getFoundTps": "0.1 0.05 0.05", "getTransferedTps": "0.5 0.25 0.25", "putMessageTimesTotal": "10",
			"msgPutTotalYesterdayMorning": "0", "msgPutTotalTodayMorning": "6", "msgPutTotalTodayNow": "10", "msgGetTotalTodayNow": "5",
			"scheduleMessageOffset_3": "0,1", "timerCongestNum": "1", "timerEnqueueTps": "0.05", "brokerActive": "true", "brokerVersion": "479",
			"runtime": "[ 0 days, 0 hours, 0 minutes, 20 seconds ]",
		} {
			assert.Equal(t, want, values[key], key)
		}
		assert.Regexp(t, `^\[<=0ms\]:10( \[[^ :]+\]:0){12}$`, values["putMessageDistributeTime"])
		assert.Regexp(t, `^Total : [\d.]+ [KMGTPE]iB, Free : [\d.]+ [KMGTPE]iB\.$`, values["commitLogDirCapacity"])
		assert.Regexp(t, `^[\d.]+ (B|KiB)$`, values["remainHowManyDataToFlush"])
		// rocketmq-exporter parses these as integers, without a check.
		for key := range strings.FieldsSeq(`bootTimestamp putMessageEntireTimeMax putMessageSizeTotal dispatchMaxBuffer getMessageEntireTimeMax
			commitLogMinOffset commitLogMaxOffset dispatchBehindBytes remainTransientStoreBufferNumbs pageCacheLockTimeMills earliestMessageTimeStamp
			startAcceptSendRequestTimeStamp msgGetTotalYesterdayMorning msgGetTotalTodayMorning
			sendThreadPoolQueueSize sendThreadPoolQueueCapacity sendThreadPoolQueueHeadWaitTimeMills pullThreadPoolQueueSize pullThreadPoolQueueCapacity
			pullThreadPoolQueueHeadWaitTimeMills queryThreadPoolQueueSize queryThreadPoolQueueCapacity queryThreadPoolQueueHeadWaitTimeMills`) {
			_, err := strconv.ParseInt(values[key], 10, 64)
			assert.NoError(t, err, key)
		}
		assert.Equal(t, []string{"false", values["commitLogMaxOffset"]}, []string{list[1].Values["brokerActive"], list[1].Values["commitLogMaxOffset"]})
		link, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.DialMember(t, c, "broker-a", 1)), &protocol.GetHAStatusRequest{})
		require.NoError(t, err)
		assert.Equal(t, []time.Duration{0, 0}, []time.Duration{time.Since(link.Client.LastRead), time.Since(link.Client.LastWrite)})

		require.NoError(t, c.Pause("broker-a", 1))
		list, err = c.Admin().BrokerStats(t.Context())
		require.NoError(t, err)
		assert.NoError(t, list[0].Err)
		assert.ErrorIs(t, list[1].Err, context.DeadlineExceeded)
		require.NoError(t, c.Resume("broker-a", 1))
	})
}

func TestToolsInspectClientsAndQueues(t *testing.T) {
	t.Parallel()
	for name, filter := range map[string]pocketmq.Filter{"tags": pocketmq.Tags("b"), "SQL": pocketmq.SQL("TAGS = 'b'")} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, b := oneQueueOfOrders(t)
				p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop"})
				co := rig.Consumer(t, c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"orders": filter}, Handler: new(rig.Inbox).Handler("")})
				for _, tag := range []string{"a", "b", "c"} {
					_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Tag: tag, Body: []byte("x")})
					require.NoError(t, err)
				}
				time.Sleep(31 * time.Second) // the producer's heartbeat

				members := toolResult(t, c, &protocol.GetProducerConnectionRequest{Group: "shop"}).Members
				require.Len(t, members, 1)
				assert.Equal(t, []string{p.ClientID(), "GO"}, []string{members[0].ClientID, members[0].Language})
				assert.Equal(t, []protocol.ProducerConnection{{Connection: members[0], LastHeartbeat: time.Now().Add(-time.Second)}},
					toolResult(t, c, &protocol.GetProducersRequest{}).Groups["shop"])
				_, err := toolCall(t, c, &protocol.GetProducerConnectionRequest{Group: "none"})
				assert.ErrorContains(t, err, "the producer group[none] not exist")

				topics := toolResult(t, c, &protocol.GetGroupTopicsRequest{Group: "g"})
				assert.Equal(t, protocol.GetGroupTopicsResponse{Topics: []string{"orders"}, BrokerAddr: b.Addr()}, topics)
				system := toolResult(t, c, &protocol.GetBrokerSystemTopicsRequest{}).Topics
				assert.Subset(t, system, []string{"TBW102", "broker-a", "DefaultCluster"})
				assert.NotContains(t, system, "orders")

				sub := toolResult(t, c, &protocol.GetSubscriptionRequest{Group: "g", Topic: "orders"}).Subscription
				require.NotNil(t, sub)
				got := toolResult(t, c, &protocol.QueryConsumeQueueRequest{Topic: "orders", Offset: 1, Count: 5, Group: "g"})
				size := int(b.Metrics().In.Bytes / 3)
				assert.Equal(t, protocol.QueryConsumeQueueResponse{MaxOffset: 3, Subscription: sub, Entries: []protocol.QueueEntry{
					{Position: 2, Size: size, TagsCode: 'b', Matches: true}, {Position: 3, Size: size, TagsCode: 'c'},
				}}, got)
				for q, want := range map[protocol.QueryConsumeQueueRequest]string{
					{Topic: "none", Count: 1}: "not exist", {Topic: "orders", QueueID: 1, Count: 1}: "queue", {Topic: "orders"}: "1 to 1024", {Topic: "orders", Offset: 4, Count: 1}: "offsets are 0 to 3",
				} {
					_, err := toolCall(t, c, &q)
					assert.ErrorContains(t, err, want)
				}

				require.NoError(t, co.Close())
				synctest.Wait()
				assert.Nil(t, toolResult(t, c, &protocol.GetSubscriptionRequest{Group: "g", Topic: "orders"}).Subscription)
			})
		})
	}
}

func TestToolsDeleteExpiredFilesAtOnce(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{CommitLogFileSize: 4096, Retention: 3 * time.Second}}},
			Topics: map[string]int{"orders": 1},
		})
		publishOrders(t, c, 40)
		time.Sleep(4 * time.Second)
		require.Equal(t, int64(1), c.Broker("broker-a", 0).Status().MinPosition)
		toolResult(t, c, &protocol.DeleteExpiredRequest{})
		synctest.Wait()
		assert.Positive(t, toolResult(t, c, &protocol.GetMinOffsetRequest{Topic: "orders"}).Offset)
	})
}

func TestToolsCleanTheQueuesOfAHalfDeletedTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}}, Topics: map[string]int{"orders": 1, "kept": 1}})
		mqtest.Publish(t, c, rig.Text("orders", "x"), rig.Text("kept", "x"), &pocketmq.Message{Topic: "kept", Body: []byte("x"), DelayLevel: 18})
		require.NoError(t, c.SlowDisk("broker-a", 0, 100*time.Millisecond))
		deleted := make(chan error, 1)
		go func() {
			_, err := toolCall(t, c, &protocol.DeleteTopicRequest{Topic: "orders"})
			deleted <- err
		}()
		for err := error(nil); err == nil; _, err = toolCall(t, c, &protocol.GetTopicConfigRequest{Topic: "orders"}) {
			time.Sleep(7 * time.Millisecond)
		}
		require.NoError(t, c.FullDisk("broker-a", 0, true)) // the config is gone, the queues are not
		require.Error(t, <-deleted)
		require.NoError(t, errors.Join(c.FullDisk("broker-a", 0, false), c.SlowDisk("broker-a", 0, 0)))
		time.Sleep(time.Minute)
		require.Equal(t, int64(1), toolResult(t, c, &protocol.GetMaxOffsetRequest{Topic: "orders"}).Offset)

		for id := range int64(2) {
			_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.DialMember(t, c, "broker-a", 1-id)), &protocol.CleanUnusedTopicsRequest{})
			require.NoError(t, err)
		}
		assert.Zero(t, toolResult(t, c, &protocol.GetMaxOffsetRequest{Topic: "orders"}).Offset)
		assert.Len(t, mqtest.Messages(t, c, "kept"), 1)
		assert.Len(t, mqtest.Scheduled(t, c), 1)
	})
}

func updatableCluster(t *testing.T, keys ...string) (c *pocketmq.Cluster, update func(properties string) error) {
	c = rig.Run(t, pocketmq.ClusterConfig{
		Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{UpdatableKeys: keys, CommitLogFileSize: 4096}}, {Name: "broker-b"}},
		Topics: map[string]int{"orders": 1},
	})
	return c, func(properties string) error {
		_, err := toolCall(t, c, &protocol.UpdateBrokerConfigRequest{Settings: properties})
		return err
	}
}

func TestSettingsChangeOnlyIfAllAreAllowedAndValid(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, update := updatableCluster(t, "maxMessageSize", "brokerPermission")
		before := toolResult(t, c, &protocol.GetBrokerConfigRequest{})
		for properties, want := range map[string]string{
			"maxMessageSize=10\nfileReservedTime=1": `setting "fileReservedTime" of broker-a/0 cannot be changed, nothing was changed; BrokerConfig.UpdatableKeys allows maxMessageSize, brokerPermission`,
			"maxMessageSize=10\nbrokerPermission=7": `setting brokerPermission of broker-a/0 is "7", it must be 6`,
			"brokerPermission=4\nmaxMessageSize":    `is "", it must be an integer`,
			"maxMessageSize=4194305":                "must be an integer from 1 to 4194304; nothing was changed",
			"# nothing":                             "has no setting",
		} {
			assert.ErrorContains(t, update(properties), want)
		}
		_, err := protocol.Call(t.Context(), protocol.FromBrokerConn(rig.Dial(t, c, "broker-b")), &protocol.UpdateBrokerConfigRequest{Settings: "brokerPermission=4"})
		assert.ErrorIs(t, err, pocketmq.ErrNoPermission, "it is off by default")
		assert.Equal(t, before, toolResult(t, c, &protocol.GetBrokerConfigRequest{}))

		require.NoError(t, update(" maxMessageSize = 10\r\n"))
		assert.Equal(t, "10", toolResult(t, c, &protocol.GetBrokerConfigRequest{}).Settings["maxMessageSize"])
		require.NoError(t, c.Kill("broker-a", 0))
		require.NoError(t, c.Restart(t.Context(), "broker-a", 0))
		assert.Equal(t, before, toolResult(t, c, &protocol.GetBrokerConfigRequest{}))

		_, err = pocketmq.NewBroker(pocketmq.BrokerConfig{UpdatableKeys: []string{"brokerName"}})
		assert.ErrorContains(t, err, `UpdatableKeys has "brokerName", which cannot change at run time: use brokerPermission, `)
		_, err = pocketmq.StartCluster(t.Context(), pocketmq.ClusterConfig{NameServerUpdatableKeys: []string{"listenPort"}})
		assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
	})
}

func TestSettingBrokerPermissionDrainsABroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, update := updatableCluster(t, "brokerPermission")
		ctx, p, b := t.Context(), rig.Producer(t, c, pocketmq.ProducerConfig{}), c.Broker("broker-a", 0)
		routed := func() pocketmq.Perm {
			r, err := dialNameServer(t, c, 0).GetRoute(ctx, &protocol.GetRouteRequest{Topic: "orders"})
			require.NoError(t, err)
			return r.Route.Queues[0].Perm
		}
		_, err := p.Queues(ctx, "orders")
		require.NoError(t, err)
		require.NoError(t, update("brokerPermission=4"))
		assert.Equal(t, pocketmq.PermRead, routed())
		for range 2 {
			res, err := p.Send(ctx, rig.Text("orders", "x"))
			require.NoError(t, err)
			assert.Equal(t, "broker-b", res.Queue.BrokerName, "also with a stale route")
		}
		assert.Equal(t, "broker-a is not writable: its brokerPermission was set to 4", b.Status().Reason)

		polls := make(chan error, 2)
		go func() {
			_, err := toolCall(t, c, &protocol.PullMessageRequest{Group: "g", Topic: "orders", MaxMessages: 1, HasExpression: true, Expression: "*", Suspend: 10 * time.Second})
			polls <- err
		}()
		go func() {
			_, err := toolCall(t, c, &protocol.PopMessageRequest{Group: "h", Topic: "orders", MaxMessages: 1, Invisible: time.Minute, Poll: 10 * time.Second})
			polls <- err
		}()
		synctest.Wait()
		require.Equal(t, 2, b.Status().HeldPulls)
		require.NoError(t, update("brokerPermission=2"))
		synctest.Wait()
		require.Len(t, polls, 2)
		assert.ErrorIs(t, <-polls, pocketmq.ErrNoPermission)
		assert.ErrorIs(t, <-polls, pocketmq.ErrNoPermission)
		time.Sleep(time.Minute) // periodic registrations
		assert.Equal(t, []pocketmq.Perm{pocketmq.PermWrite, pocketmq.PermWrite}, []pocketmq.Perm{routed(), b.Metrics().Perm})

		require.NoError(t, update("brokerPermission=6"))
		assert.Equal(t, pocketmq.PermRead|pocketmq.PermWrite, routed())
		assert.True(t, b.Status().Writable)
	})
}

func TestSettingsOfABrokerTakeEffect(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, update := updatableCluster(t, "fileReservedTime", "maxMessageSize", "timerMaxDelaySec", "transactionCheckMax", "transactionTimeOut")
		require.NoError(t, c.Kill("broker-b", 0))
		ctx, checks := t.Context(), make(chan time.Time, 20)
		p := rig.Producer(t, c, pocketmq.ProducerConfig{Group: "shop", CheckTransaction: func(context.Context, *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			checks <- time.Now()
			return pocketmq.TransactionUnknown, nil
		}})
		require.NoError(t, update("fileReservedTime=1\nmaxMessageSize=3\ntimerMaxDelaySec=60\ntransactionCheckMax=2\ntransactionTimeOut=600000"))
		_, err := p.Send(ctx, rig.Text("orders", "1234"))
		assert.ErrorContains(t, err, "takes at most 3")
		_, err = p.Send(ctx, &pocketmq.Message{Topic: "orders", Body: []byte("x"), Delay: 61 * time.Second})
		assert.ErrorContains(t, err, "exceeds the maximum of 1m0s")

		sent := time.Now()
		publishOrders(t, c, 40)
		_, _ = p.SendInTransaction(ctx, rig.Text("orders", "x"), func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil })
		time.Sleep(59 * time.Minute)
		require.Len(t, checks, 2)
		assert.GreaterOrEqual(t, (<-checks).Sub(sent), 10*time.Minute)
		assert.Zero(t, toolResult(t, c, &protocol.GetMinOffsetRequest{Topic: "orders"}).Offset)
		time.Sleep(2 * time.Minute)
		assert.Positive(t, toolResult(t, c, &protocol.GetMinOffsetRequest{Topic: "orders"}).Offset)
	})
}

func TestSettingsOfANameServerTakeEffect(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{
			NameServerUpdatableKeys: []string{"enableAllTopicList", "enableTopicList", "notifyMinBrokerIdChanged", "orderMessageEnable", "scanNotActiveBrokerInterval"},
			Groups:                  []pocketmq.BrokerGroup{{Name: "broker-a", Slaves: 1}},
			Timings:                 pocketmq.Timings{BrokerRegister: 5 * time.Second, BrokerExpire: 20 * time.Second},
		})
		ctx, conn := t.Context(), dialNameServer(t, c, 0)
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "orders", Order: true}))
		_, err := conn.UpdateNameServerConfig(ctx, &protocol.UpdateNameServerConfigRequest{Settings: "enableTopicList=no"})
		assert.ErrorContains(t, err, "must be true or false")
		_, err = conn.UpdateNameServerConfig(ctx, &protocol.UpdateNameServerConfigRequest{
			Settings: "enableAllTopicList=false\nenableTopicList=FALSE\nnotifyMinBrokerIdChanged=false\norderMessageEnable=false\nscanNotActiveBrokerInterval=60000\n",
		})
		require.NoError(t, err)
		_, err = conn.GetAllTopics(ctx, &protocol.GetAllTopicsRequest{})
		assert.ErrorContains(t, err, "enableAllTopicList was set to false")
		_, err = conn.GetTopicsByCluster(ctx, &protocol.GetTopicsByClusterRequest{Cluster: "DefaultCluster"})
		assert.ErrorContains(t, err, "enableTopicList was set to false")
		route, err := conn.GetRoute(ctx, &protocol.GetRouteRequest{Topic: "orders"})
		require.NoError(t, err)
		assert.Empty(t, route.Route.OrderConf)

		notices := func() int64 {
			return requestsOf(c.Broker("broker-a", 1).Metrics().Requests, protocol.CodeNotifyMinBrokerID).Time.Count
		}
		synctest.Wait()
		before := notices()
		require.NoError(t, c.Pause("broker-a", 0))
		time.Sleep(59 * time.Second)
		assert.Len(t, c.NameServer(0).Status().Brokers, 2)
		time.Sleep(2 * time.Second)
		assert.Len(t, c.NameServer(0).Status().Brokers, 1)
		assert.Equal(t, before, notices())
		require.NoError(t, c.Resume("broker-a", 0))
	})
}
