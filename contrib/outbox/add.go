package outbox

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
)

// Add inserts messages in tx, and does not retain them. A Delay counts from this call. It needs the table
// that the first Start creates, but no running relay or broker, so any process may call it.
//
// Roll tx back after an error. An invalid message, or one with NoWait, is ErrIllegalMessage or
// ErrIllegalName. Limits of the producer and the broker, such as the size, apply only when the relay sends.
func Add(ctx context.Context, tx *sql.Tx, msgs ...*pocketmq.Message) error {
	for i, m := range msgs {
		err := add(ctx, tx, m)
		if err != nil {
			return fmt.Errorf("outbox: add message %d of %d: %w", i+1, len(msgs), err)
		}
	}
	return nil
}

func add(ctx context.Context, tx *sql.Tx, m *pocketmq.Message) error {
	err := validate(m)
	if err != nil {
		return err
	}
	stored := *m
	if m.Delay > 0 {
		stored.DeliverAt = time.Now().Add(m.Delay)
		stored.Delay = 0
	}
	encoded, err := json.Marshal(stored)
	if err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, insertRow, string(encoded), m.Priority, orderKey(m))
	return err
}

func validate(m *pocketmq.Message) error {
	switch {
	case m == nil:
		return fmt.Errorf("%w: the message is nil", pocketmq.ErrIllegalMessage)
	case m.NoWait:
		return fmt.Errorf("%w: with NoWait a crash can lose the message; leave it unset", pocketmq.ErrIllegalMessage)
	case len(m.Body) == 0 && !m.Tombstone:
		return fmt.Errorf("%w: the body is empty; give it at least one byte", pocketmq.ErrIllegalMessage)
	}
	return cmp.Or(message.CheckTopic(m.Topic), m.Validate())
}

// orderKey is equal for messages that keep their order, and NULL for the others.
func orderKey(m *pocketmq.Message) sql.NullString {
	key := cmp.Or(m.LiteTopic, m.ShardingKey)
	return sql.NullString{String: fmt.Sprintf("%s %q", m.Topic, key), Valid: key != "" && !isDelayed(m)}
}

func isDelayed(m *pocketmq.Message) bool {
	return m.Delay > 0 || m.DelayLevel > 0 || !m.DeliverAt.IsZero()
}
