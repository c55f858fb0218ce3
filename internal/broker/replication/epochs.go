package replication

import (
	"context"
	"fmt"

	"github.com/pocketmq/pocketmq/ha"
)

// localEpochs implements ha.Promises without failover: a slave follows the master
// that the name servers report, but never one with an older epoch than before.
type localEpochs struct{ state *State }

func (e localEpochs) Highest() int64 { return e.state.saved.Load().Epoch }

func (e localEpochs) Promise(_ context.Context, epoch int64) error {
	var highest int64
	err := e.state.update(func(next *savedState) bool {
		highest = next.Epoch
		next.Epoch, next.Confirmed = epoch, e.state.confirmed.Load()
		return epoch > highest
	})
	if epoch < highest {
		return fmt.Errorf("epoch %d after %d: %w", epoch, highest, ha.ErrOldEpoch)
	}
	return err
}

// controllerEpochs implements ha.Promises with failover: a slave accepts only the
// epoch that the controller named, which the participant has already saved.
type controllerEpochs struct{ elections *ha.Participant }

func (e controllerEpochs) Highest() int64 { return e.elections.Seen() }

func (e controllerEpochs) Promise(_ context.Context, epoch int64) error {
	if seen := e.Highest(); epoch != seen {
		return fmt.Errorf("epoch %d differs from the controller's epoch %d: %w", epoch, seen, ha.ErrOldEpoch)
	}
	return nil
}
