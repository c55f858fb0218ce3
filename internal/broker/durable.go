package broker

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/text/risk"
)

// durableCheck is how often a broker without Durable looks for the durable messages that are left.
const durableCheck = time.Minute

// watchDurable warns that the directory has durable messages although the config lacks Durable, and
// starts the task that notices when they are finished.
func (b *Broker) watchDurable() {
	mark := b.meta.Mark
	if !mark.Partial() {
		return
	}
	b.env.Log.Warn("the directory was durable, and this start is not: its messages stay until they are consumed, but new ones may be lost; set Durable",
		"dir", b.cfg.Store.Dir, "durableUntil", mark.Until(), risk.Unprotected())
	copies := mark.Copies()
	b.every(durableCheck, func(ctx context.Context) {
		until := mark.Until()
		finished := mark.Partial() && !b.mayKeepDurable(ctx)
		if finished && mark.Copies() == copies { // else a message may have moved during the search
			mark.Finish(until)
			b.env.Log.Info("all durable messages are finished", "dir", b.cfg.Store.Dir)
		}
		copies = mark.Copies()
	})
}

// mayKeepDurable reports whether a durable message may be unconsumed, scheduled or in an open transaction.
func (b *Broker) mayKeepDurable(ctx context.Context) bool {
	informed := b.replica.Role().Master && !b.storage.ReadOnly() && !b.catchUp.HoldsRetention(true)
	if !informed || b.retention.KeepsDurable() {
		return true
	}
	pending, err := b.hasPending(ctx, b.meta.Mark.Covers)
	return pending || err != nil || b.retention.KeepsDurable() // the next check repeats a failed one
}
