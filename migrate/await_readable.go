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
	// restartDelay is the pause before a run starts over. It is also all the time that a broker which
	// reports no positions gets to make a send with an unknown outcome readable.
	restartDelay = time.Second
	readablePoll = 20 * time.Millisecond
)

// awaitReadable waits until what the brokers have accepted so far is readable. That includes the sends of
// an earlier run that timed out or was killed, which this run would otherwise repeat.
func (cl *cluster) awaitReadable(ctx context.Context) error {
	if cl.brokers[0].apache {
		return node.Sleep(ctx, restartDelay)
	}
	return each(ctx, cl.brokers, (*broker).awaitReadable)
}

func (b *broker) awaitReadable(ctx context.Context) error {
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
		if time.Since(since) > stallTimeout {
			return fmt.Errorf("%s broker %s: %w: earlier sends are not readable after %v; check its disk and its slaves",
				b.role, b.name, protocol.ErrTimeout, stallTimeout)
		}
		if err := node.Sleep(ctx, readablePoll); err != nil {
			return err
		}
	}
}
