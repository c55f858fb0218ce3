package pocketmq_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// deletionRig is a durable cluster with the messages of deletionRig.stock.
type deletionRig struct {
	*retentionRig
	ctx     context.Context
	admin   *pocketmq.Admin
	between time.Time // after the message "old", and before "new"
	recall  string    // the handle of "timer"
}

// remains has the bodies that a consumer group gets, by "group topic", and its dead letters.
type remains map[string]string

// stock gives the groups g and h a backlog in T and U, a retry from R, and two dead letters.
func (r *deletionRig) stock() remains {
	for _, body := range []string{"retry", "dead1", "dead2"} {
		require.NoError(r.t, rig.ErrorOf(r.p.Send(r.ctx, rig.Text("R", "%s", body))))
	}
	stocked := remains{"first unread": "0"}
	for _, group := range []string{"g", "h"} {
		r.consume(pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All("R"), Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			if string(m.Body) == "retry" {
				return pocketmq.RetryIn(rig.ErrTrial, time.Minute)
			}
			time.Sleep(time.Millisecond) // so that the dead letters have an order
			return pocketmq.DeadLetter(rig.ErrTrial)
		})})
		maps.Copy(stocked, remains{group + " T": "old new timer", group + " U": "0", group + " R": "retry", group + " dead": "dead1 dead2"})
	}
	r.send("U", 0, 1, 1)
	r.send("unread", 0, 1, 1)
	r.sendMessage(pocketmq.Message{Tag: "old"}, "old")
	time.Sleep(2 * time.Second)
	r.between = time.Now()
	r.sendMessage(pocketmq.Message{Tag: "new"}, "new")
	res, err := r.p.Send(r.ctx, &pocketmq.Message{Topic: "T", Body: []byte("timer"), Delay: time.Minute})
	require.NoError(r.t, err)
	r.recall = res.RecallHandle
	return stocked
}

// drain consumes one group after the other. Retention runs before each, so a group gets only what is kept for it.
func (r *deletionRig) drain() remains {
	got := remains{}
	add := func(key string, m *pocketmq.MessageExt) {
		got[key] = strings.TrimSpace(got[key] + " " + string(m.Body))
	}
	read := func(group string, topics ...string) {
		r.noise(20)
		time.Sleep(2 * rig.PastRetention)
		r.consume(pocketmq.ConsumerConfig{Group: group, Subscriptions: rig.All(topics...), Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
			add(group+" "+m.Topic, m)
			return nil
		})})
		letters, err := r.admin.DeadLetters(r.ctx, group, pocketmq.Query{})
		require.NoError(r.t, err)
		for _, m := range slices.Backward(letters) { // oldest first
			add(group+" dead", m)
		}
	}
	read("h", "T", "U", "R")
	read("g", "T", "U", "R")
	read("first", "unread")
	return got
}

// TestADeletionOnRequestRemovesOnlyWhatItNames follows the list in docs/internals/durable.md.
func TestADeletionOnRequestRemovesOnlyWhatItNames(t *testing.T) {
	type deletion struct {
		request func(*deletionRig) error
		changes remains
	}
	reading := func(r *deletionRig, cfg pocketmq.ConsumerConfig, want ...string) error {
		assert.ElementsMatch(r.t, want, r.consume(cfg))
		return nil
	}
	rig.EachInBubble(t, map[string]deletion{
		"DeleteTopic": {func(r *deletionRig) error {
			require.NoError(r.t, r.admin.DeleteTopic(r.ctx, "T"))
			return r.admin.CreateTopic(r.ctx, pocketmq.TopicConfig{Name: "T"})
		}, remains{"g T": "", "h T": ""}},
		"DeleteDeadLetters": {func(r *deletionRig) error {
			letters, err := r.admin.DeadLetters(r.ctx, "g", pocketmq.Query{})
			require.NoError(r.t, err)
			return rig.ErrorOf(r.admin.DeleteDeadLetters(r.ctx, "g", []string{letters[0].MsgID}))
		}, remains{"g dead": "dead1"}},
		"Reset is refused": {func(r *deletionRig) error {
			assert.ErrorContains(r.t, r.c.Reset(r.ctx), "it would delete the data")
			return nil
		}, nil},
		"a recall": {func(r *deletionRig) error { return rig.ErrorOf(r.p.Recall(r.ctx, "T", r.recall)) }, remains{"g T": "old new", "h T": "old new"}},
		"a rollback": {func(r *deletionRig) error {
			p := r.deciding(pocketmq.TransactionCommit)
			for body, state := range map[string]pocketmq.TransactionState{"open": pocketmq.TransactionUnknown, "undone": pocketmq.TransactionRollback} {
				local := func(context.Context) (pocketmq.TransactionState, error) { return state, nil }
				require.NoError(r.t, rig.ErrorOf(p.SendInTransaction(r.ctx, rig.Text("U", "%s", body), local)))
			}
			return nil
		}, remains{"g U": "0 open", "h U": "0 open"}},
		"cleanUnusedTopic": {func(r *deletionRig) error {
			return rig.CallAs(r.t, r.c.Transport(), r.c.Master("broker-a"), acl.Credentials{}, &protocol.CleanUnusedTopicsRequest{})
		}, nil},
		"SkipBacklog":  {func(r *deletionRig) error { return r.admin.SkipBacklog(r.ctx, "g", "T") }, remains{"g T": "timer"}},
		"ResetOffsets": {func(r *deletionRig) error { return rig.ErrorOf(r.admin.ResetOffsets(r.ctx, "g", "T", r.between)) }, remains{"g T": "new timer"}},
		"FromEnd": {func(r *deletionRig) error {
			return reading(r, pocketmq.ConsumerConfig{Group: "first", Subscriptions: rig.All("T", "unread"), From: pocketmq.FromEnd})
		}, remains{"first unread": ""}},
		"FromTime": {func(r *deletionRig) error {
			return reading(r, pocketmq.ConsumerConfig{Group: "first", Subscriptions: rig.All("T", "unread"), From: pocketmq.FromTime(r.between)}, "new")
		}, remains{"first unread": ""}},
		"a filter": {func(r *deletionRig) error {
			return reading(r, pocketmq.ConsumerConfig{Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": pocketmq.Tags("new")}}, "new")
		}, remains{"g T": "timer"}},
		"DeleteSubscription": {func(r *deletionRig) error { return r.admin.DeleteSubscription(r.ctx, "g", "T") }, remains{"g T": ""}},
		"DeleteGroup":        {func(r *deletionRig) error { return r.admin.DeleteGroup(r.ctx, "g") }, remains{"g T": "", "g U": "", "g R": ""}},
		"no retry queues": {func(r *deletionRig) error {
			require.NoError(r.t, r.admin.UpdateGroup(r.ctx, "g", pocketmq.GroupUpdate{RetryQueues: new(-1)}))
			fail := func(context.Context, []*pocketmq.MessageExt) error { return rig.ErrTrial }
			return reading(r, pocketmq.ConsumerConfig{Group: "g", Subscriptions: rig.All("U"), Handler: fail})
		}, remains{"g U": ""}},
		"MaxAge": {func(r *deletionRig) error {
			return r.admin.UpdateTopic(r.ctx, "U", pocketmq.TopicUpdate{MaxAge: time.Minute})
		}, remains{"g U": "", "h U": ""}},
	}, func(t *testing.T, tc deletion) {
		durable := newDurableRig(t, func(cfg *pocketmq.ClusterConfig) {
			maps.Copy(cfg.Topics, map[string]int{"U": 1, "R": 1, "unread": 1})
			cfg.Subscriptions = map[string][]string{"g": {"T", "U", "R"}, "h": {"T", "U", "R"}}
		})
		r := &deletionRig{retentionRig: durable, ctx: t.Context(), admin: durable.c.Admin()}
		want := r.stock()
		require.NoError(t, tc.request(r))
		maps.Copy(want, tc.changes)
		maps.DeleteFunc(want, func(_, bodies string) bool { return bodies == "" })
		assert.Equal(t, want, r.drain())
	})
}
