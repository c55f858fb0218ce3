package console_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/fault"
	"github.com/pocketmq/pocketmq/protocol"
)

// picture has the fields of the overview and the events that explain a cluster.
type picture struct {
	Producers []struct {
		Name           string
		FaultTolerance *struct{ Enabled bool }
		Brokers        []struct {
			Name         string
			Share        float64
			AvoidedUntil *time.Time
			Isolation    *struct {
				LatencyMs, ThresholdMs float64
				Failed                 bool
			}
		}
	}
	Brokers []brokerMarks
	Leases  []struct {
		Master, Epoch, LeftMs int
		Electing              bool
	}
	NameServers []struct {
		ExpireMs int
		Routes   []struct{ AgeMs int }
	}
	Events []struct {
		Type, Text string
		OtherNodes []string
	}
}

type brokerMarks struct {
	Writable, WritesDisabled, Replaced bool
	CutFrom                            []string
}

func (a api) picture(path string) (p picture) {
	synctest.Wait()
	w := a.do("GET", "/api/"+path, "")
	require.Equal(a, http.StatusOK, w.Code, w.Body.String())
	require.NoError(a, json.Unmarshal(w.Body.Bytes(), &p))
	return p
}

func (a api) sentences(query string) (list []string) {
	for _, e := range a.picture("events?" + query).Events {
		list = append(list, e.Text)
	}
	return list
}

func sendFor(t *testing.T, p *pocketmq.Producer, d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")})
		require.NoError(t, err)
	}
}

func brokerGroups(names ...string) (groups []pocketmq.BrokerGroup) {
	for _, name := range names {
		groups = append(groups, pocketmq.BrokerGroup{Name: name})
	}
	return groups
}

func TestShareLeavesASlowBrokerAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: brokerGroups("a", "b"), Topics: map[string]int{"T": 1}}, console.Config{})
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Fault: fault.V4()})
		require.NoError(t, err)
		assert.Zero(t, a.picture("overview").Producers[0].Brokers[0].Share)

		slow := c.Inject(pocketmq.Fault{Node: "b", Code: protocol.CodeSendMessage, Delay: 600 * time.Millisecond})
		sendFor(t, p, 5*time.Second)
		brokers := a.picture("overview").Producers[0].Brokers
		assert.Equal(t, []float64{1, 0}, []float64{brokers[0].Share, brokers[1].Share})
		assert.Nil(t, brokers[0].AvoidedUntil)
		assert.WithinDuration(t, time.Now().Add(26*time.Second), *brokers[1].AvoidedUntil, time.Second)
		assert.Equal(t, []float64{600, 550}, []float64{brokers[1].Isolation.LatencyMs, brokers[1].Isolation.ThresholdMs})

		slow.Remove()
		sendFor(t, p, 30*time.Second)
		brokers = a.picture("overview").Producers[0].Brokers
		assert.InDelta(t, 0.5, brokers[1].Share, 0.05)
		assert.Nil(t, brokers[1].AvoidedUntil)

		require.NoError(t, p.Close())
		assert.Empty(t, a.picture("overview").Producers)
	})
}

func TestABrokerBeyondTheLimitIsNotAvoided(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: brokerGroups("a", "b", "c"), Topics: map[string]int{"T": 1}}, console.Config{})
		p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{Fault: fault.Breaker()})
		require.NoError(t, err)
		for _, name := range []string{"a", "b"} {
			c.Inject(pocketmq.Fault{Node: name, Code: protocol.CodeSendMessage, Times: 1, Err: assert.AnError})
			sendFor(t, p, 4*time.Second)
		}
		brokers := a.picture("overview").Producers[0].Brokers
		assert.True(t, brokers[0].Isolation.Failed && brokers[0].AvoidedUntil == nil && brokers[0].Share > 0)
		assert.True(t, brokers[1].AvoidedUntil != nil && brokers[1].Share == 0)
		assert.Len(t, a.sentences("text=because+a+send+failed"), 2)
		assert.Len(t, a.sentences("text=only+1+of+a+and+b+at+a+time"), 1)
	})
}

func TestOverviewListsProducersOfOtherProcesses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: brokerGroups("a", "b"), Topics: map[string]int{"T": 1}}, console.Config{})
		p, err := pocketmq.NewProducer(pocketmq.ProducerConfig{NameServers: c.NameServerAddrs(), Transport: c.Transport()})
		require.NoError(t, err)
		require.NoError(t, p.Start(t.Context()))
		defer p.Close()
		sendFor(t, p, time.Second)
		time.Sleep(time.Minute)
		got := a.picture("overview").Producers[0]
		assert.Equal(t, p.ClientID(), got.Name)
		assert.Nil(t, got.FaultTolerance)
		assert.Equal(t, 0.5, got.Brokers[0].Share, "of all its messages")
	})
}

func TestAFailoverIsExplainedInFewSentences(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := console.StartDemo(t.Context(), console.DemoConfig{})
		require.NoError(t, err)
		defer d.Close()
		h, err := console.New(d.Cluster(), console.Config{Events: d.Events()})
		require.NoError(t, err)
		a := api{t, h}
		time.Sleep(20 * time.Second)
		after := fmt.Sprint("after=", len(a.sentences("")))
		require.NoError(t, d.Cluster().Kill("broker-a", 0))
		time.Sleep(3 * time.Second)
		assert.InDelta(t, 2000, a.picture("overview").Leases[0].LeftMs, 600)

		time.Sleep(5 * time.Second)
		assert.Equal(t, 2, a.picture("overview").Leases[0].Epoch)
		main := a.sentences(after + "&view=main")
		// The scheduler decides whether a consumer rebalances or is ahead of the new master.
		optional := len(a.sentences(after+"&view=main&text=QueuesMoved")) + len(a.sentences(after+"&view=main&text=OffsetJumped"))
		assert.LessOrEqual(t, len(main)-optional, 8, main)
		assert.Greater(t, len(a.sentences(after)), 20)
		assert.Contains(t, main, "controller/broker-a began an election for epoch 2, because the master broker-a/0 let its lease run out.")
		assert.Len(t, a.picture("events?view=merged&text=DROPPED+master").Events[0].OtherNodes, 1)

		require.NoError(t, d.Cluster().Elect(t.Context(), "broker-b", 1))
		assert.Contains(t, a.sentences("text=ElectionStarted&last=1")[0], "broker-b/0 stepped down")
		assert.Equal(t, http.StatusBadRequest, a.do("GET", "/api/events?view=some", "").Code)
	})
}

func TestEventsNameTheOwnersAndCauseOfMovedQueues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: brokerGroups("b"), Topics: map[string]int{"T": 2}}, console.Config{})
		join := func(name string) *pocketmq.Consumer {
			defer time.Sleep(time.Second)
			return consume(t, c, "g", name, "T")
		}
		join("x")
		require.NoError(t, join("y").Close())
		time.Sleep(time.Second)
		join("y")
		joined := "In the group g, queue b:1 of T moved from 127.0.0.1@x to 127.0.0.1@y, because 127.0.0.1@y joined."
		assert.Equal(t, []string{joined, "In the group g, queue b:1 of T moved from 127.0.0.1@y to 127.0.0.1@x, because 127.0.0.1@y left.", joined}, a.sentences("view=all&text=QueuesMoved"))
		assert.Len(t, a.sentences("view=main&text=QueuesMoved"), 3, "a change in between ends a run of repeats")
		assert.Len(t, a.sentences("view=main&text=@y+MemberJoined"), 2)
	})
}

func consume(t testing.TB, c *pocketmq.Cluster, group, name, topic string) *pocketmq.Consumer {
	co, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: group, InstanceName: name, Subscriptions: map[string]pocketmq.Filter{topic: {}}, Concurrency: 1,
		Handler: func(context.Context, []*pocketmq.MessageExt) error { return nil },
	})
	require.NoError(t, err)
	return co
}

// largeCluster has a message in each topic, and a fifth as many consumers in groups of ten.
func largeCluster(t testing.TB, topics int) *pocketmq.Cluster {
	cfg := pocketmq.ClusterConfig{Groups: brokerGroups("a", "b"), Topics: make(map[string]int)}
	for i := range topics {
		cfg.Topics[fmt.Sprint("topic-", i)] = 8
	}
	c, err := pocketmq.StartCluster(t.Context(), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	for i := range topics / 5 {
		consume(t, c, fmt.Sprint("group-", i/10), fmt.Sprint("consumer-", i), fmt.Sprint("topic-", i/10))
	}
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{})
	require.NoError(t, err)
	for topic := range cfg.Topics {
		_, err := p.Send(t.Context(), &pocketmq.Message{Topic: topic, Body: []byte("x")})
		require.NoError(t, err)
	}
	return c
}

func BenchmarkOverview(b *testing.B) {
	for _, topics := range []int{100, 1000} {
		b.Run(fmt.Sprint(topics, " topics"), func(b *testing.B) {
			h, err := console.New(largeCluster(b, topics), console.Config{})
			require.NoError(b, err)
			size := 0
			for b.Loop() {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/api/overview", nil))
				size = w.Body.Len()
			}
			b.ReportMetric(float64(size), "bytes")
		})
	}
}

// The time to draw is logged, not checked, because a loaded machine would fail the test.
func TestBrowserKeepsALargeClusterReadable(t *testing.T) {
	b := openBrowser(t)
	b.open(serve(t, largeCluster(t, 1000), console.Config{}))
	b.see(".picture", "All 20 groups")
	t.Logf("drawn %s ms after the navigation began", b.eval("Math.round(performance.now())"))
	b.see(".owner", "consumer-0")
	b.see(".chart", "the highest of 1,000")
	b.screenshot("large")
	assert.Equal(t, "true", b.eval("document.querySelectorAll('#view *').length < 1000 && document.body.scrollHeight < 2000"))
}

func TestOverviewMarksDisabledWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: brokerGroups("a", "b")}, console.Config{})
		require.NoError(t, c.Admin().WipeWritePerm(t.Context(), "b"))
		assert.Equal(t, []brokerMarks{{Writable: true}, {WritesDisabled: true}}, a.picture("overview").Brokers)
		require.NoError(t, c.Admin().AddWritePerm(t.Context(), "b"))
		assert.Equal(t, []brokerMarks{{Writable: true}, {Writable: true}}, a.picture("overview").Brokers)
	})
}

func TestOverviewMarksCutLinksAndAReplacedMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true}}}}, console.Config{AllowChanges: true})
		_, err := c.WaitInSync(t.Context(), "a")
		require.NoError(t, err)
		a.post("links/drop", `{"from": "a/0", "to": "a/1"}`)
		a.post("links/cut", `{"from": "ns-0", "to": "a"}`)
		assert.Equal(t, []brokerMarks{{Writable: true, CutFrom: []string{"a/1", "ns-0"}}, {CutFrom: []string{"a/0", "ns-0"}}, {CutFrom: []string{"ns-0"}}}, a.picture("overview").Brokers)
		a.post("links/heal", `{"from": "a", "to": "a/0"}`)
		assert.Equal(t, []string{"ns-0"}, a.picture("overview").Brokers[0].CutFrom)
		a.post("links/heal-all", "")
		a.post("brokers/a/0/pause", "")
		time.Sleep(20 * time.Second)
		assert.Equal(t, brokerMarks{Replaced: true}, a.picture("overview").Brokers[0])
	})
}
