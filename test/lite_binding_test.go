package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// newOrdinaryGroupRig returns a durable broker whose group G has offsets in the parent, and a backlog of lite messages.
func newOrdinaryGroupRig(t *testing.T) *limitRig {
	r := newLimitRig(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Groups: pair(0, pocketmq.BrokerConfig{}),
		Subscriptions: map[string][]string{"G": {"T"}}})
	r.names = 5
	require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))
	for range r.names {
		require.NoError(t, r.send(1000))
	}
	return r
}

// passTraffic has twice the limit consumed in another topic, so the cleaner moves what is kept.
func (r *limitRig) passTraffic() {
	require.NoError(r.t, r.c.Admin().CreateTopic(r.t.Context(), pocketmq.TopicConfig{Name: "other"}))
	consumer(r.t, r.c, pocketmq.ConsumerConfig{Group: "other", Subscriptions: all("other"),
		Handler: pocketmq.EachMessage(func(context.Context, *pocketmq.MessageExt) error { return nil })})
	p := producer(r.t, r.c, pocketmq.ProducerConfig{CompressOver: -1})
	const size = 64 << 10
	for range 2 * smallLimit / size {
		require.NoError(r.t, second(p.Send(r.t.Context(), &pocketmq.Message{Topic: "other", Body: make([]byte, size)})))
		time.Sleep(time.Second)
	}
}

func (r *limitRig) bind() error {
	return r.c.Admin().UpdateGroup(r.t.Context(), "G", pocketmq.GroupUpdate{Lite: &pocketmq.LiteGroup{Parent: "T", Wildcard: true}})
}

// requireLiteConsumption sends to each lite topic, and expects a lite consumer to leave no backlog.
func (r *limitRig) requireLiteConsumption() {
	for range r.names {
		require.NoError(r.t, r.send(1000))
	}
	_, handled := r.consume(pocketmq.ConsumerConfig{LiteTopics: true}, 0)
	r.requireConsumed(handled)
	time.Sleep(5 * time.Minute)
	assert.Empty(r.t, r.c.Master("broker-a").Status().Kept)
}

func TestABindingKeepsTheBacklogOfAnOrdinaryGroup(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		require.NoError(t, r.bind())
		r.passTraffic()
		r.requireLiteConsumption()
	})
}

// expireLiteTopics deletes the names of T that only ordinary groups need.
func expireLiteTopics(t *testing.T, c *pocketmq.Cluster) {
	require.NoError(t, c.Admin().UpdateTopic(t.Context(), "T", pocketmq.TopicUpdate{LiteExpiration: 15 * time.Minute}))
	time.Sleep(20 * time.Minute)
}

func TestABindingIsRefusedWhileOnlyTheParentHasTheBacklog(t *testing.T) {
	remedies := map[string]func(*limitRig){
		"consume": func(r *limitRig) {
			co, handled := r.consume(pocketmq.ConsumerConfig{}, 0)
			r.requireConsumed(handled)
			require.NoError(r.t, co.Close())
		},
		"skip": func(r *limitRig) { require.NoError(r.t, r.c.Admin().SkipBacklog(r.t.Context(), "G", "T")) },
	}
	eachInBubble(t, remedies, func(t *testing.T, remedy func(*limitRig)) {
		r := newOrdinaryGroupRig(t)
		expireLiteTopics(t, r.c)
		require.ErrorContains(t, r.bind(), "Admin.SkipBacklog")
		r.passTraffic()
		crashAndRestart(t, r.c)
		require.ErrorContains(t, r.bind(), "Admin.SkipBacklog")

		remedy(r)
		require.NoError(t, r.bind())
		r.sent = 0
		r.requireLiteConsumption()
	})
}

func TestAnOrdinaryGroupIsBoundWithTheBacklogThatTheCleanerHasMoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		r.passTraffic()
		crashAndRestart(t, r.c)
		r.passTraffic()
		require.NoError(t, r.bind())
		r.requireLiteConsumption()
	})
}

func TestAGroupIsBoundOnceItHasFinishedTheMessagesWithoutALiteTopic(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newOrdinaryGroupRig(t)
		require.NoError(t, second(r.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("plain")})))
		require.ErrorContains(t, r.bind(), "has messages without a lite topic")
		require.NoError(t, r.c.Admin().SkipBacklog(t.Context(), "G", "T"))
		require.NoError(t, r.bind())
		r.sent = 0
		r.requireLiteConsumption()
	})
}
