package access

import (
	"context"
	"net"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// Transport returns t for a node that signs its requests with credentials and enforces
// policy. Either may be zero. With a policy, both ends of every stream authenticate.
func Transport(t protocol.Transport, credentials acl.Credentials, policy *Policy) protocol.Transport {
	if credentials.IsZero() && policy == nil {
		return t
	}
	return &transport{t, credentials, policy}
}

type transport struct {
	protocol.Transport
	credentials acl.Credentials
	policy      *Policy
}

func (t *transport) ListenNameServer(ctx context.Context, l protocol.Listen, s protocol.NameServer) (protocol.Listener, error) {
	l.Signatures = t.policy != nil
	return t.Transport.ListenNameServer(ctx, l, s)
}

func (t *transport) ListenBroker(ctx context.Context, l protocol.Listen, s protocol.Broker) (protocol.Listener, error) {
	l.Signatures = t.policy != nil
	return t.Transport.ListenBroker(ctx, l, s)
}

func (t *transport) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	d.Credentials = t.credentials
	return t.Transport.DialNameServer(ctx, d)
}

func (t *transport) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	d.Credentials = t.credentials
	return t.Transport.DialBroker(ctx, d)
}

func (t *transport) ListenStream(ctx context.Context, l protocol.Listen) (net.Listener, error) {
	ln, err := t.Transport.ListenStream(ctx, l)
	if err != nil || t.policy == nil {
		return ln, err
	}
	return newStreamListener(ctx, ln, t.policy), nil
}

func (t *transport) DialStream(ctx context.Context, d protocol.Dial) (net.Conn, error) {
	conn, err := t.Transport.DialStream(ctx, d)
	if err != nil || t.policy == nil {
		return conn, err
	}
	if err := handshake(ctx, conn, func() error { return prove(conn, t.credentials) }); err != nil {
		return nil, protocol.Tagged("authenticate stream to "+d.Addr+": "+err.Error(), protocol.ErrUnreachable, err)
	}
	return conn, nil
}
