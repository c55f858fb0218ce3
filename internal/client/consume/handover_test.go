package consume

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// handoverClient routes a broker group to "former" until a pull fails there, and then to "new".
// The route changes before the pull returns, as if another goroutine had refreshed it and
// had not called routesChanged yet.
type handoverClient struct {
	*fakeClient
	failure error
	slave   bool

	mu    sync.Mutex // guards pulls
	pulls []string   // the address of each pull
}

func (c *handoverClient) notePull(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pulls = append(c.pulls, addr)
}

func (c *handoverClient) pulledAt() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.pulls)
}

func (c *handoverClient) MasterAddr(string) (string, bool) {
	if len(c.pulledAt()) == 0 {
		return "former", true
	}
	return "new", true
}

func (c *handoverClient) MemberAddr(broker string, want int64) (string, int64, bool) {
	if want != protocol.MasterID {
		return "slave", want, true
	}
	addr, ok := c.MasterAddr(broker)
	return addr, want, ok
}

func (c *handoverClient) Cached(topic string) *client.Route {
	cached := c.fakeClient.Cached(topic)
	if cached == nil || !c.slave {
		return cached
	}
	master, _ := c.MasterAddr("a")
	route := &client.Route{Topic: topic, Subscribe: cached.Subscribe, Publish: cached.Publish}
	route.Brokers = []protocol.BrokerData{{BrokerName: "a", Addrs: map[int64]string{protocol.MasterID: master, 1: "slave"}}}
	return route
}

func (c *handoverClient) Broker(ctx context.Context, addr string) (protocol.Conn, error) {
	// Only a pull has a deadline that far away.
	if end, _ := ctx.Deadline(); addr == "former" && c.failure == protocol.ErrUnreachable && time.Until(end) > pullSlack {
		c.notePull(addr)
		return nil, c.failure
	}
	conn, err := c.fakeClient.Broker(ctx, "a")
	if err != nil {
		return nil, err
	}
	return handoverConn{conn.(*fakeConn), c, addr}, nil
}

type handoverConn struct {
	*fakeConn
	client *handoverClient
	addr   string
}

func (c handoverConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	if _, ok := q.(*protocol.PullMessageRequest); ok {
		c.client.notePull(c.addr)
		if c.addr == "former" {
			return nil, c.client.failure
		}
	}
	return c.fakeConn.Handle(ctx, q)
}

func TestPullGoesToTheNewMasterAtOnceIfTheRouteIsAlreadyRefreshed(t *testing.T) {
	refusal := protocol.Errorf(protocol.ServiceNotAvailable, "not the master")
	for name, tc := range map[string]struct {
		failure error
		slave   bool
	}{
		"refused":               {refusal, false},
		"refused, with a slave": {refusal, true},
		"connection lost":       {fmt.Errorf("connection lost: %w", protocol.ErrUnknownOutcome), true},
		"dial failed":           {protocol.ErrUnreachable, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, "a")
				w.noRetry = true // only one queue is pulled
				w.topic(testTopic, "a", 1)
				w.send(queueOf("a", 0), "m0")
				in, c := new(inbox), &handoverClient{failure: tc.failure, slave: tc.slave}
				e, _ := w.member("c1", in, func(cfg *Config) { c.fakeClient, cfg.client = cfg.client.(*fakeClient), c })
				began := time.Now()
				start(t, e)
				time.Sleep(10 * time.Second)
				assert.Equal(t, []delivery{{at: began, body: "m0", queue: queueOf("a", 0)}}, in.all())
				assert.Equal(t, []string{"former", "new", "new"}, c.pulledAt(), "the last is a long poll")
			})
		})
	}
}
