package pocketmq_test

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// moveKept lets retention delete all present files, so that it moves every kept message.
func (r *retentionRig) moveKept() {
	end := r.c.Master("broker-a").Status().WrittenPosition
	for i := 0; r.c.Master("broker-a").Status().MinPosition <= end; i++ {
		require.Less(r.t, i, 5, "the files are not deleted")
		r.noise(100)
		time.Sleep(rig.PastRetention)
	}
}

func TestEveryIDOfAMovedMessageKeepsWorking(t *testing.T) {
	t.Parallel()
	for layout, groups := range map[string]pocketmq.BrokerGroup{"alone": {}, "failover": {Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}} {
		t.Run(layout, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				groups.Config.KeepUnconsumed = true
				r := newRetentionRig(t, groups.Config, inDir(t), func(cfg *pocketmq.ClusterConfig) { cfg.Groups[0].Slaves = groups.Slaves })
				ctx, admin, dlq := t.Context(), r.c.Admin(), message.DLQTopic("g")
				r.send("T", 0, 1, 0)
				r.consume(pocketmq.ConsumerConfig{Group: "g", From: pocketmq.FromFirstOffset, Handler: func(context.Context, []*pocketmq.MessageExt) error {
					return pocketmq.DeadLetter(errors.New("bad"))
				}})
				var seen []*pocketmq.MessageExt
				for moves := range 3 {
					if moves > 0 {
						r.moveKept()
					}
					byTime, err := admin.MessagesByTime(ctx, dlq, time.Time{}, time.Time{}, 10)
					require.NoError(t, err)
					byKey, err := admin.MessagesByKey(ctx, dlq, "k0", time.Time{}, time.Time{}, 10)
					require.NoError(t, err)
					seen = slices.Concat(seen, byTime, byKey)
				}
				require.Len(t, seen, 6)

				var in rig.Inbox
				member := rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: in.Handler("g")})
				if master := r.c.Master("broker-a").ID(); groups.Slaves > 0 {
					require.NoError(t, r.c.Elect(ctx, "broker-a", (master+1)%3))
					time.Sleep(time.Minute)
				}
				conn := rig.DialMember(t, r.c, "broker-a", r.c.Master("broker-a").ID())
				for i, m := range seen {
					byID, err := admin.MessageByID(ctx, m.OffsetMsgID)
					if assert.NoError(t, err, i) {
						assert.Equal(t, []string{m.MsgID, m.OffsetMsgID}, []string{byID.MsgID, byID.OffsetMsgID})
					}
					assert.NoError(t, admin.ResendDeadLetter(ctx, m), i)
					_, err = protocol.Call(ctx, protocol.FromBrokerConn(conn), &protocol.ConsumeMessageDirectlyRequest{Group: "g", ClientID: member.ClientID(), MsgID: m.OffsetMsgID})
					assert.NoError(t, err, i)
				}
				time.Sleep(10 * time.Second)
				assert.Len(t, in.Bodies(), 2*len(seen))
			})
		})
	}
}

func TestAQueryByKeyPagesThroughMovedAndNewMessages(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true})
		r.consume(pocketmq.ConsumerConfig{Group: "g"})
		var ids []string
		for range 3 {
			if len(ids) > 0 {
				r.moveKept()
			}
			for range 50 {
				res, err := r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Keys: []string{"k"}, Body: []byte(strconv.Itoa(len(ids)))})
				require.NoError(t, err)
				ids = slices.Insert(ids, 0, res.OffsetMsgID)
			}
		}
		for _, most := range []int{10, 70, 150} {
			found, err := r.c.Admin().MessagesByKey(t.Context(), "T", "k", time.Time{}, time.Time{}, most)
			require.NoError(t, err)
			var got []string
			for _, m := range found {
				got = append(got, m.OffsetMsgID)
			}
			assert.True(t, slices.Equal(ids[:most], got), "the newest %d", most)
		}
	})
}

func TestAPoppedMessageThatWasMovedKeepsItsIDAndNoFiles(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newRetentionRig(t, pocketmq.BrokerConfig{KeepUnconsumed: true}, inDir(t))
		co, err := r.c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		sent := r.send("T", 0, 1, 0)[0]
		for range 2 {
			r.moveKept()
			got, err := co.Receive(t.Context(), 1, time.Minute)
			require.NoError(t, err)
			assert.Equal(t, sent.OffsetMsgID, got[0].OffsetMsgID)
			require.NoError(t, r.c.Kill("broker-a", 0))
			require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		}
	})
}

func TestAStateRecordIsNoMessage(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Groups: rig.Pair(2, pocketmq.BrokerConfig{Failover: true})})
		ctx := t.Context()
		require.NoError(t, c.Admin().CreateTopic(ctx, pocketmq.TopicConfig{Name: "T", ReadQueues: 1, WriteQueues: 1}))
		sent := mqtest.Publish(t, c, rig.Text("T", "x"))[0]
		co, err := c.StartSimpleConsumer(ctx, pocketmq.SimpleConsumerConfig{Group: "g", Subscriptions: rig.All("T"), From: pocketmq.FromFirstOffset})
		require.NoError(t, err)
		_, err = co.Receive(ctx, 1, time.Hour)
		require.NoError(t, err)
		mqtest.FastForward(t, c, time.Second)

		host, position, err := message.ParseOffsetMsgID(sent.OffsetMsgID)
		require.NoError(t, err)
		master := c.Master("broker-a")
		conn, end := rig.DialMember(t, c, "broker-a", master.ID()), master.Status().WrittenPosition
		require.GreaterOrEqual(t, end, int64(4))
		for at := int64(1); at <= end; at++ {
			if at == position {
				continue
			}
			_, err := c.Admin().MessageByID(ctx, message.OffsetMsgID(host, at))
			assert.ErrorIs(t, err, pocketmq.ErrNotFound, at)
			_, err = conn.ConsumerSendMsgBack(ctx, &protocol.ConsumerSendMsgBackRequest{Group: "g", Position: at})
			assert.Error(t, err, at)
		}
	})
}
