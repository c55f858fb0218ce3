package namespace

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pocketmq/pocketmq/internal/concurrency/bufpool"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// Transport returns t for a client in the namespace.
func (n Name) Transport(t protocol.Transport) protocol.Transport {
	if n == "" {
		return t
	}
	return &transport{Transport: t, name: n}
}

// Request returns a request with the names that the servers use.
func (n Name) Request(q protocol.Request) protocol.Request {
	return convert(func(name string) (string, bool) { return n.Wrap(name), true }, q)
}

type transport struct {
	protocol.Transport
	name Name
	// replyTopics is the set of the clusters' reply topics, which all namespaces share. A name does
	// not show whether it is one, so they are learned from the name servers.
	replyTopics sync.Map
	buffers     bufpool.Pool // for the records of pulls
}

func (t *transport) wrap(name string) (string, bool) {
	if t.isReplyTopic(name) {
		return name, true
	}
	return t.name.Wrap(name), true
}

func (t *transport) unwrap(name string) (string, bool) {
	plain, inside := t.name.Unwrap(name)
	return plain, inside || t.isReplyTopic(name)
}

func mayBeReplyTopic(name string) bool { return strings.HasSuffix(name, message.ReplyTopic("")) }

func (t *transport) isReplyTopic(name string) (known bool) {
	if mayBeReplyTopic(name) {
		_, known = t.replyTopics.Load(name)
	}
	return known
}

func (t *transport) Claim(group, clientID string) (func(), error) {
	return t.Transport.Claim(t.name.Wrap(group), clientID)
}

func (t *transport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := t.Transport.DialNameServer(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(&conn{protocol.FromNameServerConn(c), t}), nil
}

func (t *transport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if d.Peer != nil {
		d.Peer = protocol.AsPeer(&peer{protocol.FromPeer(d.Peer), t})
	}
	c, err := t.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(&conn{protocol.FromBrokerConn(c), t}), nil
}

// conn carries the client's requests.
type conn struct {
	protocol.Conn
	names *transport
}

// Handle refuses a name that is wrapped already, because the response would have another.
func (c *conn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	info := q.Info()
	for _, name := range [...]string{info.Topic, info.Group} {
		if c.names.name.Contains(name) {
			plain, _ := c.names.name.Unwrap(name)
			return nil, protocol.BadName(fmt.Errorf("%.130q repeats the client's namespace: use %.130q", name, plain))
		}
	}
	absent, isAbsent := q.(*protocol.GetAbsentBrokersRequest)
	if isAbsent {
		info.Topic = absent.Topic
	}
	if (isAbsent || info.Code == protocol.CodeGetRoute) && mayBeReplyTopic(info.Topic) && !c.names.isReplyTopic(info.Topic) {
		clusters, err := protocol.Call(ctx, c.Conn, &protocol.GetClusterInfoRequest{})
		if err != nil {
			return nil, err
		}
		for _, b := range clusters.Brokers {
			c.names.replyTopics.Store(message.ReplyTopic(b.Cluster), true)
		}
	}
	resp, err := c.Conn.Handle(ctx, convert(c.names.wrap, q))
	if pull, ok := resp.(*protocol.PullMessageResponse); ok && pull != nil {
		return c.names.unwrapPull(*pull), err
	}
	return convert(c.names.unwrap, resp), err
}

// unwrapPull is convert for a pull response, whose only names are in its records. It copies them
// into one buffer. It does not release the originals, which a custom transport may retain.
func (t *transport) unwrapPull(resp protocol.PullMessageResponse) *protocol.PullMessageResponse {
	size := 0
	for _, rec := range resp.Records {
		size += len(rec)
	}
	if size == 0 {
		return &resp
	}
	var b *bufpool.Buffer
	if size < bufpool.MinSize {
		b = &bufpool.Buffer{Bytes: make([]byte, 0, size)}
	} else {
		b = t.buffers.Get(size)
	}
	b.Records = slices.Grow(b.Records, len(resp.Records))
	var last renamed
	for _, rec := range resp.Records {
		from := len(b.Bytes)
		b.Bytes = renamer(t.unwrap).appendRecord(b.Bytes, rec, &last)
		b.Records = append(b.Records, slices.Clip(b.Bytes[from:]))
	}
	resp.Records = b.Records
	resp.Private = true
	resp.Release = b.Release
	return &resp
}

func (c *conn) Alive() bool {
	inner, tells := c.Conn.(interface{ Alive() bool })
	return !tells || inner.Alive()
}

func (c *conn) ServesAbandoned() bool {
	inner, tells := c.Conn.(interface{ ServesAbandoned() bool })
	return tells && inner.ServesAbandoned()
}

// peer carries a broker's requests to the client.
type peer struct {
	client protocol.Handler
	names  *transport
}

func (p *peer) Handle(ctx context.Context, q protocol.Request) (any, error) {
	resp, err := p.client.Handle(ctx, convert(p.names.unwrap, q))
	return convert(p.names.wrap, resp), err
}
