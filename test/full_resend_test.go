package pocketmq_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// Their errors make the dead letters larger than the messages, so the consumer waits until some are resent.
func TestAFullBrokerResendsItsNewestDeadLetters(t *testing.T) {
	type resend = func(context.Context, *pocketmq.Admin, []*pocketmq.MessageExt) error
	eachInBubble(t, map[string]resend{
		"in one call": func(ctx context.Context, admin *pocketmq.Admin, letters []*pocketmq.MessageExt) error {
			ids := []string{}
			for _, m := range letters {
				ids = append(ids, m.MsgID)
			}
			return second(admin.ResendAndDeleteDeadLetters(ctx, "G", ids))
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
		r := newLimitRig(t, keeping(0))
		var handled atomic.Int64
		co := consumer(t, r.c, pocketmq.ConsumerConfig{Group: "G", Subscriptions: all("T"),
			Handler: pocketmq.EachMessage(func(_ context.Context, m *pocketmq.MessageExt) error {
				if m.ReconsumeTimes == 0 {
					return pocketmq.DeadLetter(errors.New(strings.Repeat("x", 2000)))
				}
				handled.Add(1)
				return nil
			})})
		co.Pause()
		_ = r.fill(20_000)
		co.Resume()
		time.Sleep(2 * time.Minute)
		for began := time.Now(); handled.Load() < int64(r.sent); {
			require.Less(t, time.Since(began), 20*time.Minute, "%d of %d are handled", handled.Load(), r.sent)
			newest, err := r.c.Admin().DeadLetters(t.Context(), "G", pocketmq.Query{Max: 32})
			require.NoError(t, err)
			if err := resend(t.Context(), r.c.Admin(), newest); err != nil {
				require.ErrorIs(t, err, pocketmq.ErrDiskFull)
			}
			time.Sleep(20 * time.Second)
		}
		requireWithin(t, time.Minute, "sends are refused", func() error { return r.send(1000) })
	})
}
