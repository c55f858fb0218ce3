package broker

import (
	"cmp"
	"context"
	"iter"
	"slices"
)

// pins implements store.Config.Pins. It yields the log positions of the pending timers, open transactions, delayed
// messages and POP state, so that the store can count the space that writing them again would take.
func (b *Broker) pins() iter.Seq2[int64, int64] {
	return func(yield func(position, bytes int64) bool) {
		delayed, dropped := b.delays.state.Positions()
		for _, position := range slices.Concat(b.timerState.Positions(), b.transactions.State.Positions(), delayed) {
			if !yield(position, 0) {
				return
			}
		}
		for _, position := range dropped {
			if !yield(position, -1) {
				return
			}
		}
		for _, pin := range b.popState.Pins() {
			if !yield(pin.Position, pin.Bytes) {
				return
			}
		}
	}
}

// movePins implements store.Config.MovePins. It appends the pending timers, open transactions and delayed messages
// up to a position again, so that their old log files can be deleted. No topic is deleted meanwhile, because
// a copy that followed its topic's deletion would make the message pending again.
func (b *Broker) movePins(ctx context.Context, upTo int64) error {
	// Otherwise it could wait for a frozen service, and so block the snapshot that a handover needs.
	return b.compact.Unfrozen(ctx, func() error {
		var moveErr error
		err := b.meta.BetweenDeletions(ctx, func() { moveErr = b.moveWaiting(ctx, upTo) })
		return cmp.Or(err, moveErr)
	})
}

func (b *Broker) moveWaiting(ctx context.Context, upTo int64) error {
	if err := b.timers.Move(ctx, upTo); err != nil {
		return err
	}
	if err := b.transactions.Move(ctx, upTo); err != nil {
		return err
	}
	if delays := b.delays.current.Load(); delays != nil && b.delays.state.Oldest() <= upTo {
		return delays.Move(ctx, upTo)
	}
	return nil
}
