package litetopics

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/broker/groups"
	"github.com/pocketmq/pocketmq/internal/broker/topics"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/protocol"
)

// A binding can make a durable broker refuse the sends without a lite topic; see CheckUnnamed.
// An account that may only read the parent must not cause that.

// binder is the right that the sender of a binding has on the parent.
type binder int

const (
	reader binder = iota
	writer        // also any sender without access control
)

func binderOf(ctx context.Context, session *node.Session, parent string) binder {
	if session.Identify(ctx).MayWrite(parent) {
		return writer
	}
	return reader
}

// binderOfSync returns a consumer's right. The gRPC endpoint signs as an administrator for runtime
// accounts, so it states their right in the request.
func binderOfSync(ctx context.Context, session *node.Session, q *protocol.SyncLiteRequest) binder {
	if q.ForReader {
		return reader
	}
	return binderOf(ctx, session, q.Topic)
}

// checkBinder refuses a reader's binding that could stop the sends to a parent.
func (s *Service) checkBinder(by binder, group, parent string) error {
	if by == writer || !s.Meta.Durable() {
		return nil
	}
	config, _ := s.Meta.Topics.Get(parent)
	hasLiteType := topics.MessageType(config.Attributes) == topics.Lite
	changesNoSend := s.Meta.IsParent(parent) && !s.readsOwnQueues(group, parent)
	if hasLiteType || changesNoSend || s.hasLastingReader(parent, append(s.leavers.of(parent), group)) {
		return nil
	}
	return protocol.Errorf(protocol.InvalidParameter, "binding group %s to topic %s could stop the sends that have no lite topic, so it needs more than SUB: "+
		"have an admin bind the group (GroupUpdate.Lite, attribute %s), or give the topic the type LITE", group, parent, lite.AttrParent)
}

// hasLastingReader reports whether a group other than the leaving ones reads a parent's own queues. Unlike
// skipsUnnamed, it counts no broadcasting or bound group, whose consumers can leave those queues at any time.
func (s *Service) hasLastingReader(parent string, leaving []string) bool {
	for scope := range s.ScopesIn(parent) {
		isBound := slices.Contains(leaving, scope.Group) || s.IsBound(scope.Group, parent)
		if !isBound && s.readsOwnQueues(scope.Group, parent) {
			return true
		}
	}
	return false
}

// readsOwnQueues reports whether a group without a binding is a declared or an actual reader of a parent.
// A subscription alone does not show that, because a lite consumer begins one before its binding.
func (s *Service) readsOwnQueues(group, parent string) bool {
	record := s.Subscriptions(s.Scope(group)).Of(parent)
	return record.State == protocol.SubscriptionDeclared || groups.Keeps(record) && s.Meta.HasOffsets(group, parent)
}
