package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/mqtest"
)

func operate(t *testing.T, f func(*pocketmq.Cluster, api)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f(start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}, Topics: map[string]int{"orders": 2}}, console.Config{AllowChanges: true}))
	})
}

func fetch[T any](a api, path string) (v T) {
	a.Helper()
	w := a.do("GET", "/api/"+path, "")
	require.Equal(a, 200, w.Code, "%s: %s", path, w.Body)
	require.NoError(a, json.Unmarshal(w.Body.Bytes(), &v))
	return v
}

// paged returns the bodies of all pages, and calls between after each.
func paged(a api, path string, between func()) (bodies []string) {
	for after := ""; ; between() {
		page := fetch[struct {
			Messages []struct{ Body string }
			Next     string
		}](a, path+"&after="+after)
		require.NotEmpty(a, page.Messages)
		for _, m := range page.Messages {
			bodies = append(bodies, m.Body)
		}
		if after = page.Next; after == "" {
			return bodies
		}
	}
}

func consumeOrders(a api, c *pocketmq.Cluster, cfg pocketmq.ConsumerConfig, f pocketmq.Filter, result func() error) *pocketmq.Consumer {
	cfg.From, cfg.Subscriptions = pocketmq.FromFirstOffset, map[string]pocketmq.Filter{"orders": f}
	cfg.Handler = func(context.Context, []*pocketmq.MessageExt) error { return result() }
	consumer, err := c.StartConsumer(a.Context(), cfg)
	require.NoError(a, err)
	return consumer
}

func TestPagesHaveEachMessageOnceWhileSendsGoOn(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		p, err := c.StartProducer(a.Context(), pocketmq.ProducerConfig{})
		require.NoError(a, err)
		send := func(m pocketmq.Message) {
			m.Topic, m.Keys = "orders", []string{"k"}
			_, err := p.Send(a.Context(), &m)
			require.NoError(a, err)
		}
		var all, rare []string
		for i := range 30 { // in two milliseconds
			m := pocketmq.Message{Tag: "common", Body: fmt.Append(nil, i)}
			all = append(all, string(m.Body))
			if i%5 == 0 {
				m.Tag, rare = "rare", append(rare, string(m.Body))
			}
			if i == 17 {
				time.Sleep(time.Millisecond)
			}
			send(m)
			m.Delay = time.Hour
			if i%3 == 0 {
				m.Delay, m.DelayLevel = 0, 17 // also 1 h
			}
			send(m)
		}
		consumeOrders(a, c, pocketmq.ConsumerConfig{Group: "billing", MaxReconsume: pocketmq.NoRetries}, pocketmq.Filter{}, func() error { return errors.New("no") })
		time.Sleep(time.Second)
		assert.ElementsMatch(a, all, paged(a, "groups/billing/dead-letters?limit=7", func() {}))
		assert.ElementsMatch(a, rare, paged(a, "groups/billing/dead-letters?limit=3&tag=rare", func() {}))
		assert.ElementsMatch(a, all, paged(a, "scheduled?limit=4", func() {}))
		assert.ElementsMatch(a, all, paged(a, "topics/orders/messages?limit=7&key=k", func() {}))
		assert.ElementsMatch(a, rare, paged(a, "topics/orders/messages?limit=2&key=k&tag=rare", func() {}))
		assert.ElementsMatch(a, rare, paged(a, "topics/orders/messages?limit=2&tag=rare||other", func() {}))
		whole := paged(a, "topics/orders/messages?limit=30", func() {})
		assert.ElementsMatch(a, all, whole)
		assert.Equal(a, whole, paged(a, "topics/orders/messages?limit=4", func() { send(pocketmq.Message{Body: []byte("new")}) }))
		assert.Contains(a, a.call(400, "GET", "topics/orders/messages?after=7", "").Error, "previous page")
	})
}

func TestAMessageShowsWhatEachGroupDidWithIt(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		id := a.call(200, "POST", "topics/orders/messages", `{"body": "x", "tag": "paid"}`).OffsetID
		ok, fail, release := func() error { return nil }, func() error { return errors.New("declined") }, make(chan struct{})
		defer close(release)
		for prefix, pop := range map[string]bool{"pull-": false, "pop-": true} {
			group := func(name string, retries int, f pocketmq.Filter, result func() error) *pocketmq.Consumer {
				return consumeOrders(a, c, pocketmq.ConsumerConfig{Group: prefix + name, Pop: pop, MaxReconsume: retries}, f, result)
			}
			attempts := 0
			group("ok", 0, pocketmq.Filter{}, ok)
			group("filter", 0, pocketmq.Tags("new"), ok)
			group("dead", pocketmq.NoRetries, pocketmq.Filter{}, fail)
			group("hang", 0, pocketmq.Filter{}, func() error { <-release; return nil })
			group("retry", 0, pocketmq.Filter{}, func() error {
				attempts++
				if attempts == 1 {
					return fail()
				}
				return nil
			})
		}
		gone := consumeOrders(a, c, pocketmq.ConsumerConfig{Group: "gone"}, pocketmq.Filter{}, ok)
		time.Sleep(6 * time.Second)
		require.NoError(a, gone.Close())
		a.call(200, "POST", "groups/late/create", "")
		reset := func() string {
			return a.do("POST", "/api/groups/late/reset", `{"topic": "orders", "to": "first"}`).Body.String()
		}
		assert.Contains(a, reset(), "did not read topic orders")
		assert.NotContains(a, reset(), "note")
		states := func() map[string]string {
			states := map[string]string{}
			for _, g := range fetch[struct {
				Groups []struct{ Group, State string }
			}](a, "messages/"+id+"/groups").Groups {
				states[g.Group] = g.State
			}
			return states
		}
		want := map[string]string{
			"pull-ok": "consumed", "pull-filter": "filtered", "pull-dead": "dead", "pull-hang": "inFlight", "pull-retry": "retrying", "gone": "passed",
			"pop-ok": "consumed", "pop-filter": "filtered", "pop-dead": "dead", "pop-hang": "inFlight", "pop-retry": "retrying", "late": "waiting",
		}
		assert.Equal(a, want, states())
		time.Sleep(20 * time.Second)
		want["pull-retry"], want["pop-retry"] = "consumed", "consumed"
		assert.Equal(a, want, states())

		queues := fetch[struct {
			Queues []struct {
				Topic  string
				Owners []string
			}
		}](a, "groups/pull-retry").Queues
		retries := queues[len(queues)-1]
		assert.Equal(a, "%RETRY%pull-retry", retries.Topic)
		assert.Len(a, retries.Owners, 1)
	})
}

func TestAChangeKeepsTheOtherSettings(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		settings := func(path string) string { return string(fetch[json.RawMessage](a, path)) }
		require.NoError(a, c.Admin().CreateTopic(a.Context(), pocketmq.TopicConfig{
			Name: "audit", ReadQueues: 3, WriteQueues: 2, Perm: pocketmq.PermRead, Order: true, MessageType: pocketmq.MessageTypeFIFO, Brokers: []string{"broker-b"},
		}))
		const topic = `{"brokers": [{"broker": "broker-b", "queues": %d, "writeQueues": %d, "perm": "R--", "type": "FIFO", "order": true, "compacted": false, "retention": %q}]}`
		for _, step := range [][2]string{
			{`{"retention": "1d12h"}`, fmt.Sprintf(topic, 3, 2, "36h0m0s")},
			{`{"queues": 4}`, fmt.Sprintf(topic, 4, 4, "36h0m0s")},
			{`{"retention": "never"}`, fmt.Sprintf(topic, 4, 4, "never")},
			{`{"retention": "broker"}`, fmt.Sprintf(topic, 4, 4, "broker")},
		} {
			a.call(200, "POST", "topics/audit/update", step[0])
			assert.JSONEq(a, step[1], settings("topics/audit/settings"))
		}
		for _, bad := range []string{`{"queues": 0}`, `{"retention": "0s"}`, `{"retention": "d"}`, `{"retention": "1d-1h"}`, `{"type": "x"}`} {
			a.call(400, "POST", "topics/audit/update", bad)
		}
		a.call(404, "POST", "topics/missing/update", `{"queues": 1}`)

		a.call(200, "POST", "groups/ledger/create", `{"fifo": true, "retryDelays": ["1s"]}`)
		a.call(200, "POST", "groups/ledger/update", `{"maxRetries": 0}`)
		assert.JSONEq(a, `{"groups": [{"name": "ledger", "consume": true, "fifo": true, "maxRetries": 0, "retryDelays": ["1s"]}]}`, settings("groups"))
		a.call(200, "POST", "groups/ledger/reset", `{"topic": "orders", "to": "first"}`)
		assert.True(a, fetch[struct{ Orderly bool }](a, "groups/ledger").Orderly)
		a.call(200, "POST", "groups/ledger/update", `{"consume": false, "retryDelays": []}`)
		assert.JSONEq(a, `{"groups": [{"name": "ledger", "consume": false, "fifo": true, "maxRetries": 0}]}`, settings("groups"))
		a.call(400, "POST", "groups/ledger/update", `{"retryDelays": ["1d"]}`)
		a.call(404, "POST", "groups/missing/update", "")

		assert.Equal(a, "broker-b", fetch[struct{ Settings map[string]string }](a, "brokers/broker-b/0/settings").Settings["brokerName"])
		require.NoError(a, c.Kill("broker-b", 0))
		a.call(503, "GET", "brokers/broker-b/0/settings", "")
	})
}

func prepare(t *testing.T, c *pocketmq.Cluster, topics ...string) {
	undecided := func(context.Context) (pocketmq.TransactionState, error) { return pocketmq.TransactionUnknown, nil }
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{
		Group: "shop", CheckTransaction: func(ctx context.Context, _ *pocketmq.MessageExt) (pocketmq.TransactionState, error) {
			return undecided(ctx)
		},
	})
	require.NoError(t, err)
	for _, topic := range topics {
		_, err = p.SendInTransaction(t.Context(), &pocketmq.Message{Topic: topic, Body: []byte("prepared")}, undecided)
		require.NoError(t, err)
	}
}

func TestOpenTransactionsAreListed(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		prepare(a.T, c, "orders", "orders")
		list := fetch[struct {
			Transactions []struct{ OffsetID, ProducerGroup string }
			Total        int
		}](a, "transactions?topic=orders&limit=1")
		require.Len(a, list.Transactions, 1)
		assert.Equal(a, 2, list.Total)
		assert.Equal(a, "shop", list.Transactions[0].ProducerGroup)
		assert.Equal(a, "prepared", a.get("messages/"+list.Transactions[0].OffsetID).Body)
	})
}

func TestOverviewNamesTheGroupsThatHoldDataBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a", Config: pocketmq.BrokerConfig{KeepUnconsumed: true}}}, Topics: map[string]int{"orders": 1}}, console.Config{AllowChanges: true})
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("x")})
		a.call(200, "POST", "groups/late/create", "")
		a.call(200, "POST", "groups/late/reset", `{"topic": "orders", "to": "first"}`)
		time.Sleep(time.Minute)
		kept := fetch[struct {
			Brokers []struct{ Kept []pocketmq.KeptMessages }
		}](a, "overview").Brokers[0].Kept
		assert.True(t, slices.Contains(kept, pocketmq.KeptMessages{Group: "late", Topic: "orders", Messages: 1}), kept)
	})
}

func TestSubscriptionsAreCreatedListedAndDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"orders": 1}}, console.Config{AllowChanges: true})
		a.post("groups/audit/subscriptions/orders/create", "")
		a.post("groups/other/subscriptions/orders/create", "")
		mqtest.Publish(t, c, &pocketmq.Message{Topic: "orders", Body: []byte("x")})
		assert.JSONEq(t, `{"subscriptions": [{"group": "audit", "topic": "orders", "backlog": 1, "declared": true, "expired": false, "unused": "0s"}]}`,
			a.do("GET", "/api/groups/audit/subscriptions", "").Body.String())
		a.call(200, "GET", "groups/audit", "")
		a.post("groups/audit/subscriptions/orders/delete", "")
		assert.Equal(t, []struct{ Group string }{{"other"}}, fetch[struct{ Subscriptions []struct{ Group string } }](a, "subscriptions").Subscriptions)
		a.call(400, "POST", "groups/audit/subscriptions/a%20b/create", "")
	})
}

func TestAMessageIsTrackedThroughAResendAndABroadcast(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		var fixed atomic.Bool
		consumeOrders(a, c, pocketmq.ConsumerConfig{Group: "caches", Model: pocketmq.Broadcasting}, pocketmq.Filter{}, func() error { return nil })
		consumeOrders(a, c, pocketmq.ConsumerConfig{Group: "billing", MaxReconsume: 1}, pocketmq.Filter{}, func() error {
			if !fixed.Load() {
				return errors.New("declined")
			}
			return nil
		})
		path := "messages/" + a.post("topics/orders/messages", `{"body": "x"}`).OffsetID + "/groups"
		states := func() string {
			return fmt.Sprint(fetch[struct {
				Groups []struct{ Group, State string }
			}](a, path).Groups)
		}
		time.Sleep(time.Minute)
		assert.Equal(a, "[{billing dead} {caches consumed}]", states())
		fixed.Store(true)
		a.post("dead-letters/"+a.get("groups/billing/dead-letters").Messages[0].OffsetID+"/resend", "")
		assert.Equal(a, "[{billing retrying} {caches consumed}]", states())
		time.Sleep(time.Minute)
		assert.Equal(a, "[{billing consumed} {caches consumed}]", states())
	})
}

func TestQueuesAreRemovedAfterTheWriteQueues(t *testing.T) {
	inBubble(t, func(c *pocketmq.Cluster, a api) {
		a.post("topics/orders/update", `{"queues": 2}`)
		a.post("groups/billing/create", "")
		p, err := c.StartProducer(a.Context(), pocketmq.ProducerConfig{})
		require.NoError(a, err)
		for range 2 {
			_, err := p.Send(a.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x")})
			require.NoError(a, err)
		}
		a.post("groups/billing/reset", `{"topic": "orders", "to": "first"}`)
		assert.Regexp(a, "^broker-a refuses the change: topic orders .* lower only the write queues", a.call(400, "POST", "topics/orders/update", `{"queues": 1}`).Error)
		a.call(400, "POST", "topics/orders/update", `{"writeQueues": 3}`)
		a.post("topics/orders/update", `{"writeQueues": 1}`)
		assert.Contains(a, a.do("GET", "/api/topics/orders/settings", "").Body.String(), `"queues":2,"writeQueues":1`)
		a.post("groups/billing/reset", `{"topic": "orders", "to": "last"}`)
		a.post("topics/orders/update", `{"queues": 1}`)
	})
}

func TestMaxAgeIsSetShownAndRemoved(t *testing.T) {
	operate(t, func(_ *pocketmq.Cluster, a api) {
		a.call(200, "POST", "topics/events/create", `{"maxAge": "2d"}`)
		assert.Contains(a, string(fetch[json.RawMessage](a, "topics/events/settings")), `"48h0m0s"`)
		a.call(400, "POST", "topics/events/update", `{"maxAge": "broker"}`)
		a.call(200, "POST", "topics/events/update", `{"maxAge": "never"}`)
		assert.NotContains(a, string(fetch[json.RawMessage](a, "topics/events/settings")), "maxAge")
	})
}

func TestAStoppedBroadcastingGroupHasNoJobCounts(t *testing.T) {
	operate(t, func(c *pocketmq.Cluster, a api) {
		co, err := c.StartConsumer(a.Context(), pocketmq.ConsumerConfig{
			Group: "caches", Model: pocketmq.Broadcasting, Subscriptions: map[string]pocketmq.Filter{"orders": {}},
			Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
		})
		require.NoError(a, err)
		a.call(200, "GET", "groups/caches/jobs", "")
		require.NoError(a, co.Shutdown(a.Context()))
		a.call(404, "GET", "groups/caches/jobs", "")
	})
}
