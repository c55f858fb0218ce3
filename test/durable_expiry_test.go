package pocketmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// pendingTime is how long a message stays scheduled, or in an open transaction.
const pendingTime = 20 * time.Minute

// expiryRig is a durable cluster in which G has left topic T, which another group still reads.
type expiryRig struct {
	t *testing.T
	c *pocketmq.Cluster
	p *pocketmq.Producer
}

func newExpiryRig(t *testing.T) expiryRig {
	groups := rig.Pair(0, pocketmq.BrokerConfig{Retention: time.Minute, TransactionMaxChecks: 1 << 20})
	c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"T": 1, "U": 1}, Groups: groups})
	commitsWhenOld := func(_ context.Context, m *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
		if time.Since(m.BornTime) < pendingTime {
			return pocketmq.TransactionUnknown, nil
		}
		return pocketmq.TransactionCommit, nil
	}
	r := expiryRig{t, c, rig.Producer(t, c, pocketmq.ProducerConfig{CheckTransaction: commitsWhenOld})}
	r.start("other", "T")
	require.NoError(t, r.start("G", "T").Close())
	return r
}

func (r expiryRig) start(group, topic string) *pocketmq.Consumer {
	return rig.Consumer(r.t, r.c, pocketmq.ConsumerConfig{
		Group: group, Subscriptions: rig.All(topic), Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
}

func (r expiryRig) schedule() {
	require.NoError(r.t, rig.ErrorOf(r.p.Send(r.t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("scheduled"), Delay: pendingTime})))
}

func (r expiryRig) prepare() {
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	result, _ := r.p.SendInTransaction(r.t.Context(), rig.Text("T", "prepared"), undecided)
	require.Equal(r.t, pocketmq.SendOK, result.Status)
}

func TestASubscriptionExpiresOnlyAfterItsPendingMessages(t *testing.T) {
	rig.EachInBubble(t, map[string]func(expiryRig){"timer": expiryRig.schedule, "transaction": expiryRig.prepare}, func(t *testing.T, send func(expiryRig)) {
		r := newExpiryRig(t)
		send(r)
		r.start("G", "U")
		time.Sleep(pendingTime / 4)
		require.NoError(t, r.c.PowerOff("broker-a", 0))
		require.NoError(t, r.c.Restart(t.Context(), "broker-a", 0))
		time.Sleep(pendingTime / 4)
		send(r) // after the expiry was due, so it does not postpone that
		time.Sleep(pendingTime * 3 / 2)

		kept := r.c.Master("broker-a").Status().Kept
		require.Len(t, kept, 1)
		require.Equal(t, "G", kept[0].Group)
		require.EqualValues(t, 1, kept[0].Messages)
	})
}
