package consume

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// directTimeout outlasts the 10 s that a broker waits for a consumer's response.
const directTimeout = 11 * time.Second

// peer serves the requests that brokers send to a consumer.
type peer struct {
	consumer *Consumer
	client   *client.Client
}

// Handle implements protocol.Handler. One-way requests must not block.
func (p *peer) Handle(ctx context.Context, q protocol.Request) (any, error) {
	c := p.consumer
	switch q := q.(type) {
	case *protocol.NotifyConsumerIDsChangedRequest:
		switch {
		case q.Elected:
			p.client.Suspect() // the new route triggers a rebalance
			c.masterElected()
		case q.Reset.Topic != "":
			c.resetAnnounced(q.Reset)
		default:
			c.membersChanged()
		}
		return nil, nil
	case *protocol.ResetConsumerOffsetRequest:
		if q.Group == c.cfg.Group {
			c.Reset(q.Topic, q.Offsets)
		}
		return nil, nil
	case *protocol.GetConsumerRunningInfoRequest:
		if err := p.checkGroup(q.Group); err != nil {
			return nil, err
		}
		return c.RunningInfo(), nil
	case *protocol.PeerConsumerStatusRequest:
		if err := p.checkGroup(q.Group); err != nil {
			return nil, err
		}
		return &protocol.PeerConsumerStatusResponse{Offsets: c.Offsets(q.Topic)}, nil
	case *protocol.ConsumeMessageDirectlyRequest:
		if err := p.checkGroup(q.Group); err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, directTimeout)
		defer cancel()
		resp, err := c.ConsumeDirectly(ctx, q.Record, q.BrokerName)
		if resp == nil {
			return nil, err
		}
		return resp, err
	}
	return nil, protocol.Errorf(protocol.RequestCodeNotSupported, "request code %d (%T) is not supported by this consumer", q.Info().Code, q)
}

func (p *peer) checkGroup(group string) error {
	if own := p.consumer.cfg.Group; group != own {
		return protocol.Errorf(protocol.SystemError, "this client is not a member of consumer group %s, but of %s", truncate.Name(group), own)
	}
	return nil
}
