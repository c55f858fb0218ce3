package produce

import (
	"context"
	"errors"
	"fmt"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/protocol"
)

// requireTimers refuses a broker without timers, because RocketMQ 4 would accept the message and
// deliver it at once. Each broker that has them is queried only once.
func (p *Producer) requireTimers(ctx context.Context, addr string) error {
	if _, known := p.timerBrokers.Load(addr); known {
		return nil
	}
	resp, err := client.Call(ctx, p.client, addr, &protocol.GetBrokerConfigRequest{})
	switch {
	case errors.Is(err, protocol.ErrNotSupported): // PocketMQ behind a transport without Handle; it honours or refuses a timer
	case errors.Is(err, protocol.ErrAccessDenied) && client.ErrorCode(err) == protocol.NoPermission: // not RocketMQ 4, which denies with another code
	case client.IsServerError(err):
		return err
	case err != nil: // not ErrUnknownOutcome: the message has not left
		return protocol.Tagged(fmt.Sprintf("query for timer support: %v", err), protocol.ErrUnreachable)
	case resp.Settings[protocol.SettingTimers] != "true":
		return protocol.Errorf(protocol.RequestCodeNotSupported,
			"Delay and DeliverAt need RocketMQ 5 with %s=true; use DelayLevel", protocol.SettingTimers)
	}
	p.timerBrokers.Store(addr, struct{}{})
	return nil
}
