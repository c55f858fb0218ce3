package serve

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/internal/cli/conf"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const registrationRemedy = `in the broker's -c file, set innerClientAuthenticationCredentials={"accessKey":"...","secretKey":"..."} ` +
	`to an admin account of the name server`

// registrationWatch is one broker's Transport. It notes how name servers respond, because
// Broker.Start only logs a failed registration.
type registrationWatch struct {
	pocketmq.Transport
	accepted atomic.Bool
	denied   atomic.Pointer[error]
}

// DialNameServer implements Transport.
func (w *registrationWatch) DialNameServer(ctx context.Context, d protocol.Dial) (protocol.NameServerConn, error) {
	conn, err := w.Transport.DialNameServer(ctx, d)
	if err != nil {
		return nil, err
	}
	return protocol.AsNameServerConn(&watchedConn{protocol.FromNameServerConn(conn), w, d.Addr}), nil
}

// refusal returns a name server's denial of access or of the broker's name, unless one has accepted
// the broker. A name server that is down may return, so it is no refusal.
func (w *registrationWatch) refusal(b *pocketmq.Broker) error {
	if err := w.denied.Load(); err != nil && !w.accepted.Load() {
		return fmt.Errorf("broker %s %d cannot register: %w", b.Name(), b.ID(), *err)
	}
	return nil
}

// awaitRegistration waits until a name server has accepted each broker. Until then no client
// can find it.
func (run *Servers) awaitRegistration(ctx context.Context, note func(format string, args ...any)) error {
	const poll = 50 * time.Millisecond
	for i, w := range run.watches {
		b := run.brokers[i]
		if !w.accepted.Load() {
			note("broker %s %d is not ready until a name server accepts it: start one at its namesrvAddr, or %s", b.Name(), b.ID(), conf.LocalRemedy)
		}
		for !w.accepted.Load() {
			if err := w.refusal(b); err != nil {
				return err
			}
			if err := node.Sleep(ctx, poll); err != nil {
				return err
			}
		}
	}
	return nil
}

type watchedConn struct {
	protocol.Conn
	watch *registrationWatch
	addr  string
}

// Handle implements protocol.Conn.
func (c *watchedConn) Handle(ctx context.Context, q protocol.Request) (any, error) {
	resp, err := c.Conn.Handle(ctx, q)
	if _, registers := q.(*protocol.RegisterBrokerRequest); registers && err == nil {
		c.watch.accepted.Store(true)
	} else if errors.Is(err, protocol.ErrAccessDenied) {
		c.watch.denied.Store(new(fmt.Errorf("name server %s: %w; %s", c.addr, err, registrationRemedy)))
	} else if registers && errors.Is(err, protocol.ErrIllegalOperation) {
		c.watch.denied.Store(new(fmt.Errorf("name server %s: %w", c.addr, err)))
	}
	return resp, err
}
