package dropin

import (
	"context"

	"github.com/pocketmq/pocketmq/protocol"
)

// Redirect is a Transport that reaches one broker at another address than the one in its routes.
type Redirect struct {
	protocol.Transport
	From, To string
}

// DialBroker implements Transport.
func (r Redirect) DialBroker(ctx context.Context, d protocol.Dial) (protocol.BrokerConn, error) {
	if d.Addr == r.From {
		d.Addr = r.To
	}
	return r.Transport.DialBroker(ctx, d)
}
