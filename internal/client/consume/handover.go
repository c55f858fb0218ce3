package consume

import (
	"context"
	"errors"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// handoverPatience is how long an application's commit, or a new subscription, follows a change of master.
const handoverPatience = 2 * time.Second

// handoverRetry paces the retries of a request that a former master refuses. The first retry has no pause.
type handoverRetry struct {
	deadline time.Time
	pause    time.Duration
}

func newHandoverRetry() handoverRetry {
	return handoverRetry{deadline: time.Now().Add(handoverPatience)}
}

// wait reports whether to retry a request that returned err. If so, it pauses first.
func (h *handoverRetry) wait(ctx context.Context, err error) bool {
	left := time.Until(h.deadline)
	if !errors.Is(err, protocol.ErrNotMaster) || left <= 0 {
		return false
	}
	return node.Sleep(ctx, min(h.pause, left)) == nil
}

// backOff lengthens the pause for the next round of retries.
func (h *handoverRetry) backOff() {
	h.pause = 2*h.pause + popBackoff
}
