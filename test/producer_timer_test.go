package pocketmq_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestFractionsOfAMillisecondNeverMakeATimerEarly(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		p := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{})
		time.Sleep(time.Second + 900*time.Microsecond)
		const delay = time.Second + 500*time.Microsecond
		due := time.Now().Add(delay)
		for _, m := range []pocketmq.Message{{Delay: delay}, {DeliverAt: due}} {
			m.Topic, m.Body = "T", []byte("x")
			_, err := p.Send(t.Context(), &m)
			require.NoError(t, err)
			_, err = p.SendBatch(t.Context(), []*pocketmq.Message{&m})
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		}
		l.settles(2*time.Second, "x", "x")
		for _, a := range l.delivered.Arrivals() {
			assert.WithinRange(t, a.At, due, due.Add(2*time.Millisecond))
		}
	})
}

func TestAnyProducerCanRecallUntilTheMessageIsDue(t *testing.T) {
	rig.InBubbles(t, func(t *testing.T, over pocketmq.Transport) {
		l := newClientLab(t, pocketmq.ClusterConfig{Transport: over, Groups: groups("broker-a", "broker-b")})
		p, other := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{}), rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{Group: "other"})
		send := func(body string, in time.Duration) *pocketmq.SendResult {
			res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(body), DeliverAt: time.Now().Add(in)})
			require.NoError(t, err)
			return res
		}
		a, b, kept := send("a", time.Minute), send("b", time.Minute), send("kept", time.Minute)
		assert.Empty(t, send("past", -time.Minute).RecallHandle)
		for _, res := range []*pocketmq.SendResult{a, b, a} {
			id, err := other.Recall(t.Context(), "T", res.RecallHandle)
			require.NoError(t, err)
			assert.Equal(t, res.MsgID, id)
		}
		for topic, handle := range map[string]string{"T": "", "U": kept.RecallHandle} {
			_, err := p.Recall(t.Context(), topic, handle)
			assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
			assert.NotErrorIs(t, err, pocketmq.ErrIllegalOperation)
		}
		l.settles(61*time.Second, "kept", "past")
		_, err := p.Recall(t.Context(), "T", kept.RecallHandle)
		assert.ErrorIs(t, err, pocketmq.ErrIllegalOperation)
	})
}

func TestAForwardedTimerOrTransactionalMessageIsAPlainOne(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		p := l.producer(pocketmq.TransactionUnknown)
		l.send(p, "transaction", pocketmq.TransactionCommit)
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: 5 * time.Second})
		require.NoError(t, err)
		l.settles(6*time.Second, "timer", "transaction")
		for _, a := range l.delivered.Arrivals() {
			_, err := p.Send(t.Context(), &a.Msg.Message)
			require.NoError(t, err)
		}
		l.settles(time.Second, "timer", "timer", "transaction", "transaction")
		for _, a := range l.delivered.Arrivals()[2:] {
			assert.Empty(t, a.Msg.TransactionID+a.Msg.Property(message.PropTimerDelayMs)+a.Msg.Property(message.PropTimerOutMs))
		}
	})
}

func TestRecallCancelsTheCopiesOfARetriedSend(t *testing.T) {
	t.Parallel()
	for _, brokers := range [][]string{{"broker-a"}, {"broker-a", "broker-b"}} {
		t.Run(fmt.Sprint(brokers), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				l := newClientLab(t, pocketmq.ClusterConfig{Groups: groups(brokers...)})
				p := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{AttemptTimeout: time.Second})
				l.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Times: 1, DropReply: true})
				res, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute})
				require.NoError(t, err)
				pending := 0
				for b := range l.Brokers() {
					pending += b.Status().PendingTimers
				}
				require.Equal(t, 2, pending)

				_, err = p.Recall(t.Context(), "T", res.RecallHandle[:64])
				assert.ErrorIs(t, err, pocketmq.ErrIllegalMessage, "a truncated handle")
				_, err = p.Recall(t.Context(), "T", res.RecallHandle)
				require.NoError(t, err)
				l.settles(2 * time.Minute)
			})
		})
	}
}

func TestATimeBeyondTheRangeOfMillisecondsIsRefused(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{})
		p := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{})
		for _, seconds := range []int64{1 << 62, math.MaxInt64} {
			_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), DeliverAt: time.Unix(seconds, 0)})
			assert.ErrorContains(t, err, "MaxDelay")
		}
	})
}

func TestAMasterThatHandedOverDeliversTimersInItsNextTerm(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		l := newClientLab(t, pocketmq.ClusterConfig{Groups: rig.Trio()})
		_, err := rig.Producer(t, l.Cluster, pocketmq.ProducerConfig{}).Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), Delay: time.Minute})
		require.NoError(t, err)
		for _, id := range []int64{1, 0} {
			rig.AwaitGroup(t, l.Cluster)
			require.NoError(t, l.Elect(t.Context(), "broker-a", id))
		}
		l.settles(2*time.Minute, "x")
	})
}
