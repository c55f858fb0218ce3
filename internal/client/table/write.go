package table

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// RocketMQ refuses a message without a body. A tombstone and an empty value therefore
// have placeholder as their body, and the latter also has the property propEmptyValue.
const (
	propEmptyValue = "TABLE_EMPTY_VALUE"
	placeholder    = "-"
)

// encodeChange returns the message that sets or deletes key.
func (t *Table) encodeChange(key string, value []byte, deleted bool) (*message.Message, error) {
	m := &message.Message{Topic: t.cfg.Topic, Keys: strings.Split(key, " "), ShardingKey: key, Body: value, Tombstone: deleted}
	if slices.Contains(m.Keys, "") { // the property KEYS cannot hold it
		return nil, fmt.Errorf("%w: key %q: a key must not be empty or have leading, trailing or consecutive spaces",
			protocol.ErrIllegalMessage, truncate.Name(key))
	}
	if len(value) == 0 {
		m.Body = []byte(placeholder)
		if !deleted {
			m.Properties = map[string]string{propEmptyValue: "true"}
		}
	}
	return m, nil
}

// decodeChange reverses encodeChange. An empty body is RocketMQ's form of a tombstone.
func decodeChange(m *message.Ext) (key string, value []byte, deleted bool) {
	value = m.Body
	if m.Properties[propEmptyValue] != "" {
		value = []byte{}
	}
	return m.Property(message.PropKeys), value, m.Tombstone || len(m.Body) == 0
}

// Put sets key and returns once the view shows the write.
func (t *Table) Put(ctx context.Context, key string, value []byte) error {
	return t.call(ctx, "put", func(ctx context.Context) error {
		m, err := t.encodeChange(key, value, false)
		if err != nil {
			return err
		}
		var to produce.Target // a new key goes where producers send it
		if queues := t.holders(key); len(queues) > 0 {
			to = produce.Target{Queue: &queues[0], Readable: true}
		}
		err = t.write(ctx, m, to)
		if !errors.Is(err, protocol.ErrNoPermission) && !errors.Is(err, protocol.ErrNoRoute) || errors.Is(err, protocol.ErrUnknownOutcome) {
			return err
		}
		// The queue is read-only or deleted. A record of a later millisecond in another queue
		// replaces the value.
		if _, _, rerr := t.Client().Refresh(ctx, t.cfg.Topic); rerr != nil || node.Sleep(ctx, time.Millisecond) != nil {
			return err
		}
		return t.write(ctx, m, produce.Target{Movable: !t.ordered.Load()})
	})
}

// Delete removes key and returns once the view shows that.
func (t *Table) Delete(ctx context.Context, key string) error {
	return t.call(ctx, "delete", func(ctx context.Context) error {
		m, err := t.encodeChange(key, nil, true)
		if err != nil {
			return err
		}
		if err := t.sync(ctx); err != nil { // a tombstone affects only its own queue
			return err
		}
		queues := t.holders(key)
		for _, q := range slices.Backward(queues) { // the current value last, so that no older one reappears
			if err := t.write(ctx, m, produce.Target{Queue: &q, Readable: true}); err != nil {
				return err
			}
		}
		return nil
	})
}

// write sends m and reads its queue up to it.
func (t *Table) write(ctx context.Context, m *message.Message, to produce.Target) error {
	if to.Queue != nil {
		if err := t.retry(ctx, func() error { return t.checkRouted(ctx, *to.Queue) }); err != nil {
			return err
		}
	}
	res, err := t.producer.Send(ctx, m, to)
	if err != nil {
		return err
	}
	q := t.reader(res.Queue)
	q.written.Store(true)
	deadline := time.Now().Add(t.cfg.Timeout)
	// At least one pull follows the send, so a reader of a lost tail notices that.
	for ; ; t.awaitRecords(ctx, q, t.cfg.RouteRetry) {
		if err := t.retry(ctx, func() error { return t.catchUp(ctx, q) }); err != nil {
			return protocol.Tagged(fmt.Sprintf("the change is stored, but the table could not read it back: %v", err), protocol.ErrUnknownOutcome, err)
		}
		if at, visible := t.progress(q); visible && at.next > res.QueueOffset {
			return nil
		}
		if time.Now().After(deadline) { // with AsyncReplication, a failover may have lost it
			return fmt.Errorf("%w: the change was acknowledged, but is not readable in %v after %v", protocol.ErrUnknownOutcome, res.Queue, t.cfg.Timeout)
		}
	}
}

func inRoute(route *client.Route, broker string) bool {
	return route != nil && slices.ContainsFunc(route.Brokers, func(b protocol.BrokerData) bool { return b.BrokerName == broker })
}

// checkRouted fails while q's broker group is not in the topic's route.
func (t *Table) checkRouted(ctx context.Context, q message.Queue) error {
	if inRoute(t.Client().Cached(q.Topic), q.BrokerName) {
		return nil
	}
	if route, _, err := t.Client().Refresh(ctx, q.Topic); err != nil || inRoute(route, q.BrokerName) {
		return err
	}
	return fmt.Errorf("%w: broker group %s holds the key and is down", protocol.ErrUnreachable, q.BrokerName)
}
