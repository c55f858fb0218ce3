package migrate

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

const (
	// settleTime is the pause before a run starts over. It is also all the time that a broker which
	// reports no positions gets to make a send with an unknown outcome readable.
	settleTime = time.Second
	settlePoll = 20 * time.Millisecond
)

// settle waits until what the brokers have accepted so far is readable. That includes the sends of
// an earlier run that timed out or was killed, which this run would otherwise repeat.
func (s *site) settle(ctx context.Context) error {
	if s.brokers[0].apache {
		return node.Sleep(ctx, settleTime)
	}
	return each(ctx, s.brokers, (*broker).settle)
}

func (b *broker) settle(ctx context.Context) error {
	for accepted, since := int64(math.MaxInt64), time.Now(); ; {
		info, err := call(ctx, b, &protocol.GetRuntimeInfoRequest{})
		if err != nil {
			return err
		}
		assigned, _ := strconv.ParseInt(info.Values["assignedPosition"], 10, 64) // both 0 at an older release
		dispatched, _ := strconv.ParseInt(info.Values["dispatchedPosition"], 10, 64)
		if accepted = min(accepted, assigned); dispatched >= accepted {
			return nil
		}
		if time.Since(since) > patience {
			return fmt.Errorf("%s broker %s: %w: earlier sends are not readable after %v; check its disk and its slaves",
				b.role, b.name, protocol.ErrTimeout, patience)
		}
		if err := node.Sleep(ctx, settlePoll); err != nil {
			return err
		}
	}
}
