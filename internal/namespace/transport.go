package namespace

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/protocol"
)

// Transport returns t for a client in the namespace.
func (n Name) Transport(t protocol.Transport) protocol.Transport {
	if n == "" {
		return t
	}
	return &transport{t, n}
}

type transport struct {
	protocol.Transport
	name Name
}

func (t *transport) Claim(group, clientID string) (func(), error) {
	return t.Transport.Claim(t.name.Wrap(group), clientID)
}

func (t *transport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	c, err := t.Transport.DialNameServer(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(&conn{protocol.FromNameServerConn(c), t.name}), nil
}

func (t *transport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if d.Peer != nil {
		d.Peer = protocol.AsPeer(&peer{protocol.FromPeer(d.Peer), t.name})
	}
	c, err := t.Transport.DialBroker(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsBrokerConn(&conn{protocol.FromBrokerConn(c), t.name}), nil
}

// conn carries the client's requests.
type conn struct {
	protocol.Conn
	name Name
}

// Handle refuses a name that is wrapped already, because the response would have another.
func (c *conn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	info := q.Info()
	for _, name := range [...]string{info.Topic, info.Group} {
		if c.name.Contains(name) {
			plain, _ := c.name.Unwrap(name)
			return nil, protocol.BadName(fmt.Errorf("%.130q repeats the client's namespace: use %.130q", name, plain))
		}
	}
	resp, err := c.Conn.Handle(ctx, convert(c.name.wrap, q))
	return convert(c.name.Unwrap, resp), err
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
	name   Name
}

func (p *peer) Handle(ctx context.Context, q protocol.Request) (any, error) {
	resp, err := p.client.Handle(ctx, convert(p.name.Unwrap, q))
	return convert(p.name.wrap, resp), err
}

// wrap is Wrap as a renamer.
func (n Name) wrap(name string) (string, bool) { return n.Wrap(name), true }
