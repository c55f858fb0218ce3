package full_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/test/internal/rig"
)

// Their errors make the dead letters larger than the messages, so the consumer waits until some are resent.
func TestAFullBrokerResendsItsNewestDeadLetters(t *testing.T) {
	type resend = func(context.Context, *pocketmq.Admin, []*pocketmq.MessageExt) error
	eachVariant(t, "in one call", map[string]resend{
		"in one call": func(ctx context.Context, admin *pocketmq.Admin, letters []*pocketmq.MessageExt) error {
			ids := []string{}
			for _, m := range letters {
				ids = append(ids, m.MsgID)
			}
			return rig.ErrorOf(admin.ResendAndDeleteDeadLetters(ctx, "G", ids))
		},
		"one by one": func(ctx context.Context, admin *pocketmq.Admin, letters []*pocketmq.MessageExt) error {
			for _, m := range letters {
				if err := admin.ResendDeadLetter(ctx, m); err != nil {
					return err
				}
				if _, err := admin.DeleteDeadLetters(ctx, "G", []string{m.OffsetMsgID}); err != nil {
					return err
				}
			}
			return nil
		},
	}, func(t *testing.T, resend resend) {
		r := rig.NewLimitedBroker(t, rig.KeepingConfig(0))
		var handled atomic.Int64
		co := rig.Consumer(t, r.Cluster, pocketmq.ConsumerConfig{Group: "G", Subscriptions: rig.All("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.DeadLetter(errors.New(strings.Repeat("x", 2000)))
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.Fill(20_000)
		co.Resume()
		time.Sleep(2 * time.Minute)
		for began := time.Now(); handled.Load() < int64(r.Sent); {
			require.Less(t, time.Since(began), 20*time.Minute, "%d of %d are handled", handled.Load(), r.Sent)
			newest, err := r.Cluster.Admin().DeadLetters(t.Context(), "G", pocketmq.Query{Max: 32})
			require.NoError(t, err)
			if err := resend(t.Context(), r.Cluster.Admin(), newest); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
			}
			time.Sleep(20 * time.Second)
		}
		rig.RequireWithin(t, time.Minute, "sends are refused", func() error { return r.Send(1000) })
	})
}
