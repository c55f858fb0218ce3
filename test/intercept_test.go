package pocketmq_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

func TestSendInterceptorsSeeEveryKindOfSend(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		var calls []string
		refusal := errors.New("refused")
		named := func(name string) pocketmq.SendInterceptor {
			return func(_ context.Context, s pocketmq.SendInfo) (func(pocketmq.SendOutcome), error) {
				if name == "b" && s.Messages[0].Tag == "bad" {
					return nil, refusal
				}
				calls = append(calls, fmt.Sprint(name, len(s.Messages)))
				for _, m := range s.Messages {
					m.Properties["by"] += name
				}
				return func(o pocketmq.SendOutcome) {
					calls = append(calls, fmt.Sprint(name, " ", o.Result != nil, " ", o.Err))
				}, nil
			}
		}
		commit := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionCommit, nil }
		p := rig.Producer(t, c, pocketmq.ProducerConfig{
			Interceptors: []pocketmq.SendInterceptor{named("a"), named("b")},
			CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
				return commit(ctx)
			},
		})
		ctx, m := t.Context(), rig.Text("T", "x")
		stored := []string{"a1", "b1", "b true <nil>", "a true <nil>"}
		for name, tc := range map[string]struct {
			send func() error
			want []string
		}{
			"Send":        {func() error { _, err := p.Send(ctx, m); return err }, stored},
			"async":       {func() error { return startSend(t, ctx, p, m).wait().err }, stored},
			"transaction": {func() error { _, err := p.SendInTransaction(ctx, m, commit); return err }, stored},
			"oneway":      {func() error { return p.SendOneway(ctx, m) }, []string{"a1", "b1", "b false <nil>", "a false <nil>"}},
			"batch":       {func() error { _, err := p.SendBatch(ctx, []*pocketmq.Message{m, m}); return err }, []string{"a2", "b2", "b true <nil>", "a true <nil>"}},
		} {
			calls = nil
			require.NoError(t, tc.send(), name)
			assert.Equal(t, tc.want, calls, name)
		}
		calls = nil
		_, err := p.Request(ctx, m)
		assert.ErrorIs(t, err, pocketmq.ErrTimeout)
		assert.Equal(t, stored, calls)

		calls = nil
		_, err = p.Send(ctx, &pocketmq.Message{Topic: "T", Tag: "bad", Body: []byte("x")})
		assert.ErrorIs(t, err, refusal)
		assert.Equal(t, []string{"a1", "a false refused"}, calls)

		assert.Nil(t, m.Properties, "the caller's message is unchanged")
		got := mqtest.Messages(t, c, "T")
		assert.Len(t, got, 7)
		for _, m := range got {
			assert.Equal(t, map[string]string{"by": "ab"}, m.Properties)
		}
	})
}

func TestConsumeInterceptorsWrapTheHandler(t *testing.T) {
	rig.Bubble(t, func(t *testing.T) {
		c := rig.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
		type key struct{}
		named := func(name string) pocketmq.ConsumeInterceptor {
			return func(ctx context.Context, info pocketmq.ConsumeInfo, next func(context.Context) error) error {
				path, _ := ctx.Value(key{}).(string)
				return fmt.Errorf("%s of %s: %w", name, info.Group, next(context.WithValue(ctx, key{}, path+name)))
			}
		}
		rig.Consumer(t, c, pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: rig.All("T"), Interceptors: []pocketmq.ConsumeInterceptor{named("a"), named("b")},
			Handler: func(ctx context.Context, _ []*pocketmq.MessageExt) error {
				return pocketmq.DeadLetter(fmt.Errorf("inside %s", ctx.Value(key{})))
			},
		})
		mqtest.Publish(t, c, rig.Text("T", "x"))
		mqtest.WaitConsumed(t, c, "g")
		dead := mqtest.DeadLetters(t, c, "g")
		require.Len(t, dead, 1)
		assert.Equal(t, "a of g: b of g: inside ab (dead letter)", dead[0].LastError())
	})
}

func TestNilInterceptorsAreRefused(t *testing.T) {
	_, err := pocketmq.NewProducer(pocketmq.ProducerConfig{Interceptors: make([]pocketmq.SendInterceptor, 1)})
	assert.ErrorContains(t, err, "Interceptors[0] is nil")
	_, err = pocketmq.NewConsumer(pocketmq.ConsumerConfig{Interceptors: make([]pocketmq.ConsumeInterceptor, 1)})
	assert.ErrorContains(t, err, "Interceptors[0] is nil")
}
