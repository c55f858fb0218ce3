package pocketmq_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func durableBacklog(t *testing.T, messages int) (*pocketmq.Cluster, rawPopper) {
	c := rig.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, Topics: map[string]int{"orders": 1}})
	publishNumbers(t, c, messages)
	return c, rawPopper{t, protocol.FromBrokerConn(rig.Dial(t, c, "broker-a")), "orders"}
}

func popOne(p rawPopper, q protocol.PopMessageRequest) protocol.Ack {
	q.MaxMessages = 1
	msgs, err := p.tryPop(p.t.Context(), q)
	require.NoError(p.t, err)
	require.Len(p.t, msgs, 1)
	return protocol.Ack{Group: "g", Topic: "orders", Receipt: msgs[0].Receipt}
}

func isSynced(c *pocketmq.Cluster) bool {
	s := c.Master("broker-a").Status()
	return s.SyncedPosition == s.WrittenPosition
}

func TestADeferrableAcknowledgementWaitsBrieflyForAnotherFsync(t *testing.T) {
	t.Parallel()
	send := func(c *pocketmq.Cluster, p rawPopper) {
		assert.NoError(p.t, rig.ErrorOf(rig.Producer(p.t, c, pocketmq.ProducerConfig{}).Send(p.t.Context(), rig.Text("orders", "later"))))
	}
	pop := func(c *pocketmq.Cluster, p rawPopper) {
		popOne(p, protocol.PopMessageRequest{Invisible: time.Minute})
		assert.True(p.t, isSynced(c), "a pop responds after its fsync")
	}
	for name, tt := range map[string]struct {
		deferrable, ordered bool
		backlog             int
		after2ms            func(*pocketmq.Cluster, rawPopper)
		takes               time.Duration
	}{
		"not deferrable":          {backlog: 2},
		"alone":                   {deferrable: true, backlog: 2, takes: 5 * time.Millisecond},
		"before a send":           {deferrable: true, backlog: 2, after2ms: send, takes: 2 * time.Millisecond},
		"before a pop":            {deferrable: true, backlog: 2, after2ms: pop, takes: 2 * time.Millisecond},
		"ordered, last":           {deferrable: true, ordered: true, backlog: 1, takes: 5 * time.Millisecond},
		"ordered, with a backlog": {deferrable: true, ordered: true, backlog: 2},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				c, p := durableBacklog(t, tt.backlog)
				ack := popOne(p, protocol.PopMessageRequest{Invisible: time.Minute, Order: tt.ordered})
				var other sync.WaitGroup
				defer other.Wait()
				if tt.after2ms != nil {
					other.Go(func() {
						time.Sleep(2 * time.Millisecond)
						tt.after2ms(c, p)
					})
				}
				began, position := time.Now(), writtenPosition(c)+1
				require.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), p.conn, &protocol.AckMessageRequest{Ack: ack, Deferrable: tt.deferrable})))
				assert.Equal(t, tt.takes, time.Since(began))
				assert.GreaterOrEqual(t, c.Master("broker-a").Status().SyncedPosition, position)
			})
		})
	}
}

func TestAMessageThatExpiresDuringItsDeferredAcknowledgementIsNotRedelivered(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		_, p := durableBacklog(t, 2)
		ack := popOne(p, protocol.PopMessageRequest{Invisible: time.Second})
		time.Sleep(time.Second - time.Millisecond)
		var acknowledging sync.WaitGroup
		defer acknowledging.Wait()
		acknowledging.Go(func() {
			assert.NoError(t, rig.ErrorOf(protocol.Call(t.Context(), p.conn, &protocol.AckMessageRequest{Ack: ack, Deferrable: true})))
		})
		time.Sleep(3 * time.Millisecond)
		assert.EqualValues(t, 1, popOne(p, protocol.PopMessageRequest{Invisible: time.Second}).Receipt.Offset)
	})
}

func TestAConsumersOnlyWorkerDefersNoAcknowledgement(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c, _ := durableBacklog(t, 50)
		got := startBilling(t, c, pocketmq.ConsumerConfig{Concurrency: 1, PullBatchSize: 1})
		time.Sleep(4 * time.Millisecond)
		assert.Len(t, got.Bodies(), 50)
	})
}
