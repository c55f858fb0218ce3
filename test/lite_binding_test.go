package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// newOrdinaryGroupRig returns a durable broker whose group G has offsets in the parent, and a backlog of lite messages.
func newOrdinaryGroupRig(t *testing.T) *rig.LimitedBroker {
	r := rig.NewLimitedBroker(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: rig.Pair(0, pocketmq.BrokerConfig{}),
		Subscriptions: map[string][]string{"G": {"T"}}})
	r.Names = 5
	require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))
	for range r.Names {
		require.NoError(t, r.Send(1000))
	}
	return r
}

// passTraffic has twice the limit consumed in another topic, so the cleaner moves what is kept.
func passTraffic(r *rig.LimitedBroker) {
	require.NoError(r.T, r.Cluster.Admin().CreateTopic(r.T.Context(), pocketmq.TopicConfig{Name: "other"}))
	rig.Consumer(r.T, r.Cluster, pocketmq.ConsumerConfig{Group: "other", Subscriptions: rig.All("other"),
		Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })})
	p := rig.Producer(r.T, r.Cluster, pocketmq.ProducerConfig{CompressOver: -1})
	const size = 64 << 10
	for range 2 * rig.SmallLimit / size {
		require.NoError(r.T, rig.ErrorOf(p.Send(r.T.Context(), &pocketmq.Message{Topic: "other", Body: make([]byte, size)})))
		time.Sleep(time.Second)
	}
}

func bindLimitedGroup(r *rig.LimitedBroker) error {
	return r.Cluster.Admin().UpdateGroup(r.T.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}})
}

// requireLiteConsumption sends to each lite topic, and expects a lite consumer to leave no backlog.
func requireLiteConsumption(r *rig.LimitedBroker) {
	for range r.Names {
		require.NoError(r.T, r.Send(1000))
	}
	_, handled := r.Consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
	r.RequireConsumed(handled)
	time.Sleep(5 * time.Minute)
	assert.Empty(r.T, r.Cluster.Master("broker-a").Status().Kept)
}

func TestABindingKeepsTheBacklogOfAnOrdinaryGroup(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		require.NoError(t, bindLimitedGroup(r))
		passTraffic(r)
		requireLiteConsumption(r)
	})
}

func TestABindingIsRefusedWhileOnlyTheParentHasTheBacklog(t *testing.T) {
	remedies := map[string]func(*rig.LimitedBroker){
		"consume": func(r *rig.LimitedBroker) {
			co, handled := r.Consume(pocketmq.ConsumerConfig{}, 0)
			r.RequireConsumed(handled)
			require.NoError(r.T, co.Close())
		},
		"skip": func(r *rig.LimitedBroker) {
			require.NoError(r.T, r.Cluster.Admin().SkipBacklog(r.T.Context(), "G", "T"))
		},
	}
	rig.EachInBubble(t, remedies, func(t *testing.T, remedy func(*rig.LimitedBroker)) {
		r := newOrdinaryGroupRig(t)
		rig.ExpireLiteTopics(t, r.Cluster)
		require.ErrorContains(t, bindLimitedGroup(r), "Admin.SkipBacklog")
		passTraffic(r)
		rig.CrashAndRestart(t, r.Cluster)
		require.ErrorContains(t, bindLimitedGroup(r), "Admin.SkipBacklog")

		remedy(r)
		require.NoError(t, bindLimitedGroup(r))
		r.Sent = 0
		requireLiteConsumption(r)
	})
}

func TestAnOrdinaryGroupIsBoundWithTheBacklogThatTheCleanerHasMoved(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		passTraffic(r)
		rig.CrashAndRestart(t, r.Cluster)
		passTraffic(r)
		require.NoError(t, bindLimitedGroup(r))
		requireLiteConsumption(r)
	})
}

func TestAGroupIsBoundOnceItHasFinishedTheMessagesWithoutALiteTopic(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		require.NoError(t, rig.ErrorOf(r.Producer.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("plain")})))
		require.ErrorContains(t, bindLimitedGroup(r), "has messages without a lite topic")
		require.NoError(t, r.Cluster.Admin().SkipBacklog(t.Context(), "G", "T"))
		require.NoError(t, bindLimitedGroup(r))
		r.Sent = 0
		requireLiteConsumption(r)
	})
}
