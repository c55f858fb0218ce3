package main

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/command"
	"github.com/pocketmq/pocketmq/internal/cli/operate"
)

func TestGroupLagIsRightOrUnknown(t *testing.T) {
	t.Parallel()
	operating(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1, "old": 1}}, func(o *operator) {
		deploy := func(group, topic string, model pocketmq.MessageModel) {
			co, err := o.c.StartConsumer(o.Context(), pocketmq.ConsumerConfig{
				Group: group, Model: model, Subscriptions: map[string]pocketmq.Filter{topic: {}},
				Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
			})
			require.NoError(o, err)
			require.NoError(o, o.c.WaitConsumed(o.Context(), group))
			require.NoError(o, co.Close())
		}
		o.ok("send old a b")
		deploy("billing", "old", pocketmq.Clustering)
		deploy("billing", "orders", pocketmq.Clustering)
		deploy("cache", "orders", pocketmq.Broadcasting)
		o.ok("send old c d")
		o.ok("send orders a b c d")

		expect := func(group string, code int, lag int64, unknown string) {
			o.Helper()
			for _, verb := range []string{"group lag ", "group describe "} {
				var view operate.LagView
				got := o.run(verb + group + " --json")
				require.NoError(o, json.Unmarshal([]byte(got.out), &view), got.err)
				assert.Equal(o, code, got.code, verb)
				assert.Equal(o, lag, view.Lag, verb)
				if text := o.run(verb + group).out; unknown == "" {
					assert.Empty(o, view.Unknown, verb)
					assert.Regexp(o, `total lag +\d`, text)
				} else {
					assert.Contains(o, view.Unknown, unknown, verb)
					assert.Regexp(o, `total lag +unknown: .*`+unknown, text)
				}
			}
		}
		expect("billing", 0, 4, "")
		expect("cache", 0, 0, "broadcasts")
		require.NoError(o, o.c.Kill("broker-b", 0))
		synctest.Wait()
		expect("billing", command.ExitFailure, 2, "broker-b")
	})
}
