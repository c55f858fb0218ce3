package console_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
)

// inBubble runs a test in virtual time, with the topic orders and a console that allows changes.
func inBubble(t *testing.T, test func(c *pocketmq.Cluster, a api)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		test(start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}}, console.Config{AllowChanges: true}))
	})
}

func startBilling(c *pocketmq.Cluster, a api) {
	_, err := c.StartConsumer(a.Context(), pocketmq.ConsumerConfig{
		Group: "billing", Subscriptions: map[string]pocketmq.Filter{"orders": {}},
		Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
			if string(msgs[0].Body) == "bad" {
				return errors.New("bad order")
			}
			return nil
		},
	})
	require.NoError(a, err)
}

func TestWaitsReturnWholeMessages(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		assert.Empty(a, a.get("topics/other/all-messages").Messages)
		assert.Contains(a, a.get("groups/billing/all-dead-letters").Warning, `no broker knows consumer group "billing"`)
		a.post("topics/orders/messages", fmt.Sprintf(`{"body": %q}`, strings.Repeat("x", 5000)))
		a.post("topics/orders/messages", `{"bodyBase64": "/wA=", "delayLevel": 2}`)
		a.post("topics/orders/messages", fmt.Sprintf(`{"body": "bad", "deliverAt": %q}`, time.Now().Add(time.Minute).Format(time.RFC3339)))
		assert.Len(a, a.get("topics/orders/all-messages").Messages, 1)
		all := a.get("topics/orders/all-messages?atLeast=3&timeout=2m").Messages
		require.Len(a, all, 3)
		assert.Equal(a, []any{5000, []byte{255, 0}, "bad"}, []any{len(all[0].Body), all[1].BodyBase64, all[2].Body})

		startBilling(c, a)
		a.post("fast-forward", `{"duration": "5h"}`)
		a.get("groups/billing/consumed")
		dead := a.get("groups/billing/all-dead-letters").Messages
		require.Len(a, dead, 1)
		assert.Equal(a, "bad order", dead[0].LastError)
	})
}

func TestFailedWaitsGiveTheCause(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		startBilling(c, a)
		a.post("topics/orders/messages", `{"body": "bad"}`)
		a.post("topics/orders/messages", `{"body": "later", "delay": "1h"}`)
		for _, tc := range []struct {
			path   string
			status int
			took   time.Duration
			text   string
		}{
			{"groups/billing/consumed?timeout=2s", 504, 2 * time.Second, "the handler's last error: bad order"},
			{"groups/biling/consumed", 504, 5 * time.Second, `did you mean "billing"?`},
			{"groups/biling/consumed?timeout=20s", 504, 20 * time.Second, `did you mean "billing"?`},
			{"topics/orders/all-messages?atLeast=2&timeout=1s", 504, time.Second, "scheduled messages: 1"},
			{"topics/order/all-messages", 404, 0, `did you mean "orders"?`},
			{"groups/biling/all-dead-letters", 404, 1500 * time.Millisecond, `did you mean "billing"?`},
			{"groups/billing/consumed?timeout=0s", 400, 0, "positive duration"},
			{"groups/a%20b/consumed", 400, 0, "a b"},
			{"topics/a%20b/all-messages?atLeast=1", 400, 0, "a b"},
			{"topics/orders/all-messages?atLeast=-1", 400, 0, "atLeast"},
		} {
			began := time.Now()
			assert.Contains(a, a.call(tc.status, "GET", tc.path, "").Error, tc.text, tc.path)
			assert.InDelta(a, tc.took, time.Since(began), float64(200*time.Millisecond), tc.path)
		}
		a.post("brokers/broker-a/0/kill", "")
		assert.Contains(a, a.call(503, "GET", "topics/orders/all-messages", "").Error, "broker-a is down")
	})
}

func TestTopicsAndGroupsAreCreatedAndDeleted(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		a.post("topics/T/create", `{"queues": 3, "type": "fifo"}`)
		assert.Len(a, a.get("topics/T").Queues, 3)
		a.post("topics/T/delete", "")
		a.call(404, "GET", "topics/T", "")
		a.call(400, "POST", "topics/T/create", `{"type": "heavy"}`)

		known := func() bool { _, ok := c.Broker("broker-a", 0).Group("G"); return ok }
		a.post("groups/G/create", `{"fifo": true, "maxRetries": 0, "retryDelays": ["1s"]}`)
		assert.True(a, known())
		a.post("groups/G/delete", "")
		assert.False(a, known())
		a.call(400, "POST", "groups/G/create", `{"maxRetries": -1}`)
		a.call(400, "POST", "groups/G/create", `{"retryDelays": []}`)
	})
}

func TestFaultsAreInjectedAndRemoved(t *testing.T) {
	inBubble(t, func(_ *pocketmq.Cluster, a api) {
		send := func() string { return a.do("POST", "/api/topics/orders/messages", `{"body": "x"}`).Body.String() }
		do := func(method, path, body string) string { return a.do(method, "/api/"+path, body).Body.String() }
		assert.JSONEq(a, `{"id": 1, "request": "send", "error": "no luck", "delay": "1ms", "hits": 0}`, do("POST", "faults", `{"request": "send", "error": "no luck", "delay": "1ms"}`))
		assert.Contains(a, a.call(504, "GET", "faults/1?atLeast=1&timeout=1s", "").Error, "0 so far")
		assert.Contains(a, send(), "no luck")
		assert.NotContains(a, do("GET", "faults/1?atLeast=1", ""), `"hits":0`)
		do("POST", "faults/1/remove", "")
		a.call(404, "GET", "faults/1", "")
		assert.JSONEq(a, `{"faults": []}`, do("GET", "faults", ""))
		assert.Contains(a, send(), "offsetId")

		for action, undo := range map[string]string{"cut": "heal", "drop": "heal", "cut-one-way": "heal-all"} {
			link := `{"from": "*", "to": "broker-a"}`
			a.post("links/"+action, link)
			assert.Contains(a, send(), `"error"`, action)
			a.post("links/"+undo, map[string]string{"heal": link}[undo])
			assert.Contains(a, send(), "offsetId", action)
		}
		a.post("links/delay", `{"from": "*", "to": "broker-a", "duration": "100ms"}`)
		began := time.Now()
		assert.Contains(a, send(), "offsetId")
		assert.GreaterOrEqual(a, time.Since(began), 200*time.Millisecond)

		for _, bad := range [][2]string{
			{"faults", `{"request": "sned"}`}, {"faults", `{"request": "send", "code": 11}`}, {"faults", `{"times": -1}`}, {"faults", `{"error": "x", "drop": true}`},
			{"links/cut", `{"from": "*"}`}, {"links/delay", `{"from": "*", "to": "*"}`}, {"links/cut", `{"from": "*", "to": "*", "duration": "1s"}`}, {"links/heal-all", `{"to": "*"}`},
		} {
			a.call(400, "POST", bad[0], bad[1])
		}
		a.call(404, "POST", "links/break", "")
	})
}

func TestResetClearsTheConsoleToo(t *testing.T) {
	inBubble(t, func(_ *pocketmq.Cluster, a api) {
		sent := a.post("topics/orders/messages", `{"body": "x"}`)
		a.post("brokers/broker-a/0/delay", `{"duration": "1m"}`)
		a.do("POST", "/api/faults", `{"node": "broker-x"}`)
		assert.Contains(a, a.get("faults").Warning, `"broker-x" matched no`)
		a.post("brokers/broker-a/0/kill", "")

		assert.Contains(a, a.post("reset", "").Warning, `"broker-x" matched no`)
		assert.JSONEq(a, `{"faults": []}`, a.do("GET", "/api/faults", "").Body.String())
		b := a.get("overview").Brokers[0]
		assert.Equal(a, []any{"running", 0, 0}, []any{b.State, b.DelayMs, b.In})
		a.call(404, "GET", "messages/"+sent.OffsetID, "")
		a.post("topics/orders/messages", `{"body": "y"}`)
		assert.Len(a, a.get("topics/orders/all-messages").Messages, 1)
	})
}

func TestAReadOnlyConsoleWaitsButChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := start(t, pocketmq.ClusterConfig{}, console.Config{})
		for _, path := range []string{"reset", "faults", "faults/1/remove", "links/heal-all", "topics/T/create", "topics/T/delete", "groups/G/create", "groups/G/delete"} {
			a.call(403, "POST", path, "")
		}
		a.get("topics/T/all-messages")
		_, a = start(t, pocketmq.ClusterConfig{}, console.Config{Token: "secret"})
		for _, path := range []string{"faults", "faults/1", "topics/T/all-messages", "groups/G/all-dead-letters", "groups/G/consumed"} {
			a.call(401, "GET", path, "")
		}
	})
}

func TestAFaultWithAMisspeltTopicIsAWarning(t *testing.T) {
	inBubble(t, func(_ *pocketmq.Cluster, a api) {
		a.do("POST", "/api/faults", `{"topic": "ordrs", "drop": true}`)
		a.post("topics/orders/messages", `{"body": "x"}`)
		assert.Regexp(a, `topic ordrs: a fault had no effect.*similar=orders`, a.do("GET", "/api/warnings", "").Body.String())
	})
}
