package pocketmq

import (
	"context"
	"fmt"
	"strings"

	"github.com/pocketmq/pocketmq/internal/client/admin"
	"github.com/pocketmq/pocketmq/message"
)

// ResendDeadLetter redelivers a message of %DLQ%group to that group, through its
// retry topic and after the first delay level. No other group gets it. The dead letter
// stays until it is deleted, and another failure adds a new one. In an orderly group it arrives
// outside its queue's order.
//
// Errors: ErrInvalidConfig for any other message; ErrIllegalOperation while the group has
// no retry queues, or only consumers that read no retry topic, such as a PullConsumer with
// Assign or Java's lite pull consumers; ErrDiskFull, ErrNotFound, ErrUnreachable, ErrTimeout.
func (a *Admin) ResendDeadLetter(ctx context.Context, m *MessageExt) error {
	return a.withTimeout(ctx, "resend dead letter", func(ctx context.Context) error {
		if m == nil || !strings.HasPrefix(m.Queue.Topic, message.DLQPrefix) {
			return fmt.Errorf("%w: ResendDeadLetter needs a message of a %s topic", ErrInvalidConfig, message.DLQPrefix)
		}
		return a.impl.ResendDeadLetter(ctx, strings.TrimPrefix(m.Queue.Topic, message.DLQPrefix), m)
	})
}

// ResendDeadLetters calls ResendDeadLetter for the dead letters of a group that have the given
// message IDs or offset IDs, or for all if ids is nil, not just empty. Equal copies are resent
// once, unless named by offset ID. It returns the message IDs that it has resent, also with an
// error. AdminConfig.Timeout limits each request. Errors: those of DeadLetters and
// ResendDeadLetter; ErrNotFound for an unknown ID, before anything is resent.
//
// A resend stores a copy, so a full broker may resend only one and return ErrDiskFull until that
// dead letter is deleted. Use ResendAndDeleteDeadLetters there. A resent message keeps its
// ReconsumeTimes, to which the resend adds one. If it had used all attempts, it gets one more.
func (a *Admin) ResendDeadLetters(ctx context.Context, group string, ids []string) ([]string, error) {
	return a.resolveDeadLetters(ctx, "resend", group, ids, admin.Resolution{Resend: true})
}

// DeleteDeadLetters deletes the dead letters of a group that have the given message IDs or offset
// IDs, or all if ids is nil, not just empty. No list, query, consumer or export gets them afterwards,
// and retention no longer keeps them. The deletion is as durable as a synced message.
//
// A message ID names every dead letter of that message, also one that a resend has just caused: use
// ResendAndDeleteDeadLetters for both. The result and errors are those of ResendDeadLetters;
// ErrNotSupported at RocketMQ's broker.
//
// The bytes of a deleted dead letter stay on disk until retention frees them.
func (a *Admin) DeleteDeadLetters(ctx context.Context, group string, ids []string) ([]string, error) {
	return a.resolveDeadLetters(ctx, "delete", group, ids, admin.Resolution{Delete: true})
}

// ResendAndDeleteDeadLetters is ResendDeadLetters, and deletes each dead letter after its resend. A
// message that fails again becomes a new one. After an error, some may be resent and not deleted.
// Repeat it after ErrDiskFull: room returns some seconds after the resent messages are consumed, and
// dead letters that have waited for space are added meanwhile.
func (a *Admin) ResendAndDeleteDeadLetters(ctx context.Context, group string, ids []string) ([]string, error) {
	return a.resolveDeadLetters(ctx, "resend and delete", group, ids, admin.Resolution{Resend: true, Delete: true})
}

func (a *Admin) resolveDeadLetters(ctx context.Context, verb, group string, ids []string, how admin.Resolution) ([]string, error) {
	if err := a.checkGroup(group); err != nil {
		return nil, err
	}
	return callWithin(ctx, a, perRequest, verb+" dead letters of group "+group, func(ctx context.Context) ([]string, error) {
		return a.impl.ResolveDeadLetters(ctx, group, ids, how)
	})
}
