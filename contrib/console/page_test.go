package console_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/contrib/msgtrace"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// serve mounts a console below a path and returns its URL.
func serve(t *testing.T, c *pocketmq.Cluster, cfg console.Config) string {
	h, err := console.New(c, cfg)
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.Handle("/mq/", http.StripPrefix("/mq", h))
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/mq"
}

func TestBrowserOperatesTheDemo(t *testing.T) {
	b := openBrowser(t)
	d, err := console.StartDemo(t.Context(), console.DemoConfig{})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, d.Close()) })
	b.open(serve(t, d.Cluster(), console.Config{AllowChanges: true, Demo: d, Events: d.Events(), Token: "a+b"}) + "/#token=a+b")

	b.see(`[data-key="broker-a/1"]`, "in sync")
	b.until(`document.querySelector('.chart path').getAttribute('d').includes('L')`)
	if *screenshots != "" { // fill the charts
		b.until(`document.querySelector('.chart path').getAttribute('d').split('L').length > 18`)
	}
	b.focus(`[data-key=shipping] [data-post$=add-consumer]`)
	b.press("Enter", 13)
	b.see(`[data-key=shipping] .owner`, "shipping-2")
	b.see(":focus", "Add consumer")

	b.click("nav", "Scheduled")
	b.see("#view", "reminders")
	b.screenshot("scheduled")
	b.click("#fast-forward", "Fast-forward")
	b.see("#notice", "Skipped 10m")

	b.click("nav", "Groups")
	b.click("#view", "billing")
	b.see(".counts", "Fetched")
	b.see("[data-key=jobs]", "This group pulls")
	b.see("#view", "was declined")
	b.click("#view", "Resend")
	b.see("#notice", "Resent the message to billing")
	b.screenshot("group")
	b.fill("reset", "topic", "orders")
	b.fill("reset", "to", "last")
	b.click("#reset", "Reset")
	b.see("dialog", "It skips every message")
	b.click("dialog", "Reset")
	b.see("#notice", "Reset 6 queues")

	b.click("nav", "Overview")
	b.click(`[data-key="broker-b/0"]`, "Slow down")
	b.see(".events", "broker-b/0 was slowed down")
	b.click(".picture", "shop")
	b.see(`[data-to=broker-b]`, "avoided")
	b.see(`[data-to=broker-a]`, "100%")
	b.see(".faults", "and the limit is 500 ms")
	b.see(".diversion", "shop avoids broker-b and sends that share to broker-a")
	b.see("[data-broker=broker-a]", "synchronous replication")
	b.see(".events", "shop avoids broker-b for 10s, because a send took")
	b.until(`document.querySelector('.traffic .warn.idle') !== null && document.querySelector('.mark') !== null`)
	b.until(`document.querySelector('#notice').hidden`)
	b.screenshot("avoided")
	b.click(`[data-key="broker-b/0"]`, "Speed up")
	b.click(`[data-key="broker-a/0"]`, "Kill")
	b.see(`[data-key="broker-a/0"]`, "stopped")
	b.see(`[data-broker=broker-a] .lease`, "runs out")
	b.see(`[data-key=ns-0]`, "broker-a: no master")
	b.screenshot("lease")
	b.see(`[data-key^="broker-a/"]`, "epoch 2")
	b.until(`/master: broker-a\/[12]/.test(document.querySelector('[data-key="controller/broker-a"]').innerText)`)
	b.until(`document.querySelector('#notice').hidden`)
	b.screenshot("overview")
	b.click(`[data-key="broker-a/0"]`, "Restart")
	b.see(`[data-key="broker-a/0"]`, "slave")
	b.resize(390, 900)
	b.screenshot("narrow")
	assert.Equal(t, "390", b.eval("Math.max(390, document.documentElement.scrollWidth)"), "nothing is wider than a phone")
	b.resize(1280, 900)
	b.click("nav", "Events")
	b.see("#view", "Elected")
	b.see(".events", "moved from shipping-1 to shipping-2, because shipping-2 joined")
	b.screenshot("events")
	b.until(`{ const e = document.querySelector('[data-input=text]'); e.value = 'LEASE'; e.dispatchEvent(new Event('input', {bubbles: true})) }`)
	b.until(`document.querySelectorAll('.events li').length === 1`)
	b.see(".events", "because the master broker-a/0 let its lease run out")

	b.click("nav", "Topics")
	b.click("#view", "reminders")
	b.fill("send", "body", "from the page")
	b.click("#send", "Send")
	b.see("#notice", "Sent ")
	b.screenshot("topic")
	b.click("#view", "Browse its messages")
	b.see("summary", "from the page")
}

func TestBrowserKeepsTheFocusOnAControl(t *testing.T) {
	b := openBrowser(t)
	b.open(serve(t, mqtest.Run(t, pocketmq.ClusterConfig{}), console.Config{AllowChanges: true}))
	for _, c := range []struct{ path, next, again string }{
		{"nameservers/0/pause", "Resume", "Pause"}, {"brokers/broker-a/0/pause", "Resume", "Pause"}, {"brokers/broker-a/0/delay", "Speed up", "Slow down"},
	} {
		b.focus(`[data-post="` + c.path + `"]`)
		for _, label := range []string{c.next, c.again} {
			b.press("Enter", 13)
			b.see("button:focus:not([aria-busy])", label)
		}
	}
	b.see("#notice", "broker-a/0 is no longer slowed down.")
}

func TestBrowserMarksDisabledWritesAndCutLinks(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1}, {Name: "b"}}})
	_, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	require.NoError(t, c.Admin().WipeWritePerm(t.Context(), "b"))
	b.open(serve(t, c, console.Config{AllowChanges: true}))
	b.see("[data-to=b]", "writes disabled")
	b.see("[data-broker=a]", "asynchronous replication")
	b.see(`[data-key="a/1"]`, "in sync")
	b.eval(`fetch('api/links/drop', {method: 'POST', body: '{"from": "a/0", "to": "*"}'})`)
	b.see(`[data-key="a/0"]`, "cut off from every other node")
	b.see(`[data-key="a/1"]`, "cut off from its master")
	b.until(`document.querySelector('.traffic .cut') !== null`)
	b.screenshot("marks")
	c.Links().HealAll()
	b.click("nav", "Brokers")
	b.see("tr", "no: writes are disabled")
}

func TestBrowserShowsAFullBroker(t *testing.T) {
	b := openBrowser(t)
	b.open(serve(t, fillBroker(t), console.Config{}) + "/")
	b.click("nav", "Brokers")
	b.see("[data-key=space] tr", "4.0 MiB")
	b.see("[data-key=space] .banner", "topic orders")
}

func TestBrowserShowsATrace(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1, msgtrace.DefaultTopic: 1}})
	carrier, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	tracer, err := msgtrace.New(carrier, msgtrace.Config{})
	require.NoError(t, err)
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Group: "shop", Interceptors: []pocketmq.SendInterceptor{tracer.Send}})
	require.NoError(t, err)
	_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte(strings.Repeat("x", 61))})
	require.NoError(t, err)
	require.NoError(t, tracer.Shutdown(t.Context()))
	b.open(serve(t, c, console.Config{}) + "/#messages/T")
	b.see("summary", "xx…")
	b.until(`document.querySelector('details').open = true`)
	b.see(".trace", "shop sent it in")
	b.screenshot("trace")
}

func TestBrowserShowsContentAsTextAndAsksForTheToken(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}})
	const markup = `<img src=x onerror="document.title='ran'"><b>bold</b>`
	mqtest.Publish(t, c, &pocketmq.Message{Topic: "T", Body: []byte(markup), Tag: markup, Keys: []string{"<i>k</i>"}, Properties: map[string]string{markup: markup}})
	b.open(serve(t, c, console.Config{Token: "secret"}))

	b.fill("login", "token", "wrong")
	b.click("#login", "Sign in")
	b.see("#problem", "The token is wrong")
	b.fill("login", "token", "secret")
	b.click("#login", "Sign in")
	b.see(`[data-key="broker-a/0"]`, "master")
	assert.Equal(t, "0", b.eval(`document.querySelectorAll('#view button').length`), "read-only")

	b.click("nav", "Messages")
	b.fill("search", "topic", "T")
	b.fill("search", "key", "<i>k</i>")
	b.click("#search", "Search")
	b.until(`document.querySelector('details').open = true`)
	for _, place := range []string{"td > span", "pre", "dt", "dd"} {
		b.see(place, markup)
	}
	b.screenshot("messages")
	assert.Equal(t, `["PocketMQ",0]`, b.eval(`[document.title, document.querySelectorAll('#view :is(img, b, i)').length]`))
}

func TestBrowserShowsUnknownLagAsAGap(t *testing.T) {
	b := openBrowser(t)
	c := mqtest.Run(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}, Topics: map[string]int{"orders": 1}})
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	for range 10 {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: []byte("x")})
		require.NoError(t, err)
	}
	require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "billing"}))
	require.NoError(t, c.Admin().SetOffset(t.Context(), "billing", pocketmq.MessageQueue{Topic: "orders", BrokerName: "broker-a"}, 0))
	b.open(serve(t, c, console.Config{}) + "/#groups/billing")
	const line = `document.querySelector('svg[aria-label^=Lag] path').getAttribute('d')`
	b.until(line + `.includes('L')`)

	require.NoError(t, c.Kill("broker-b", 0))
	b.see(".banner", "The lag is unknown: no master is running in broker-b")
	b.see(".legend", "billing unknown")
	b.screenshot("unknown")
	b.click("nav", "Groups")
	b.see("td.number", "unknown")
	b.click("#view", "billing")

	require.NoError(t, c.Restart(t.Context(), "broker-b", 0))
	b.see(".legend", "billing 10")
	b.until(`/L.*M.*L/.test(` + line + `)`)
	b.screenshot("gap")
}

func TestBrowserKeepsChartsAcrossAReload(t *testing.T) {
	b := openBrowser(t)
	b.open(serve(t, mqtest.Run(t, pocketmq.ClusterConfig{}), console.Config{}))
	const points = `document.querySelector('.chart path').getAttribute('d').split(/[LM]/).length`
	b.until(points + " > 4")
	b.eval("window.old = true; location.reload()")
	b.until("!window.old && " + points + " > 0")
	assert.Equal(t, "true", b.eval(points+" > 4"))
}
