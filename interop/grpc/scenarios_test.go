package grpc

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
)

// sdkScenario runs in real time and within Apache's limits, such as 10 s of invisible time.
type sdkScenario struct {
	name    string
	run     func(*sdkRun)
	group   pocketmq.GroupConfig
	cluster pocketmq.ClusterConfig // of PocketMQ

	// The rest is for Apache RocketMQ.
	messageType pocketmq.MessageType
	exclusive   bool              // it interrupts the shared server
	skip        map[string]string // the reason, by SDK; "" is every SDK
}

var (
	listedDelays = &pocketmq.RetryPolicy{Delays: []time.Duration{2 * time.Second, 4 * time.Second}}
	doubledDelay = &pocketmq.RetryPolicy{Initial: 2 * time.Second, Max: time.Minute, Multiplier: 2}
)

// Why a scenario fails behind Apache's proxy. All but the first two reasons also hold in strict mode.
const (
	oneBroker  = "it has one broker"
	zlibAsGzip = "the proxy labels a zlib body as gzip, which the SDK cannot read"
	tooEarly   = "the SDK misreads the policy and retries too early"
	noSettings = "a restarted proxy refuses receives until the SDK resends its settings, within 5 minutes"
)

var sdkScenarios = []sdkScenario{
	{name: "simple", run: simpleConsumer, cluster: pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "broker-a"}, {Name: "broker-b"}}}},
	{name: "push", run: pushConsumers},
	{name: "filters", run: filters},
	{name: "invisible", run: invisibleTime},
	{name: "renewal", run: renewal},
	{name: "delay", run: delayAndRecall, messageType: pocketmq.MessageTypeDelay},
	{name: "priorities", run: priorities, messageType: pocketmq.MessageTypePriority},
	{name: "transactions", run: transactions, messageType: pocketmq.MessageTypeTransaction},
	{name: "retries-listed", run: retries, group: pocketmq.GroupConfig{MaxReconsume: 2, RetryPolicy: listedDelays}, skip: map[string]string{"Node": tooEarly}},
	{name: "retries-exponential", run: retries, group: pocketmq.GroupConfig{MaxReconsume: 2, RetryPolicy: doubledDelay}, skip: map[string]string{"Node": tooEarly, "Python": tooEarly}},
	{name: "fifo", run: fifo, group: pocketmq.GroupConfig{FIFO: true, MaxReconsume: 2}, messageType: pocketmq.MessageTypeFIFO, skip: map[string]string{
		"Go": "the SDK continues a batch after a failure", "Node": "the SDK gives up at the first failure",
	}},
	{name: "fifo-queues", run: fifoQueues, group: pocketmq.GroupConfig{FIFO: true}, skip: map[string]string{"": "a response has the messages of all queues"}},
	{name: "remoting", run: acrossProtocols, skip: map[string]string{"Node": zlibAsGzip}},
	{name: "credentials", run: credentialsAreChecked, cluster: pocketmq.ClusterConfig{ACL: &acl.Config{Accounts: []acl.Account{
		{AccessKey: shop.AccessKey, SecretKey: shop.SecretKey, DefaultTopic: acl.Pub | acl.Sub, DefaultGroup: acl.Sub},
	}}}},
	{name: "restart", run: outage(restart), exclusive: true, skip: map[string]string{"Go": noSettings, "Python": noSettings}},
	{name: "failover", run: outage(failover), skip: map[string]string{"": oneBroker}, cluster: pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{
		{Name: "broker-a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}},
	}}},
}

func simpleConsumer(r *sdkRun) {
	p, c := r.producer(), r.simple()
	size := 4 << 20
	if r.driver.sdk == "Node" { // its limit of 4 MiB includes the properties
		size -= 1 << 10
	}
	sent := fields{"body": strings.Repeat("é", size/2), "tag": "paid", "keys": "k1 k2", "n": "värde"}
	receipt := p.do("send", sent)
	m := c.next(60)
	for name, want := range sent.with(fields{"messageId": receipt["messageId"], "attempt": "1"}) {
		assert.True(r, want == m[name], "%s is %.40q, want %.40q", name, m[name], want)
	}
	c.do("ack", fields{"ref": m["ref"]})
	want := numbered("m", 100)
	p.send(want...)
	assert.ElementsMatch(r, want, column(c.drain(len(want)), "body"))
	r.settled(len(want) + 1)
}

func pushConsumers(r *sdkRun) {
	p, want := r.producer(), numbered("m", 100)
	r.start("push", nil, nil)
	r.start("push", nil, nil)
	p.send(want...)
	assert.ElementsMatch(r, want, r.settled(len(want)))
}

func filters(r *sdkRun) {
	p := r.producer()
	for i, body := range numbered("m", 6) {
		p.do("send", fields{"body": body, "tag": "abc"[i%3:][:1], "n": fmt.Sprint(i)})
	}
	assert.ElementsMatch(r, []string{"m0", "m2", "m3", "m5"}, column(r.start("simple", fields{"tags": "a || c"}, nil).drain(4), "body"))
	require.NoError(r, r.admin.CreateGroup(r.ctx, pocketmq.GroupConfig{Name: r.name + "_sql"}))
	assert.ElementsMatch(r, []string{"m4", "m5"}, column(r.start("simple", fields{"sql": "n > 3", "group": r.name + "_sql"}, nil).drain(2), "body"))
}

// The message expires, is shortened from an hour, and is extended and acknowledged.
func invisibleTime(r *sdkRun) {
	r.producer().send("m")
	c := r.simple()
	first, second := c.next(10), c.next(3600)
	c.do("change", fields{"ref": second["ref"], "seconds": "1"})
	third := c.next(10)
	c.do("change", fields{"ref": third["ref"], "seconds": "3600"})
	for end := time.Now().Add(15 * time.Second); time.Now().Before(end); {
		assert.Empty(r, c.poll(1, 10))
	}
	c.do("ack", fields{"ref": third["ref"]})
	assert.Equal(r, []string{"1", "2", "3"}, column([]fields{first, second, third}, "attempt"))
	assert.Len(r, r.settled(3), 3)
}

// The listener takes longer than a push consumer's invisible time of 60 s.
func renewal(r *sdkRun) {
	r.producer().send("m")
	var returned atomic.Bool
	r.start("push", nil, func(fields) bool {
		time.Sleep(70 * time.Second)
		returned.Store(true)
		return true
	})
	r.await("the listener", returned.Load)
	assert.Equal(r, []string{"m"}, r.settled(1))
}

func delayAndRecall(r *sdkRun) {
	p, c := r.producer(), r.simple()
	due := time.Now().Add(15 * time.Second).Truncate(time.Second)
	p.do("send", fields{"body": "kept", "due": fmt.Sprint(due.UnixMilli())})
	receipt := p.do("send", fields{"body": "recalled", "due": fmt.Sprint(due.UnixMilli())})
	assert.Equal(r, receipt["messageId"], p.do("recall", fields{"recallHandle": receipt["recallHandle"]})["messageId"])
	assert.Equal(r, []string{"kept"}, column(c.drain(1), "body"))
	assert.False(r, r.deliveries()[0].at.Before(due.Add(-time.Second)), "it came early") // Apache's timers have a precision of 1 s
}

func priorities(r *sdkRun) {
	p := r.producer()
	for _, priority := range []string{"2", "3", "1"} {
		p.do("send", fields{"body": priority, "priority": priority})
	}
	assert.Equal(r, []string{"3", "2", "1"}, column(r.simple().drain(3), "body"))
}

func transactions(r *sdkRun) {
	var checked sync.Map
	p := r.start("producer", nil, func(m fields) bool {
		checked.Store(m["body"], true)
		return strings.HasSuffix(m["body"], "commit")
	})
	for _, body := range []string{"commit", "rollback", "check, rollback", "check, commit"} {
		transaction := fields{"transaction": r.driver.newID()}
		p.do("send", transaction.with(fields{"body": body}))
		if !strings.HasPrefix(body, "check") {
			p.do(body, transaction)
		}
	}
	r.await("a check", func() bool { _, ok := checked.Load("check, rollback"); return ok })
	assert.ElementsMatch(r, []string{"commit", "check, commit"}, column(r.simple().drain(2), "body"))
}

// The group's policy has delays of 2 s and 4 s.
func retries(r *sdkRun) {
	r.producer().send("good", "bad")
	r.start("push", nil, func(m fields) bool { return m["body"] == "good" })
	r.deadLetter("bad")
	require.ElementsMatch(r, []string{"good", "bad", "bad", "bad"}, r.settled(4))
	bad := slices.DeleteFunc(slices.Clone(r.deliveries()), func(d delivery) bool { return d.fields["body"] != "bad" })
	for i, delay := range listedDelays.Delays {
		assert.Equal(r, fmt.Sprint(i+2), bad[i+1].fields["attempt"])
		assert.Greater(r, bad[i+1].at.Sub(bad[i].at), delay*9/10, "delay of retry %d", i+1)
	}
}

// deadLetter waits for the group's only dead letter.
func (r *sdkRun) deadLetter(body string) {
	r.Helper()
	dead := r.stored("%DLQ%"+r.name, 1)
	require.Len(r, dead, 1)
	assert.Equal(r, body, string(dead[0].Body))
}

// a3 fails once, and b5 until it is a dead letter.
func fifo(r *sdkRun) {
	p := r.producer()
	want := map[string][]string{"a": slices.Insert(numbered("a", 10), 3, "a3"), "b": slices.Insert(numbered("b", 10), 5, "b5", "b5"), "c": numbered("c", 10)}
	for i := range 10 {
		for key := range want {
			p.do("send", fields{"body": fmt.Sprint(key, i), "messageGroup": key})
		}
	}
	var failed atomic.Bool
	r.start("push", nil, func(m fields) bool { return m["body"] != "b5" && (m["body"] != "a3" || failed.Swap(true)) })
	r.settled(30)
	r.deadLetter("b5")
	r.settled(len(distinct(r.bodies())))
	got := map[string][]string{}
	for _, d := range r.deliveries() {
		got[d.fields["messageGroup"]] = append(got[d.fields["messageGroup"]], d.fields["body"])
	}
	assert.Equal(r, want, got)
}

// Four queues have a message each. The listener does not finish the first before it has seen all.
func fifoQueues(r *sdkRun) {
	want := numbered("m", 4)
	r.producer().send(want...)
	var first atomic.Bool
	meanwhile := make(chan []string, 1)
	r.start("push", nil, func(fields) bool {
		if !first.Swap(true) {
			for end := time.Now().Add(30 * time.Second); len(r.deliveries()) < len(want) && time.Now().Before(end); {
				time.Sleep(100 * time.Millisecond)
			}
			meanwhile <- r.bodies()
		}
		return true
	})
	r.settled(len(want))
	assert.ElementsMatch(r, want, <-meanwhile)
}

func acrossProtocols(r *sdkRun) {
	receipt := r.producer().do("send", fields{"body": "from gRPC", "tag": "t", "n": "1"})
	m := r.stored(r.name, 1)[0]
	assert.Equal(r, []string{receipt["messageId"], "from gRPC", "t", "1"}, []string{m.MsgID, string(m.Body), m.Tag, m.Properties["n"]})

	p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: r.nameServers, Transport: pocketmq.TCP("127.0.0.1"), Credentials: r.account, SendTimeout: time.Minute})
	require.NoError(r, err)
	require.NoError(r, p.Start(r.ctx))
	defer p.Close()
	compressed := strings.Repeat("from remoting ", 1000)
	_, err = p.Send(r.ctx, &pocketmq.Message{Topic: r.name, Body: []byte(compressed)})
	require.NoError(r, err)
	assert.ElementsMatch(r, []string{"from gRPC", compressed}, column(r.simple().drain(2), "body"))
}

func credentialsAreChecked(r *sdkRun) {
	r.producer().send("m")
	stranger, err := r.tryStart("producer", fields{"secret": "wrong"}, nil)
	if err == nil { // Python's producer starts without a route
		_, err = stranger.try("send", fields{"body": "unsigned"})
	}
	require.Error(r, err)
	require.NoError(r, r.ctx.Err())
	assert.Equal(r, []string{"m"}, column(r.simple().drain(1), "body"))
}

// outage interrupts a running producer and push consumer. Every message arrives at least once.
func outage(cause func(*sdkRun)) func(*sdkRun) {
	return func(r *sdkRun) {
		p, want := r.producer(), numbered("m", 150)
		r.start("push", nil, nil)
		var sender sync.WaitGroup
		defer sender.Wait()
		sender.Go(func() {
			p.sendWithRetries(want[:100], nil)
		})
		r.await("the first deliveries", func() bool { return len(r.deliveries()) >= 10 })
		cause(r)
		p.sendWithRetries(want[100:], nil)
		r.await("every message", func() bool { return len(distinct(r.bodies())) >= len(want) })
		assert.ElementsMatch(r, want, distinct(r.settled(len(want))))
	}
}

// sendWithRetries sends ten times a second until all bodies are accepted.
func (c *driven) sendWithRetries(bodies []string, options fields) {
	for ; len(bodies) > 0 && c.run.ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		if _, err := c.try("send", fields{"body": bodies[0]}.with(options)); err == nil {
			bodies = bodies[1:]
		}
	}
}

// restart restarts the broker and the endpoint, as when their process restarts.
func restart(r *sdkRun) {
	if r.apache != nil {
		r.apache.broker.kill()
		r.apache.startBroker()
		return
	}
	require.NoError(r, r.cluster.Kill("broker-a", 0))
	require.NoError(r, r.proxy.Close())
	time.Sleep(2 * time.Second) // the clients find the port closed
	require.NoError(r, r.cluster.Restart(r.ctx, "broker-a", 0))
	r.startProxy()
}

func failover(r *sdkRun) {
	master, err := r.cluster.WaitInSync(r.ctx, "broker-a")
	require.NoError(r, err)
	require.NoError(r, r.cluster.Kill("broker-a", master.ID()))
}
