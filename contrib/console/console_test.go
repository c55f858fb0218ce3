package console_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/console"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// api calls a console without a socket, so that tests can use virtual time.
type api struct {
	*testing.T
	h http.Handler
}

func start(t *testing.T, cluster pocketmq.ClusterConfig, cfg console.Config) (*pocketmq.Cluster, api) {
	cfg.Events = new(console.Events)
	cluster.OnEvent = cfg.Events.Record
	c := mqtest.Run(t, cluster)
	h, err := console.New(c, cfg)
	require.NoError(t, err)
	return c, api{t, h}
}

func (a api) do(method, path, body string, edit ...func(*http.Request)) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, "http://localhost:8080"+path, strings.NewReader(body)), httptest.NewRecorder()
	for _, f := range edit {
		f(r)
	}
	a.h.ServeHTTP(w, r)
	return w
}

// reply has the fields of all responses that the tests read.
type reply struct {
	Error, Warning, ID, OffsetID, Body string
	Brokers                            []struct {
		State, Role string
		In, DelayMs int
		Replication *struct {
			InSync      bool
			LagMessages int
		}
	}
	NameServers []struct{ State string }
	Topics      []struct {
		Name   string
		System bool
		In     int
	}
	Groups []struct {
		Name                  string
		Out, Lag, DeadLetters int
	}
	Queues []struct {
		Owners         []string
		Lag, MaxOffset int
	}
	Messages []struct {
		ID, OffsetID, Body, LastError string
		BodyBase64                    []byte
		Truncated                     bool
		Due                           time.Time
	}
	Events []struct {
		Seq    int
		Type   string
		Fields map[string]string
	}
}

func (a api) call(status int, method, path, body string) (r reply) {
	a.Helper()
	w := a.do(method, "/api/"+path, body)
	require.Equal(a, status, w.Code, "%s %s: %s", method, path, w.Body)
	require.NoError(a, json.Unmarshal(w.Body.Bytes(), &r))
	return r
}

func (a api) get(path string) reply        { a.Helper(); return a.call(200, "GET", path, "") }
func (a api) post(path, body string) reply { a.Helper(); return a.call(200, "POST", path, body) }

func TestMessagesAreSentFoundAndScheduled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		first := a.post("topics/T/messages", `{"body": "first", "keys": ["k"]}`)
		time.Sleep(time.Second)
		a.post("topics/T/messages", `{"bodyBase64": "/wA="}`)
		long := a.post("topics/T/messages", fmt.Sprintf(`{"body": %q}`, strings.Repeat("€", 2000)))
		a.post("topics/T/messages", `{"body": "later", "delay": "1h"}`)

		for _, query := range []string{"id=" + first.ID, "id=" + first.OffsetID, "key=k", "to=2000-01-01T01:00:00+01:00"} {
			if found := a.get("topics/T/messages?" + query).Messages; assert.Len(t, found, 1, query) {
				assert.Equal(t, "first", found[0].Body)
			}
		}
		assert.Empty(t, a.get("topics/T/messages?id=unknown").Messages)
		newest := a.get("topics/T/messages?limit=2").Messages
		require.Len(t, newest, 2)
		assert.Equal(t, []any{strings.Repeat("€", 1365), true, []byte{255, 0}}, []any{newest[0].Body, newest[0].Truncated, newest[1].BodyBase64})
		assert.Len(t, a.get("messages/"+long.OffsetID).Body, 6000)

		scheduled := a.get("scheduled").Messages
		require.Len(t, scheduled, 1)
		assert.Equal(t, time.Hour, time.Until(scheduled[0].Due))
		a.post("fast-forward", `{"duration": "1h"}`)
		assert.Empty(t, a.get("scheduled").Messages)
		assert.Equal(t, 4, a.get("topics/T").Queues[0].MaxOffset)
	})
}

func TestGroupsAreShownResetAndGivenTheirDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a", Slaves: 1}}, Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		got := make(chan string, 10)
		co, err := c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
			Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": {}},
			Handler: func(_ context.Context, msgs []*pocketmq.MessageExt) error {
				got <- msgs[0].Queue.Topic
				if msgs[0].ReconsumeTimes == 0 {
					return pocketmq.DeadLetter(errors.New("no"))
				}
				return nil
			},
		})
		require.NoError(t, err)
		assert.Empty(t, a.get("groups/g/dead-letters").Messages)
		sent := a.post("topics/T/messages", `{"body": "x"}`)
		time.Sleep(time.Minute)

		queues := a.get("groups/g").Queues
		require.Len(t, queues, 1, "not once per replica")
		assert.Equal(t, []string{co.ClientID()}, queues[0].Owners)
		dead := a.get("groups/g/dead-letters").Messages
		require.Len(t, dead, 1)
		assert.Equal(t, "no", dead[0].LastError)
		assert.Equal(t, "[{g 1 0 1}]", fmt.Sprint(a.get("overview").Groups))

		a.call(400, "POST", "dead-letters/"+sent.OffsetID+"/resend", "")
		a.post("dead-letters/"+dead[0].OffsetID+"/resend", "")
		assert.Equal(t, []string{"T", "%RETRY%g"}, []string{<-got, <-got})
		require.NoError(t, co.Shutdown(t.Context()))
		for to, lag := range map[string]int{"first": 1, "last": 0, "2000-01-01T00:00:00Z": 1} {
			a.post("groups/g/reset", fmt.Sprintf(`{"topic": "T", "to": %q}`, to))
			assert.Equal(t, lag, a.get("groups/g").Queues[0].Lag, to)
		}
	})
}

func TestMembersAreStoppedAndTheOverviewFollows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		group := pocketmq.BrokerGroup{Name: "a", Slaves: 2, Config: pocketmq.BrokerConfig{Failover: true, Replication: pocketmq.SyncReplication}}
		_, a := start(t, pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{group}, Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		a.post("brokers/a/0/delay", `{"duration": "300ms"}`)
		begin := time.Now()
		a.post("topics/T/messages", `{"body": "x"}`)
		assert.Equal(t, 300*time.Millisecond, time.Since(begin))
		o := a.get("overview")
		assert.Equal(t, "{running master 1 300 <nil>}", fmt.Sprint(o.Brokers[0]))
		assert.True(t, o.Brokers[1].Replication.InSync)
		for _, topic := range o.Topics {
			assert.Equal(t, topic.Name != "T", topic.System, topic.Name)
		}
		a.post("brokers/a/0/delay", `{"duration": "0s"}`)
		assert.Equal(t, 200, a.do("GET", "/healthz", "").Code)

		seen := len(a.get("events").Events)
		a.post("brokers/a/0/kill", "")
		assert.Equal(t, "broker group a accepts no sends\n", a.do("GET", "/healthz", "").Body.String())
		assert.Contains(t, a.call(409, "POST", "brokers/a/0/pause", "").Error, "not running")
		time.Sleep(10 * time.Second)
		assert.Equal(t, 200, a.do("GET", "/healthz", "").Code)
		assert.Equal(t, "stopped", a.get("overview").Brokers[0].State)
		events := a.get(fmt.Sprint("events?after=", seen)).Events
		assert.Equal(t, seen+1, events[0].Seq)
		assert.Contains(t, fmt.Sprint(events), "Elected map[Epoch:2]")

		a.post("brokers/a/0/restart", "")
		a.post("brokers/a/0/pause", "")
		a.post("nameservers/0/pause", "")
		o = a.get("overview")
		assert.Equal(t, []string{"paused", "slave", "paused"}, []string{o.Brokers[0].State, o.Brokers[0].Role, o.NameServers[0].State})
		assert.Equal(t, 503, a.do("GET", "/healthz", "").Code)
		for _, path := range []string{"brokers/a/0/resume", "nameservers/0/resume", "nameservers/0/kill", "nameservers/0/restart"} {
			a.post(path, "")
		}
		assert.Equal(t, "running", a.get("overview").NameServers[0].State)
	})
}

func TestResultsWarnOfABrokerGroupThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := pocketmq.ClusterConfig{Groups: []pocketmq.BrokerGroup{{Name: "a"}, {Name: "b"}}, Topics: map[string]int{"T": 1}}
		c, a := start(t, cluster, console.Config{AllowChanges: true})
		require.NoError(t, c.Admin().CreateGroup(t.Context(), pocketmq.GroupConfig{Name: "g"}))
		const reset = `{"topic": "T", "to": "last"}`
		assert.Empty(t, a.post("groups/g/reset", reset).Warning)
		a.post("brokers/a/0/kill", "")
		synctest.Wait()
		for _, r := range []reply{a.get("topics/T"), a.get("topics/T/messages"), a.get("groups/g"), a.get("groups/g/dead-letters")} {
			assert.Contains(t, r.Warning, "no master is running in a")
		}
		assert.Contains(t, a.call(503, "POST", "groups/g/reset", reset).Error, "broker group a is stopped")
	})
}

func TestBadRequestsNameTheirCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, a := start(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}, console.Config{AllowChanges: true})
		for _, tc := range []struct {
			status             int
			method, path, body string
			want               string
		}{
			{404, "GET", "topics/missing", "", "missing"},
			{400, "GET", "topics/a%20b", "", "a b"},
			{404, "GET", "groups/missing/dead-letters", "", "no broker has a group missing"},
			{404, "GET", "nope", "", "no GET /api/nope"},
			{400, "POST", "topics/T/messages", `{"keys": "k"}`, "field keys cannot be a JSON string"},
			{404, "GET", "groups/missing", "", "no members"},
			{400, "GET", "topics/T/messages?limit=0", "", "from 1 to 1000"},
			{400, "GET", "topics/T/messages?from=today", "", "such as"},
			{400, "GET", "topics/T/messages?colour=a", "", `unknown parameter "colour"`},
			{400, "GET", "topics/T/messages?id=a&key=b", "", "cannot be combined with"},
			{400, "POST", "topics/T/messages", `{"text": "x"}`, `unknown field "text"`},
			{400, "POST", "topics/T/messages", `{"body": "x"} {}`, "one JSON object"},
			{400, "POST", "topics/T/messages", `{"body": "x", "delay": "soon"}`, "soon"},
			{400, "POST", "topics/T/messages", `{}`, "body is empty"},
			{413, "POST", "topics/T/messages", `{"body": "` + strings.Repeat("x", 8<<20), "8 MiB"},
			{400, "POST", "fast-forward", "", "duration"},
			{400, "POST", "groups/g/reset", `{"topic": "T"}`, `"first"`},
			{404, "POST", "brokers/broker-a/7/kill", "", "no broker"},
			{404, "POST", "brokers/broker-a/0/stop", "", "use kill"},
			{404, "POST", "nameservers/7/kill", "", "7"},
		} {
			assert.Contains(t, a.call(tc.status, tc.method, tc.path, tc.body).Error, tc.want)
		}
		assert.Empty(t, mqtest.Messages(t, c, "T"))
	})
}

func TestRequestsAreRefusedUnlessAllowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, readOnly := start(t, pocketmq.ClusterConfig{}, console.Config{})
		assert.Contains(t, readOnly.call(403, "POST", "brokers/broker-a/0/kill", "").Error, "read-only")

		metrics := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		h, err := console.New(c, console.Config{AllowChanges: true, Token: "secret", Hosts: []string{"mq.example"}, Metrics: metrics})
		require.NoError(t, err)
		guarded := api{t, h}
		type edits = []func(*http.Request)
		header := func(name, value string) func(*http.Request) {
			return func(r *http.Request) { r.Header.Set(name, value) }
		}
		host := func(name string) func(*http.Request) { return func(r *http.Request) { r.Host = name } }
		token := header("Authorization", "Bearer secret")
		public := func(r *http.Request) {
			*r = *r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}))
		}
		for name, tc := range map[string]struct {
			api     api
			request string
			edits   edits
			status  int
		}{
			"the page needs no token": {guarded, "GET /", nil, 200},
			"nor does a probe":        {readOnly, "GET /healthz", edits{public, host("any")}, 200},
			"no token":                {guarded, "GET /api/overview", nil, 401},
			"none for metrics":        {guarded, "GET /metrics", nil, 401},
			"metrics":                 {guarded, "GET /metrics", edits{token}, 200},
			"a wrong token":           {guarded, "POST /api/nameservers/0/resume", edits{header("Authorization", "Bearer secre")}, 401},
			"public without a token":  {readOnly, "GET /api/overview", edits{public}, 403},
			"public with one":         {guarded, "GET /api/overview", edits{public, token, host("192.0.2.1:80")}, 200},
			"a listed host":           {guarded, "GET /api/overview", edits{token, host("MQ.example:443")}, 200},
			"IPv6 loopback":           {readOnly, "GET /api/overview", edits{host("[::1]:8080")}, 200},
			"a foreign host":          {readOnly, "GET /api/overview", edits{host("localhost.example")}, 403},
			"a foreign address":       {readOnly, "GET /", edits{host("192.0.2.9")}, 403},
			"another origin":          {guarded, "POST /api/nameservers/0/resume", edits{token, header("Origin", "http://localhost:9999")}, 403},
			"another site":            {guarded, "POST /api/nameservers/0/resume", edits{token, header("Sec-Fetch-Site", "same-site")}, 403},
			"its own origin":          {guarded, "POST /api/nameservers/0/resume", edits{token, header("Origin", "http://localhost:8080")}, 200},
			"a change by GET":         {guarded, "GET /api/nameservers/0/kill", edits{token}, 404},
		} {
			method, path, _ := strings.Cut(tc.request, " ")
			assert.Equal(t, tc.status, tc.api.do(method, path, "", tc.edits...).Code, name)
		}
		for _, cfg := range []console.Config{{Token: "a b"}, {Hosts: []string{"mq:80"}}, {Demo: new(console.Demo)}} {
			_, err := console.New(c, cfg)
			assert.ErrorIs(t, err, pocketmq.ErrInvalidConfig)
		}
	})
}

func TestTheDemoCatchesUpWithAnotherConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, err := console.StartDemo(t.Context(), console.DemoConfig{})
		require.NoError(t, err)
		defer func() { assert.NoError(t, d.Close()) }()
		h, err := console.New(d.Cluster(), console.Config{AllowChanges: true, Demo: d})
		require.NoError(t, err)
		a := api{t, h}
		time.Sleep(15 * time.Second)
		groups := a.get("overview").Groups
		assert.Less(t, groups[0].Lag, 30, "billing")
		assert.Equal(t, 2, groups[0].DeadLetters)
		assert.Greater(t, groups[1].Lag, 80, "shipping")
		a.post("groups/shipping/add-consumer", "")
		time.Sleep(10 * time.Second)
		assert.Less(t, a.get("overview").Groups[1].Lag, 30)
		a.post("groups/shipping/remove-consumer", "")
		a.call(404, "POST", "groups/other/add-consumer", "")
	})
}

// fillBroker starts a broker with a limit of 4 MiB, and sends until it refuses.
func fillBroker(t *testing.T) *pocketmq.Cluster {
	c := mqtest.Run(t, pocketmq.ClusterConfig{Dir: t.TempDir(), Durable: true, MaxBytes: 4 << 20, Topics: map[string]int{"orders": 1}})
	p, err := c.StartProducer(t.Context(), pocketmq.ProducerConfig{CompressOver: -1})
	require.NoError(t, err)
	for err == nil {
		_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "orders", Body: make([]byte, 32<<10)})
	}
	require.ErrorIs(t, err, pocketmq.ErrDiskFull)
	return c
}

func TestTheOverviewShowsWhyABrokerIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fillBroker(t)
		time.Sleep(time.Minute) // the broker measures its directory
		h, err := console.New(c, console.Config{})
		require.NoError(t, err)
		got := fetch[struct {
			Brokers []struct {
				Problem string
				Space   map[string]int64
			}
		}](api{t, h}, "overview").Brokers[0]
		size := c.Master("broker-a").Metrics().Store.DirBytes
		assert.Equal(t, map[string]int64{"dirBytes": size, "maxBytes": 4 << 20, "roomBytes": 0}, got.Space)
		assert.Contains(t, got.Problem, "topic orders")
	})
}
