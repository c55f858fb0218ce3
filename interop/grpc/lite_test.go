package grpc

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
)

// liteSync is how often the SDKs resend their lite topics.
const liteSync = 30 * time.Second

var twoBrokers = pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}}

// Most names are one letter, because Python's subscribe_lite sends the letters of a name as separate
// names. The name itself follows with the next sync.
var liteScenarios = []struct {
	name      string
	run       func(*sdkRun)
	cluster   pocketmq.ClusterConfig
	group     pocketmq.LiteGroup
	automatic bool     // PocketMQ creates the parent and the group
	sdks      []string // that have the feature; nil = all
	notApache string   // why it cannot pass there
	notStrict fields   // the same for strict mode, by SDK
}{
	{name: "names", run: liteNames, cluster: twoBrokers},
	{name: "automatic", run: liteUnsubscribe, automatic: true},
	{name: "simple", run: liteSimple, cluster: twoBrokers, sdks: []string{"Java", "Python"}, notApache: "the proxy does not know the client type"},
	{name: "failure", run: liteFailure, notApache: "a dead letter returns to its lite topic", notStrict: fields{"Node": "the SDK gives up at the first failure"}},
	{name: "unsubscribe", run: liteUnsubscribe},
	{name: "takeover", run: liteTakeover, group: pocketmq.LiteGroup{Exclusive: true}},
	{name: "wildcard", run: liteWildcard, cluster: twoBrokers, group: pocketmq.LiteGroup{Wildcard: true}},
	{name: "offsets", run: liteOffsets, sdks: []string{"Java", "Node"}},
	{name: "expiry", run: liteExpiry, notApache: "it has no fast-forward"},
	{name: "refusals", run: liteRefusals, group: pocketmq.LiteGroup{Quota: 2}},
	{name: "restart", run: liteOutage(restart), notApache: "the scenarios share the server", notStrict: fields{"Go": noSettings, "Python": noSettings}},
	{name: "failover", run: liteOutage(failover), notApache: oneBroker, cluster: pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{
		{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}},
	}}},
	{name: "idle", run: liteIdle, cluster: twoBrokers, notApache: "its requests cannot be counted"},
}

// TestLiteSDKs is TestSDKs for lite topics.
func TestLiteSDKs(t *testing.T) {
	needInstalled(t)
	var reference *apache
	if *onApache {
		reference = startLiteApache(t, append([]string{"-Xmx1g"}, quickJVM...))
	}
	for _, sdk := range []string{"Go", "Java", "Python", "Node"} {
		t.Run(sdk, func(t *testing.T) {
			d := startDriver(t, sdk)
			for _, sc := range liteScenarios {
				if sc.sdks != nil && !slices.Contains(sc.sdks, sdk) {
					continue
				}
				t.Run(sc.name, func(t *testing.T) {
					why := sc.notStrict[sdk]
					if reference != nil {
						why = sc.notApache
					}
					if why != "" && (reference != nil || *strict) {
						fmt.Printf("interop: gRPC %s SDK: lite-%s: skipped: %s\n", sdk, sc.name, why)
						t.SkipNow()
					}
					t.Parallel()
					r := newRun(t, d, sdkScenario{name: "lite-" + sc.name, cluster: sc.cluster}, reference)
					if !sc.automatic || r.likeApache() {
						r.bind(r.name, sc.group)
					}
					sc.run(r)
				})
			}
		})
	}
}

// bind creates a parent whose lite topics expire after an hour, and binds the group to it.
func (r *sdkRun) bind(parent string, lite pocketmq.LiteGroup) {
	lite.Parent = parent
	require.NoError(r, r.admin.CreateTopic(r.ctx, pocketmq.TopicConfig{Name: parent, ReadQueues: 4, MessageType: pocketmq.MessageTypeLite, LiteExpiration: time.Hour}))
	require.NoError(r, r.admin.CreateGroup(r.ctx, pocketmq.GroupConfig{Name: r.name, FIFO: true, MaxReconsume: 2, RetryPolicy: listedDelays, Lite: lite}))
}

func (r *sdkRun) litePush(names ...string) *driven {
	r.Helper()
	return r.start("lite-push", nil, nil).subscribe(names...)
}

func (c *driven) subscribe(names ...string) *driven {
	c.run.Helper()
	for _, name := range names {
		c.do("subscribe", fields{"liteTopic": name})
	}
	return c
}

// liteMessage returns the message for a body, which is a lite topic and a number.
func liteMessage(body string) fields {
	return fields{"body": body, "liteTopic": strings.TrimRight(body, "0123456789")}
}

func (c *driven) sendLite(bodies ...string) {
	c.run.Helper()
	for _, body := range bodies {
		c.do("send", liteMessage(body))
	}
}

// settledByName is settled, sorted by lite topic and then by the time of delivery.
func (r *sdkRun) settledByName(n int) []string {
	r.Helper()
	r.settled(n)
	var ms []fields
	for _, d := range r.deliveries() {
		assert.Equal(r, liteMessage(d.fields["body"])["liteTopic"], d.fields["liteTopic"])
		ms = append(ms, d.fields)
	}
	slices.SortStableFunc(ms, func(a, b fields) int { return cmp.Compare(a["liteTopic"], b["liteTopic"]) })
	return column(ms, "body")
}

func (r *sdkRun) awaitBody(body string) {
	r.Helper()
	r.await(body, func() bool { return slices.Contains(r.bodies(), body) })
}

func liteNames(r *sdkRun) {
	p, a, session := r.producer(), numbered("a", 40), numbered("session", 10)
	p.sendLite(slices.Concat(a[:35], session[:5], []string{"x0"})...)
	r.litePush("a", "b", "session")
	p.sendLite(slices.Concat([]string{"x1", "b0"}, a[35:], session[5:])...)
	assert.Equal(r, slices.Concat(a, []string{"b0"}, session), r.settledByName(51))
}

// The SDKs receive from the first queue of the route alone, and the names are on both brokers.
func liteSimple(r *sdkRun) {
	p, c := r.producer(), r.start("lite-simple", nil, nil)
	r.await("the settings", func() bool { // Python starts without them
		_, err := c.try("subscribe", fields{"liteTopic": "a"})
		return !strings.Contains(fmt.Sprint(err), "quota: 0")
	})
	c.subscribe(strings.Split("abcdefgh", "")...)
	p.sendLite("a0", "a1", "x0")
	first, others := c.next(3600), strings.Fields("b0 c0 d0 e0 f0 g0 h0")
	p.sendLite(others...)
	assert.ElementsMatch(r, others, column(c.drain(len(others)), "body"))
	c.do("unsubscribe", fields{"liteTopic": "b"})
	p.sendLite("b1")
	c.do("change", fields{"ref": first["ref"], "seconds": "1"})
	assert.Equal(r, []string{"a0", "a1"}, column(c.drain(2), "body"))
}

// a0 always fails. Its last attempt lasts until b0, which is sent after a1, has arrived.
func liteFailure(r *sdkRun) {
	p, passed := r.producer(), make(chan struct{})
	r.start("lite-push", nil, func(m fields) bool {
		if m["attempt"] == "3" {
			select {
			case <-passed:
			case <-r.ctx.Done():
			}
		}
		return m["body"] != "a0"
	}).subscribe("a", "b")
	p.sendLite("a0")
	r.awaitBody("a0")
	p.sendLite("a1", "b0")
	r.awaitBody("b0")
	assert.NotContains(r, r.bodies(), "a1")
	close(passed)
	r.deadLetter("a0")
	r.awaitBody("a1")
	assert.Equal(r, strings.Fields("a0 a0 a0 a1 b0"), r.settledByName(3))
}

func liteUnsubscribe(r *sdkRun) {
	p, c := r.producer(), r.litePush("a", "b")
	p.sendLite("a0")
	r.settled(1)
	c.do("unsubscribe", fields{"liteTopic": "a"})
	p.sendLite("a1", "b0")
	r.awaitBody("b0")
	assert.Never(r, func() bool { return len(r.deliveries()) > 2 }, 5*time.Second, 100*time.Millisecond)
	c.subscribe("a")
	assert.Equal(r, []string{"a0", "b0", "a1"}, r.settled(3))
}

// Python and Node.js ignore the notice, and keep the name in their syncs.
func liteTakeover(r *sdkRun) {
	notified := r.driver.sdk == "Go" || r.driver.sdk == "Java"
	if !notified && r.apache != nil {
		r.Skip("at Apache, such a sync regains the name")
	}
	p, former := r.producer(), r.litePush("a", "b")
	holder := r.litePush("a")
	time.Sleep(liteSync + 5*time.Second)
	for _, body := range append(numbered("a", 10), "b0") {
		p.sendLite(body)
		r.awaitBody(body)
	}
	assert.Len(r, r.settled(11), 11)
	for _, d := range r.deliveries() {
		assert.Equal(r, fields{"a": holder.name, "b": former.name}[d.fields["liteTopic"]], d.fields["client"], "the receiver of %s", d.fields["body"])
	}
	if notified { // Java sends nothing for a name that it believes to have
		former.subscribe("a")
		p.sendLite("a10")
		r.settled(12)
		assert.Equal(r, former.name, r.deliveries()[11].fields["client"])
	}
}

func liteWildcard(r *sdkRun) {
	p := r.producer()
	p.sendLite("a0", "b0")
	r.litePush()
	r.settled(2)
	p.sendLite("a1", "c0")
	assert.Equal(r, strings.Fields("a0 a1 b0 c0"), r.settledByName(4))
}

// Each option has a lite topic of its name. The group has consumed the messages 0 to 2, and 3 and 4 are waiting.
func liteOffsets(r *sdkRun) {
	starts := map[string]int{"last": 3, "min": 0, "max": 5, "offset": 1, "tail": 2, "timestamp": 4}
	if r.apache != nil { // it ignores a timestamp
		starts["timestamp"] = 3
	}
	names := slices.Sorted(maps.Keys(starts))
	p, c := r.producer(), r.litePush(names...)
	for _, name := range names {
		p.sendLite(numbered(name, 3)...)
	}
	r.settled(3 * len(names))
	var want []string
	for _, name := range names {
		c.do("unsubscribe", fields{"liteTopic": name})
		p.sendLite(name + "3")
		at := int64(1)
		if name == "timestamp" {
			at = time.Now().UnixMilli() + 1
			time.Sleep(time.Until(time.UnixMilli(at)))
		}
		p.sendLite(name + "4")
		c.do("subscribe", fields{"liteTopic": name, "from": name, "at": fmt.Sprint(at)})
		p.sendLite(name + "5")
		want = slices.Concat(want, numbered(name, 3), numbered(name, 6)[starts[name]:])
	}
	assert.Equal(r, want, r.settledByName(len(want)))
}

// a expires with an offset of 2 and b with a backlog. A second message keeps c alive.
func liteExpiry(r *sdkRun) {
	p, c := r.producer(), r.litePush("a")
	p.sendLite("a0", "a1", "b0", "c0")
	r.settled(2)
	require.NoError(r, r.cluster.FastForward(r.ctx, 40*time.Minute))
	p.sendLite("c1")
	require.NoError(r, r.cluster.FastForward(r.ctx, 40*time.Minute))
	p.sendLite("a2", "b1")
	c.subscribe("b", "c")
	assert.Equal(r, strings.Fields("a0 a1 a2 b1 c0 c1"), r.settledByName(6))
}

func liteRefusals(r *sdkRun) {
	refused := func(pattern string, err error) {
		r.Helper()
		require.NoError(r, r.ctx.Err())
		assert.Regexp(r, pattern, fmt.Sprint(err))
	}
	p, c := r.producer(), r.litePush("a")
	_, err := p.try("send", liteMessage("a.b0"))
	refused("40020|ILLEGAL_LITE_TOPIC", err)
	_, err = c.try("subscribe", fields{"liteTopic": "."})
	refused("40020|ILLEGAL_LITE_TOPIC", err)

	c.subscribe("b")
	if r.driver.sdk != "Go" || r.apache == nil { // Apache leaves the quota to the SDK, and Go's does not check it
		_, err = c.try("subscribe", fields{"liteTopic": "c"})
		refused("(?i)quota", err)
	}
	p.sendLite("c0", "a0")
	assert.Equal(r, []string{"a0"}, r.settled(1))

	// The consumer is running already, because only Go's SDK reports why its settings are refused.
	c.do("unsubscribe", fields{"liteTopic": "b"})
	r.bind(r.name+"_other", pocketmq.LiteGroup{})
	wrongParent := regexp.MustCompile("40002|ILLEGAL_TOPIC")
	if r.apache == nil {
		_, err = c.try("subscribe", fields{"liteTopic": "b"})
		refused(wrongParent.String(), err)
		return
	}
	r.await("Apache's proxy to read the new binding", func() bool {
		if _, err = c.try("subscribe", fields{"liteTopic": "b"}); err == nil {
			_, err = c.try("unsubscribe", fields{"liteTopic": "b"})
		}
		return wrongParent.MatchString(fmt.Sprint(err))
	})
}

// liteOutage interrupts a running producer and consumer. Every message arrives, first in its order.
func liteOutage(cause func(*sdkRun)) func(*sdkRun) {
	return func(r *sdkRun) {
		p, a, b := r.producer(), numbered("a", 50), numbered("b", 10)
		r.litePush("a", "b")
		var sender sync.WaitGroup
		defer sender.Wait()
		sender.Go(func() { p.sendWithRetries(a, fields{"liteTopic": "a"}) })
		r.awaitBody("a9")
		cause(r)
		p.sendWithRetries(b, fields{"liteTopic": "b"})
		available := time.Now()
		r.awaitBody("b0")
		assert.Less(r, time.Since(available), liteSync+10*time.Second)
		r.await("every message", func() bool { return len(distinct(r.bodies())) >= len(a)+len(b) })
		var first []string
		for _, body := range r.settledByName(len(a) + len(b)) {
			if !slices.Contains(first, body) {
				first = append(first, body)
			}
		}
		assert.Equal(r, slices.Concat(a, b), first)
	}
}

// Each broker holds one long poll, before and after a sync.
func liteIdle(r *sdkRun) {
	p, names := r.producer(), numbered("n", 2000)
	r.litePush(names...)
	most := make(map[string]int)
	for end := time.Now().Add(liteSync + 5*time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for _, broker := range twoBrokers.Groups {
			most[broker.Name] = max(most[broker.Name], r.cluster.Broker(broker.Name, 0).Status().HeldPulls)
		}
	}
	assert.Equal(r, map[string]int{"broker-a": 1, "broker-b": 1}, most)
	p.do("send", fields{"body": "m", "liteTopic": names[len(names)-1]})
	assert.Equal(r, []string{"m"}, r.settled(1))
}
