package txn

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// A producer does not repeat its response to a check. If that lacks space, the master keeps it in
// memory and repeats it. Otherwise each check could be refused, until the transaction is discarded.

// spacePause is the time between two attempts to store the waiting decisions.
const spacePause = 250 * time.Millisecond

// awaitSpace keeps a valid decision for storeWaiting.
func (s *Service) awaitSpace(q protocol.EndTransactionRequest) {
	for _, text := range []*string{&q.ProducerGroup, &q.Topic, &q.MsgID, &q.TransactionID} {
		*text = strings.Clone(*text) // it must not retain the request
	}
	s.waiting.LoadOrStore(q.Position, &q)
	node.Signal(s.refused)
}

func (s *Service) awaitsSpace(position int64) bool {
	_, waits := s.waiting.Load(position)
	return waits
}

// storeWaiting runs while the broker is master.
func (s *Service) storeWaiting(ctx context.Context) {
	defer s.waiting.Clear()
	for {
		select {
		case <-s.refused:
		case <-ctx.Done():
			return
		}
		if node.Sleep(ctx, spacePause) != nil || s.AwaitResume(ctx) != nil {
			return
		}
		for position, q := range s.waiting.Range {
			err := s.decideLater(ctx, q.(*protocol.EndTransactionRequest))
			if errors.Is(err, protocol.ErrDiskFull) {
				node.Signal(s.refused)
				break
			}
			s.waiting.Delete(position) // after another error, the next check decides it
		}
	}
}

func (s *Service) decideLater(ctx context.Context, q *protocol.EndTransactionRequest) error {
	if _, err := s.Log.Replica.BeginWrite(protocol.CodeEndTransaction); err != nil {
		return err
	}
	defer s.Log.Replica.EndWrite()
	return s.locked(ctx, q.Position, func() error { return s.decide(ctx, q) })
}
