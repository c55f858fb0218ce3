package proxy

import (
	"cmp"
	"context"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/internal/access"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// guard runs a long poll, and ends it when the client may no longer read the topic as the group.
func (s *Session) guard(ctx context.Context, group, topic string, poll func(context.Context) error) error {
	if !s.caller.Revocable() {
		return poll(ctx)
	}
	return s.caller.Guard(ctx, access.Consume, &protocol.PopMessageRequest{Group: group, Topic: topic}, poll)
}

// watchAccount ends the session once its account may not register what the session has registered.
// The client's next allowed request starts a new one.
func (s *Session) watchAccount() (stop func()) {
	return s.caller.Watch(s.mayStay, new(protocol.HeartbeatRequest), func(error) {
		s.revoked.Store(true)
		node.Signal(s.proxy.revoked)
	})
}

func (s *Session) mayStay(c *access.Caller, _ protocol.Request) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for topic := range s.publishes {
		err = cmp.Or(err, c.Topic(topic, acl.Pub))
	}
	for key := range s.subscriptions {
		err = cmp.Or(err, c.Consume(key.group, key.topic))
	}
	for group, set := range s.lite {
		err = cmp.Or(err, c.Consume(group, set.parent))
	}
	return err
}

// endRevoked hands back the messages of revoked sessions. That uses up no attempt.
func (p *Proxy) endRevoked(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.revoked:
		}
		_ = node.Each(p.remove(func(s *Session) bool { return s.revoked.Load() }), func(s *Session) error {
			s.log.Info("a gRPC client has lost a permission that it was using")
			return s.close(true) // brokers forget the client in any case
		})
	}
}
