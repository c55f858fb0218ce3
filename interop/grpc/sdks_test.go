package grpc

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/grpctest"
	"github.com/pocketmq/pocketmq/mqtest"
)

var onApache = flag.Bool("apache", false, "run TestSDKs against Apache RocketMQ, to confirm its expectations")

var strict = flag.Bool("strict", false, "run TestSDKs against PocketMQ in strict mode")

const secretKey = "secret-of-the-shop"

var shop = acl.Credentials{AccessKey: "shop", SecretKey: acl.NewSecret(secretKey)}

// TestSDKs runs every scenario with every SDK. PocketMQ gets a cluster for each, and no topics
// unless it is strict.
// Apache RocketMQ is started once, and always requires credentials.
func TestSDKs(t *testing.T) {
	needInstalled(t)
	var reference *apache
	if *onApache {
		reference = startApache(t, shop, append([]string{"-Xmx1g"}, quickJVM...), "mappedFileSizeCommitLog=67108864", "mappedFileSizeConsumeQueue=60000",
			"brokerFastFailureEnable=false", "osPageCacheBusyTimeOutMills=30000", "transactionCheckInterval=10000", "transactionOpBatchInterval=100", "recallMessageEnable=true", "enablePropertyFilter=true")
	}
	for _, sdk := range []string{"Go", "Java", "Python", "Node"} {
		t.Run(sdk, func(t *testing.T) {
			d := startDriver(t, sdk)
			t.Run("chaos", func(t *testing.T) { underChaos(t, d) })
			for _, sc := range sdkScenarios {
				t.Run(sc.name, func(t *testing.T) {
					if why := cmp.Or(sc.skip[sdk], sc.skip[""]); why != "" && (reference != nil || *strict && why != oneBroker && why != zlibAsGzip) {
						fmt.Printf("interop: gRPC %s SDK: %s: skipped: %s\n", sdk, sc.name, why)
						t.SkipNow()
					}
					if reference == nil || !sc.exclusive {
						t.Parallel()
					}
					sc.run(newRun(t, d, sc, reference))
				})
			}
		})
	}
}

// TestExamples runs the programs of docs/grpc.md.
func TestExamples(t *testing.T) {
	needInstalled(t)
	for _, sdk := range []string{"Java", "Python"} {
		c := mqtest.Run(t, pocketmq.ClusterConfig{})
		out, err := sdkProgram(t, sdk, "Example", grpctest.Endpoint(t, c)).CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Contains(t, string(out), "received order 1\n")
		mqtest.WaitConsumed(t, c, "billing")
		fmt.Printf("interop: gRPC %s SDK: example: ok, 1 delivered\n", sdk)
	}
}

// sdkRun is one scenario with one SDK. Its topic and group are both called name.
type sdkRun struct {
	*testing.T
	server
	ctx    context.Context
	driver *driver
	name   string

	apache  *apache // or the next two
	cluster *pocketmq.Cluster
	proxy   *grpcproxy.Server

	mu        sync.Mutex // guards delivered
	delivered []delivery
}

type delivery struct {
	fields
	at time.Time
}

func newRun(t *testing.T, d *driver, sc sdkScenario, reference *apache) *sdkRun {
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	r := &sdkRun{T: t, ctx: ctx, driver: d, name: d.sdk + "_" + sc.name, apache: reference}
	t.Cleanup(func() {
		cancel()
		if !t.Failed() && !t.Skipped() {
			fmt.Printf("interop: gRPC %s SDK: %s: ok, %d delivered\n", d.sdk, sc.name, len(r.deliveries()))
		}
	})
	if reference != nil {
		r.server = reference.server
	} else {
		cfg := sc.cluster
		cfg.Transport, cfg.Timings = pocketmq.TCP("127.0.0.1"), pocketmq.Timings{TransactionScan: time.Second, TransactionImmunity: 6 * time.Second}
		if cfg.Strict = *strict; cfg.Strict {
			if cfg.Groups = slices.Clone(cfg.Groups); cfg.Groups == nil {
				cfg.Groups = []pocketmq.BrokerGroup{{Name: "broker-a"}}
			}
			for i := range cfg.Groups {
				cfg.Groups[i].Config.EnabledKeys = []string{"recallMessageEnable", "enableLmq", "enableMultiDispatch"}
			}
		}
		r.cluster = mqtest.Run(t, cfg)
		r.startProxy()
		r.nameServers, r.admin = r.cluster.NameServerAddrs(), r.cluster.Admin()
		if cfg.ACL != nil {
			r.account = shop
		}
	}
	if r.likeApache() {
		require.NoError(t, r.admin.CreateTopic(ctx, pocketmq.TopicConfig{Name: r.name, ReadQueues: 4, MessageType: sc.messageType}))
	}
	if group := sc.group; group != (pocketmq.GroupConfig{}) || r.likeApache() {
		group.Name = r.name
		require.NoError(t, r.admin.CreateGroup(ctx, group))
	}
	return r
}

func (r *sdkRun) likeApache() bool { return r.apache != nil || *strict }

// startProxy starts the endpoint, at its previous address if it had one.
func (r *sdkRun) startProxy() {
	var err error
	r.proxy, err = grpcproxy.Start(r.ctx, r.cluster, grpcproxy.Config{Addr: r.endpoint})
	require.NoError(r, err)
	r.endpoint = r.proxy.Addr()
}

// driven is a producer or consumer in a driver.
type driven struct {
	run      *sdkRun
	name     string
	received chan fields // of a simple consumer
}

// tryStart starts a client. verdict is its listener or transaction checker.
func (r *sdkRun) tryStart(kind string, options fields, verdict func(m fields) bool) (*driven, error) {
	c := &driven{run: r, name: r.driver.newID(), received: make(chan fields, 32)}
	r.driver.handlers.Store(c.name, func(m fields) {
		if kind != "producer" {
			r.mu.Lock()
			r.delivered = append(r.delivered, delivery{m, time.Now()})
			r.mu.Unlock()
		}
		if kind == "simple" || kind == "lite-simple" {
			c.received <- m
			return
		}
		go func() {
			_, _ = c.try("verdict", fields{"ref": m["ref"], "ok": fmt.Sprint(verdict == nil || verdict(m))})
		}() // a failure shows as a redelivery
	})
	q := fields{"endpoint": r.endpoint, "group": r.name}
	if r.account.AccessKey != "" {
		q["key"], q["secret"] = r.account.AccessKey, secretKey
	}
	_, err := c.try(kind, q.with(options))
	if err == nil {
		r.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
			defer cancel()
			_, err := r.driver.call(ctx, fields{"op": "close", "client": c.name})
			assert.NoError(r, err)
		})
	}
	return c, err
}

func (r *sdkRun) start(kind string, options fields, verdict func(m fields) bool) *driven {
	r.Helper()
	c, err := r.tryStart(kind, options, verdict)
	if err != nil && r.apache != nil { // a new JVM can miss the Go SDK's deadline of 3 s
		c, err = r.tryStart(kind, options, verdict)
	}
	require.NoError(r, err)
	if r.likeApache() && r.driver.sdk == "Python" {
		time.Sleep(5 * time.Second) // Apache's proxy fails a receive that overtakes the settings
	}
	return c
}

func (r *sdkRun) producer() *driven { return r.start("producer", nil, nil) }
func (r *sdkRun) simple() *driven   { return r.start("simple", nil, nil) }

func (c *driven) try(op string, q fields) (fields, error) {
	return c.run.driver.call(c.run.ctx, fields{"op": op, "client": c.name, "topic": c.run.name}.with(q))
}

func (c *driven) do(op string, q fields) fields {
	c.run.Helper()
	response, err := c.try(op, q)
	require.NoError(c.run, err)
	return response
}

func (c *driven) send(bodies ...string) {
	c.run.Helper()
	for _, body := range bodies {
		c.do("send", fields{"body": body})
	}
}

// poll receives once, which waits up to 5 s.
func (c *driven) poll(most, invisibleSeconds int) (ms []fields) {
	c.run.Helper()
	c.do("receive", fields{"max": fmt.Sprint(min(most, cap(c.received))), "seconds": fmt.Sprint(invisibleSeconds)})
	for len(c.received) > 0 {
		ms = append(ms, <-c.received)
	}
	return ms
}

// next receives one message.
func (c *driven) next(invisibleSeconds int) fields {
	c.run.Helper()
	for {
		if ms := c.poll(1, invisibleSeconds); len(ms) > 0 {
			return ms[0]
		}
	}
}

// drain receives and acknowledges at least n messages, until a poll is empty.
func (c *driven) drain(n int) (all []fields) {
	c.run.Helper()
	for {
		ms := c.poll(32, 60)
		if len(ms) == 0 && len(all) >= n {
			return all
		}
		for _, m := range ms {
			c.do("ack", fields{"ref": m["ref"]})
		}
		all = append(all, ms...)
	}
}

func (r *sdkRun) deliveries() []delivery {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.delivered
}

// bodies returns those of all deliveries.
func (r *sdkRun) bodies() (list []string) {
	for _, d := range r.deliveries() {
		list = append(list, d.fields["body"])
	}
	return list
}

func (r *sdkRun) await(what string, done func() bool) {
	r.Helper()
	for !done() {
		require.NoError(r, r.ctx.Err(), "waiting for %s; delivered: %.20q", what, r.bodies())
		time.Sleep(100 * time.Millisecond)
	}
}

// settled waits for n deliveries and for surplus ones, and returns their bodies.
func (r *sdkRun) settled(n int) []string {
	r.Helper()
	r.await(fmt.Sprint(n, " deliveries"), func() bool { return len(r.deliveries()) >= n })
	if r.apache != nil {
		time.Sleep(10 * time.Second)
	} else {
		require.NoError(r, r.cluster.WaitConsumed(r.ctx, r.name))
	}
	return r.bodies()
}

// stored waits for n messages in a topic, and reads all with a remoting client.
func (r *sdkRun) stored(topic string, n int) (ms []*pocketmq.MessageExt) {
	r.Helper()
	r.await("messages in "+topic, func() bool {
		ms, _ = r.admin.MessagesByTime(r.ctx, topic, time.Now().Add(-time.Hour), time.Now().Add(time.Hour), 100) // the topic may not exist yet
		return len(ms) >= n
	})
	return ms
}

func column(ms []fields, name string) (list []string) {
	for _, m := range ms {
		list = append(list, m[name])
	}
	return list
}

func distinct(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
