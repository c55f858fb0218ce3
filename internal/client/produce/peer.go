package produce

import (
	"context"

	"github.com/pocketmq/pocketmq/protocol"
)

// peer serves the requests of the broker at addr.
type peer struct {
	p    *Producer
	addr string
}

// Handle implements protocol.Handler. It does not block.
func (s peer) Handle(_ context.Context, q protocol.Request) (any, error) {
	switch q := q.(type) {
	case *protocol.PushReplyRequest:
		if err := s.p.requests.deliver(q); err != nil {
			return nil, err
		}
		return &protocol.PushReplyResponse{}, nil
	case *protocol.CheckTransactionStateRequest:
		s.p.enqueueCheck(s.addr, q)
		return nil, nil
	}
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "request code %d (%T) is not supported by this producer", q.Info().Code, q)
}
