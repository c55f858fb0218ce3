package console_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/internal/testutil/testenv"
	"github.com/pocketmq/pocketmq/mqtest"
)

func TestChaosIsSetAndListsItsFaults(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		chaos := func(method, body string) string { return a.do(method, "/api/chaos", body).Body.String() }
		assert.JSONEq(a, `{"setting": "off", "faults": []}`, chaos("GET", ""))
		assert.Regexp(a, `^{"setting":"\d+","faults":\[\]}`, chaos("POST", `{"setting": "random"}`))
		a.post("chaos", `{"setting": "7:duplicate"}`)
		a.call(400, "POST", "chaos", `{"setting": "7:other"}`)
		a.call(400, "POST", "chaos", "")
		assert.Len(a, a.get("events?text=action+chaos").Events, 2)

		sent := a.post("topics/orders/messages", `{"body": "x"}`)
		f := c.Chaos().Faults[0]
		at, err := json.Marshal(f.Time)
		require.NoError(a, err)
		assert.JSONEq(a, fmt.Sprintf(`{"setting": "7:duplicate", "faults": [
			{"time": %s, "kind": "duplicate", "topic": "orders", "number": 1, "msgId": %q, "text": %q}], "report": %q}`, at, sent.ID, f.Text, c.Chaos().Report), chaos("GET", ""))
		a.post("reset", "")
		assert.JSONEq(a, `{"setting": "7:duplicate", "faults": []}`, chaos("GET", ""))

		_, a = start(a.T, pocketmq.ClusterConfig{}, console.Config{})
		a.call(403, "POST", "chaos", `{"setting": "7"}`)
		_, a = start(a.T, pocketmq.ClusterConfig{Dir: a.TempDir()}, console.Config{AllowChanges: true})
		a.call(409, "POST", "chaos", `{"setting": "7"}`)
	})
}

func TestChaosEventsAreNotMerged(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		for range 2 {
			require.NoError(a, c.SetChaos(a.Context(), "7:duplicate"))
			a.post("topics/orders/messages", `{"body": "x"}`)
		}
		synctest.Wait()
		assert.Len(a, a.get("events?view=main&text=ChaosInjected").Events, 2)
	})
}

func TestChaosFailsNoSendAndAddsNothingToTheLists(t *testing.T) {
	for seed := range testenv.Size(4, 40) {
		for _, more := range []string{``, `, "shardingKey": "k"`, `, "delayLevel": 17`, `, "delay": "1h"`} {
			t.Run(fmt.Sprint(seed, more), func(t *testing.T) {
				inBubble(t, func(c *pocketmq.Cluster, a api) {
					const n = 10
					a.post("chaos", fmt.Sprintf(`{"setting": "%d"}`, seed))
					for range n {
						a.post("topics/orders/messages", `{"body": "bad"`+more+`}`)
					}
					assert.Equal(a, n, len(a.get("scheduled").Messages)+len(a.get("topics/orders/all-messages").Messages))
					startBilling(c, a)
					a.post("fast-forward", `{"duration": "2h"}`)
					assert.Len(a, a.get("scheduled").Messages, n, "retries")
					a.post("fast-forward", `{"duration": "5h"}`)
					a.get("groups/billing/consumed")
					assert.Greater(a, a.get("topics/orders").Queues[0].MaxOffset, n)
					assert.Len(a, a.get("topics/orders/all-messages?atLeast=1").Messages, n)
					assert.Len(a, a.get("groups/billing/all-dead-letters").Messages, n)
				})
			})
		}
	}
}

func TestBrowserShowsChaos(t *testing.T) {
	b, events := openBrowser(t), new(console.Events)
	c := mqtest.Run(t, pocketmq.ClusterConfig{OnEvent: events.Record})
	require.NoError(t, c.SetChaos(t.Context(), "7:duplicate"))
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "shop"})
	require.NoError(t, err)
	const body = "<b>to</b> ann@shop.example"
	_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte(body)})
	require.NoError(t, err)

	b.open(serve(t, c, console.Config{Events: events}) + "/")
	b.see("#chaos", "Chaos is on, with the setting 7:duplicate.")
	b.see(".events", body)
	b.screenshot("chaos")
	require.NoError(t, c.SetChaos(t.Context(), "off"))
	b.until(`document.querySelector('#chaos').hidden`)
}
