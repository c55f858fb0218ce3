package groups

import (
	"fmt"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of a retry policy. MaxRetryDelay is the longest invisible time of the gRPC API.
const (
	MaxRetryDelay      = 12 * time.Hour
	maxRetryDelays     = 256
	maxRetryMultiplier = 1000
)

// CheckRetryPolicy returns why a policy is invalid. nil is the default policy.
func CheckRetryPolicy(p *protocol.RetryPolicy) error {
	if p == nil {
		return nil
	}
	if p.Type != protocol.RetryCustomized && p.Type != protocol.RetryExponential {
		return fmt.Errorf("the type is %q, must be %s or %s", truncate.Name(p.Type), protocol.RetryCustomized, protocol.RetryExponential)
	}
	var delays []int64
	if c := p.Customized; c != nil {
		if delays = slices.Clone(c.Next); len(delays) == 0 || len(delays) > maxRetryDelays {
			return fmt.Errorf("it lists %d delays, must be 1 to %d", len(delays), maxRetryDelays)
		}
	}
	if e := p.Exponential; e != nil {
		delays = append(delays, e.Initial, e.Max)
		if e.Max < e.Initial {
			return fmt.Errorf("the maximum delay of %d ms is less than the initial one of %d ms", e.Max, e.Initial)
		}
		if e.Multiplier < 1 || e.Multiplier > maxRetryMultiplier {
			return fmt.Errorf("the multiplier is %d, must be 1 to %d", e.Multiplier, maxRetryMultiplier)
		}
	}
	for _, ms := range delays {
		if ms < 1 || ms > MaxRetryDelay.Milliseconds() {
			return fmt.Errorf("a delay is %d ms, must be 1 ms to %v", ms, MaxRetryDelay)
		}
	}
	return nil
}
