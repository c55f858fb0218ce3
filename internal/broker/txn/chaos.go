package txn

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/faultinject/chaos"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/message"
)

// CheckTwice sends two checks of the prepared message at a position now, for chaos. They do not
// count towards MaxChecks. It returns the number of responses that have arrived in time.
//
// It prefers another producer of the group: PocketMQ's ignores checks of its running transactions.
func (s *Service) CheckTwice(ctx context.Context, position int64, sender *node.Session) (responses int) {
	patience := 500 * time.Millisecond
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(deadline)/2)
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if s.Log.CatchUp(waiting) != nil {
		return 0
	}
	v, err := s.Log.Read(position)
	if err != nil {
		return 0
	}
	group := producers{peers: s.Members.ProducerGroupPeers(string(property(v, message.PropProducerGroup)), sender.ID)}
	if len(group.peers) == 0 {
		group.peers = append(group.peers, sender.Peer) // its first heartbeat may not have arrived
	}
	for n := range 2 {
		before := s.answered.Load()
		if group.offer(ctx, s.checkOf(v, n)) != nil {
			break
		}
		s.sent.Add(1)
		for node.Sleep(waiting, chaos.Poll) == nil {
			if s.answered.Load() > before {
				responses++
				break
			}
		}
	}
	return responses
}
