package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/client"
	"github.com/pocketmq/pocketmq/internal/client/produce"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// maxTransactions is how many of its latest transactions a session remembers at least.
const maxTransactions = 2048

// prepared locates the record of a transaction.
type prepared struct {
	broker          string
	index, position int64
	checked         bool
}

type transactionKey struct{ topic, id string }

// transactions saves End the search for a prepared record.
type transactions struct {
	mu          sync.Mutex // guards the fields below
	recent, old map[transactionKey]prepared
}

func (t *transactions) put(topic, id string, at prepared) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.recent == nil || len(t.recent) >= maxTransactions {
		t.old, t.recent = t.recent, make(map[transactionKey]prepared)
	}
	t.recent[transactionKey{topic, id}] = at
}

func (t *transactions) get(topic, id string) (at prepared, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at, ok = t.recent[transactionKey{topic, id}]; !ok {
		at, ok = t.old[transactionKey{topic, id}]
	}
	return at, ok
}

func (t *transactions) delete(topic, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.recent, transactionKey{topic, id})
	delete(t.old, transactionKey{topic, id})
}

// expectChecks registers the producer of a transactional message. Apache's proxy knows only the
// topics of its settings, which a send can overtake.
func (s *Session) expectChecks(ctx context.Context, topic string) error {
	s.mu.Lock()
	undeclared := s.role != Undeclared && !s.publishes[topic]
	s.transacts = topic
	s.mu.Unlock()
	if s.detached.Load() { // a send can also overtake the first stream
		s.WarnIfUnchecked()
	}
	if undeclared {
		if s.proxy.cfg.Policy.NeedDeclarations {
			return nil
		}
		s.proxy.warnings.Warn(undeclaredTopic(), topic)
	}
	return s.Publish(ctx, topic)
}

// WarnIfUnchecked warns of a running producer of transactions that has no stream. Go's SDK opens one
// only to send its settings, and no response can make it do that.
func (s *Session) WarnIfUnchecked() {
	s.mu.Lock()
	topic, open := s.transacts, s.stream != nil
	s.mu.Unlock()
	if topic != "" && !open && s.Language() == "GO" {
		s.proxy.warnings.Warn(lostStream(), topic, slog.String("client", s.id.ClientID))
	}
}

// End sends the decision about a transaction, which another session may have prepared.
func (s *Session) End(ctx context.Context, topic, id string, state protocol.TransactionState) error {
	q := &protocol.EndTransactionRequest{Topic: topic, ProducerGroup: topic, State: state, MsgID: id, TransactionID: id}
	err := s.caller.Authorize(access.Publish, q)
	if err != nil {
		return err
	}
	at, known := s.transactions.get(topic, id)
	if !known {
		if at, err = s.findPrepared(ctx, topic, id); err != nil {
			return err
		}
		s.transactions.put(topic, id, at)
	}
	q.TableIndex = at.index
	q.Position = at.position
	q.FromCheck = at.checked
	_, err = produce.CallMaster(ctx, &s.producer, at.broker, q)
	if !s.proxy.cfg.Policy.EndOnce {
		return err
	}
	if errors.Is(err, &protocol.Error{Code: protocol.IllegalOperation}) { // if it is still open, the decision was late
		_, err = s.findPrepared(ctx, topic, id)
	}
	if err == nil {
		s.transactions.delete(topic, id)
	}
	return err
}

// findPrepared searches the open transactions of a topic's masters.
func (s *Session) findPrepared(ctx context.Context, topic, id string) (prepared, error) {
	route, _, err := s.client.Refresh(ctx, topic)
	if err != nil {
		return prepared{}, err
	}
	notFound := fmt.Errorf("%w: topic %s has no open transaction %q; it has ended, or the ID is wrong", ErrTransaction, topic, truncate.Name(id))
	for _, b := range route.Brokers {
		addr, ok := b.Addrs[protocol.MasterID]
		if !ok {
			notFound = fmt.Errorf("find transaction: %w: broker group %s has none", protocol.ErrNotMaster, b.BrokerName)
		}
		for after := int64(0); ok; ok = after != 0 {
			page, err := client.Call(ctx, s.proxy.own, addr, &protocol.ListTransactionsRequest{Topic: topic, ProducerGroup: topic, After: after})
			if err != nil {
				notFound = fmt.Errorf("find transaction: %w", err)
				break
			}
			for _, t := range page.Transactions {
				if t.TransactionID == id {
					return prepared{broker: b.BrokerName, index: t.TableIndex, position: t.Position}, nil
				}
			}
			after = page.Next
		}
	}
	return prepared{}, notFound
}
