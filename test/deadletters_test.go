package pocketmq_test

import (
	"context"
	"fmt"
	"slices"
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

func giveUpAll(context.Context, []*pocketmq.MessageExt) error {
	return pocketmq.DeadLetter(rig.ErrTrial)
}

// deadLetters makes n dead letters of group g, oldest first.
func (r *retentionRig) deadLetters(n, noise int) []*pocketmq.MessageExt {
	r.runFor(0, "T")
	for i := range n {
		r.send("T", i, i+1, noise)
		r.consume(pocketmq.ConsumerConfig{Group: "g", Handler: giveUpAll})
	}
	return r.listed(pocketmq.Query{})
}

func (r *retentionRig) listed(q pocketmq.Query) []*pocketmq.MessageExt {
	q.OldestFirst, q.Max = true, -1
	letters, err := r.c.Admin().DeadLetters(r.t.Context(), "g", q)
	require.NoError(r.t, err)
	return letters
}

func (r *retentionRig) deleteLetters(letters ...*pocketmq.MessageExt) {
	var ids []string
	for _, m := range letters {
		ids = append(ids, m.MsgID)
	}
	deleted, err := r.c.Admin().DeleteDeadLetters(r.t.Context(), "g", ids)
	require.NoError(r.t, err)
	assert.ElementsMatch(r.t, ids, deleted)
}

func textsOfLetters(letters []*pocketmq.MessageExt) (bodies []string) {
	for _, m := range letters {
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

func TestADeletedDeadLetterStaysDeleted(t *testing.T) {
	t.Parallel()
	restart := func(stop func(*pocketmq.Cluster, string, int64) error) func(*retentionRig) {
		return func(r *retentionRig) {
			require.NoError(r.t, stop(r.c, "broker-a", 0))
			require.NoError(r.t, r.c.Restart(r.t.Context(), "broker-a", 0))
			r.p = rig.Producer(r.t, r.c, pocketmq.ProducerConfig{})
		}
	}
	for name, tc := range map[string]struct {
		failover bool
		then     func(*retentionRig)
	}{
		"running":       {then: func(*retentionRig) {}},
		"power failure": {then: restart((*pocketmq.Cluster).PowerOff)},
		"retention, then a crash": {then: func(r *retentionRig) {
			r.outlastRetention()
			restart((*pocketmq.Cluster).Kill)(r)
		}},
		"failover": {failover: true, then: func(r *retentionRig) {
			require.NoError(r.t, r.c.Kill("broker-a", r.c.Master("broker-a").ID()))
			time.Sleep(time.Minute)
		}},
		"deleted group": {then: func(r *retentionRig) { require.NoError(r.t, r.c.Admin().DeleteGroup(r.t.Context(), "g")) }},
		"backup": {then: func(r *retentionRig) {
			dir := r.t.TempDir()
			require.NoError(r.t, r.c.Backup(r.t.Context(), dir))
			rig.Stop(r.t, r.c)
			*r = retentionRig{t: r.t}
			restored := newKeepingRig(r.t, func(cfg *pocketmq.ClusterConfig) { cfg.Dir = dir })
			r.c, r.p = restored.c, restored.p
		}},
	} {
		t.Run(name, func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := newKeepingRig(t, func(cfg *pocketmq.ClusterConfig) {
					if tc.failover {
						rig.WithFailover(cfg)
					}
				})
				ctx, letters, dlq := t.Context(), r.deadLetters(6, 3), message.DLQTopic("g")
				r.deleteLetters(letters[4])
				r.deleteLetters(letters[0], letters[2])
				tc.then(r)

				want := []string{"1", "3", "5"}
				assert.Equal(t, want, textsOfLetters(r.listed(pocketmq.Query{})))
				assert.Equal(t, want, textsOfLetters(mqtest.Messages(t, r.c, dlq)))
				assert.Empty(t, r.listed(pocketmq.Query{Key: "k2"}))
				assert.Len(t, r.listed(pocketmq.Query{Key: "k3"}), 1)
				assert.Contains(t, r.c.Master("broker-a").Status().Kept, pocketmq.KeptMessages{Group: "g", Topic: dlq, Messages: 3})
				assert.Error(t, r.c.Admin().ResendDeadLetter(ctx, letters[2]))
				assert.ErrorIs(t, rig.ErrorOf(r.c.Admin().DeleteDeadLetters(ctx, "g", []string{letters[1].MsgID, letters[2].MsgID})), pocketmq.ErrNotFound)
				for _, pop := range []bool{false, true} {
					assert.Equal(t, want, r.consume(pocketmq.ConsumerConfig{Group: fmt.Sprint(pop), Subscriptions: rig.All(dlq), From: pocketmq.FromFirstOffset, Pop: pop}))
				}

				deleted, err := r.c.Admin().DeleteDeadLetters(ctx, "g", nil)
				require.NoError(t, err)
				assert.Len(t, deleted, 3)
				assert.Zero(t, r.stored(dlq))
				r.outlastRetention()
				assert.Less(t, r.logBytes(), int64(2*rig.SmallFile))
				assert.Empty(t, r.lost())
			})
		})
	}
}

func TestAResentDeadLetterThatFailsAgainIsANewOne(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		letters := r.deadLetters(3, 0)
		rig.Consumer(t, r.c, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("T"), Handler: giveUpAll})
		r.c.Inject(pocketmq.Fault{Code: protocol.CodeDeleteDeadLetters, Delay: 2 * time.Second}) // the resends fail meanwhile
		ids, err := r.c.Admin().ResendAndDeleteDeadLetters(t.Context(), "g", nil)
		require.NoError(t, err)
		assert.Len(t, ids, 3)
		again := r.listed(pocketmq.Query{})
		assert.ElementsMatch(t, textsOfLetters(letters), textsOfLetters(again))
		for _, m := range again {
			assert.Equal(t, 2, m.ReconsumeTimes)
		}
	})
}

func fillWithDeadLetters(r *rig.LimitedBroker, size int) {
	for range 3 { // retention frees the originals in between
		for r.Send(size) == nil {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(time.Minute)
	}
	assert.ErrorContains(r.T, r.Fill(size), "dead letters of consumer group G: resend or delete them")
}

func TestAFullBrokerResendsItsDeadLettersInParts(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2000, 20000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			rig.Bubble(t, func(t *testing.T) {
				r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
				co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: giveUpAll})
				fillWithDeadLetters(r, size)
				time.Sleep(time.Minute)
				require.NoError(t, co.Shutdown(t.Context()))
				_, handled := r.Consume(pocketmq.ConsumerConfig{}, 0)
				for {
					ids, err := r.Cluster.Admin().ResendAndDeleteDeadLetters(t.Context(), "G", nil)
					time.Sleep(time.Minute)
					if err == nil {
						break
					}
					require.ErrorIs(t, err, pocketmq.ErrDiskFull)
					require.NotEmpty(t, ids, "%v", err)
				}
				r.RequireConsumed(handled)
			})
		})
	}
}

func TestDeletingDeadLettersFreesAFullBroker(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"), Handler: giveUpAll})
		fillWithDeadLetters(r, 1000)
		letters, err := r.Cluster.Admin().DeadLetters(t.Context(), "G", pocketmq.Query{OldestFirst: true, Max: -1})
		require.NoError(t, err)
		var ids []string
		for _, m := range letters[1:] { // the oldest stays
			ids = append(ids, m.OffsetMsgID)
		}
		require.NoError(t, rig.ErrorOf(r.Cluster.Admin().DeleteDeadLetters(t.Context(), "G", ids)))
		time.Sleep(time.Minute)
		require.NoError(t, r.Send(1000))
		assert.True(t, slices.ContainsFunc(mqtest.DeadLetters(t, r.Cluster, "G"), func(m *pocketmq.MessageExt) bool { return m.MsgID == letters[0].MsgID }))
	})
}

func TestDeletedDeadLettersLeaveNoTraceInTheGroups(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		r := newKeepingRig(t)
		ctx, letters := t.Context(), r.deadLetters(2, 0)
		r.deleteLetters(letters[1])
		time.Sleep(3 * time.Minute)
		groups, err := r.c.Admin().GroupConfigs(ctx, true)
		require.NoError(t, err)
		assert.NotContains(t, fmt.Sprint(groups, r.c.Master("broker-a").Metrics()), "CID_RMQ_SYS_DLQ")

		require.NoError(t, r.c.Admin().DeleteTopic(ctx, message.DLQTopic("g")))
		assert.Len(t, r.deadLetters(2, 0), 2, "a new topic reuses the offsets")
	})
}
