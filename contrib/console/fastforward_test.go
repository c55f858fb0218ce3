package console_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
)

func TestFastForwardReportsStalledGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		_, err := c.StartSimpleConsumer(t.Context(), pocketmq.SimpleConsumerConfig{Group: "G", Subscriptions: map[string]pocketmq.Filter{"T": {}}})
		require.NoError(t, err)
		forward := func() string { return a.do("POST", "/api/fast-forward", `{"duration": "1h"}`).Body.String() }
		assert.JSONEq(t, `{}`, forward())
		a.post("topics/T/messages", `{"body": "m"}`)
		const reason = "it has no handler and made no progress for 100ms, with a lag of 1"
		assert.JSONEq(t, `{"stalled": [{"group": "G", "reason": "`+reason+`"}], "warning": "stopped waiting for consumer group G: `+reason+`"}`, forward())
	})
}
