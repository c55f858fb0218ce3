package broker

import (
	"errors"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/store"
)

// movedMessage is storage.Hooks.Moved.
func (b *Broker) movedMessage(position int64) (message.View, error) {
	v, err := b.transactions.Moved(position)
	if errors.Is(err, store.ErrNoRecord) {
		return b.timers.Moved(position)
	}
	return v, err
}
