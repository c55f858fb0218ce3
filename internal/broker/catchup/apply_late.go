package catchup

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq/internal/namesrv/brokerlist"
	"github.com/pocketmq/pocketmq/internal/node"
	"github.com/pocketmq/pocketmq/protocol"
)

// A deferred change is late if the broker has meanwhile accepted a newer one of the same topic, consumer
// group or account. The broker then repeats the newer ones, so that the result is that of their order.

// maxRecent is how many changes a broker remembers.
const maxRecent = 1024

// recentChange is a request that has changed settings, directly or as a deferred change.
type recentChange struct {
	at      time.Time
	request protocol.Request
}

func settingCodes() []protocol.Code {
	return []protocol.Code{protocol.CodeCreateTopic, protocol.CodeDeleteTopic, protocol.CodeUpdateGroup, protocol.CodeDeleteGroup,
		protocol.CodeSetRequestMode, protocol.CodeUpdateSubscription, protocol.CodeCreateUser}
}

func (s *Service) remembering(serve handler) handler {
	return func(ctx context.Context, session *node.Session, q protocol.Request) (any, error) {
		resp, err := serve(ctx, session, q)
		s.mu.Lock()
		defer s.mu.Unlock()
		at := brokerlist.MadeAt(ctx)
		repeated := !at.IsZero() && slices.ContainsFunc(s.recent, func(d recentChange) bool { return d.request == q })
		if err == nil && !repeated {
			s.recent = append(s.recent[max(0, len(s.recent)+1-maxRecent):], recentChange{cmp.Or(at, time.Now()), q})
			s.added++
			select {
			case s.unsaved <- struct{}{}:
			default:
			}
		}
		return resp, err
	}
}

// subject names what a request changes. The fields that do not apply are "".
type subject struct{ topic, group, account string }

func subjectOf(request protocol.Request) subject {
	of := subject{topic: request.Info().Topic, group: request.Info().Group}
	switch q := request.(type) {
	case *protocol.CreateUserRequest:
		of.account = q.User.Name
	case *protocol.UpdateUserRequest:
		of.account = q.Name
	case *protocol.DeleteUserRequest:
		of.account = q.Name
	case *protocol.CreateACLRequest:
		_, of.account, _ = strings.Cut(q.Subject, ":")
	case *protocol.UpdateACLRequest:
		_, of.account, _ = strings.Cut(q.Subject, ":")
	case *protocol.DeleteACLRequest:
		_, of.account, _ = strings.Cut(q.Subject, ":")
	}
	return of
}

// newerThan returns the changes since a time that a request would undo, oldest first. deleted means that one
// has deleted its topic, group or subscription.
func (s *Service) newerThan(made time.Time, request protocol.Request) (newer []recentChange, deleted bool) {
	of, code := subjectOf(request), request.Info().Code
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range slices.Concat(s.saved, s.recent) {
		subscription, _ := d.request.(*protocol.UpdateSubscriptionRequest)
		switch info := d.request.Info(); {
		case !d.at.After(made):
		case info.Code == protocol.CodeDeleteTopic && info.Topic == of.topic, info.Code == protocol.CodeDeleteGroup && info.Group == of.group,
			info.Code == code && subscription != nil && subscription.State == protocol.SubscriptionDeleted && subjectOf(subscription) == of:
			return nil, true
		case subjectOf(d.request) == of, code == protocol.CodeDeleteGroup && info.Group == of.group:
			newer = append(newer, d)
		}
	}
	slices.SortStableFunc(newer, func(a, b recentChange) int { return a.at.Compare(b.at) })
	return newer, false
}

// applyInOrder applies a change that may be late.
func (s *Service) applyInOrder(ctx context.Context, request protocol.Request, apply func() error) error {
	newer, deleted := s.newerThan(brokerlist.MadeAt(ctx), request)
	if deleted {
		return nil
	}
	if err := apply(); err != nil {
		return err
	}
	for _, d := range newer {
		if _, err := s.own().Handle(brokerlist.Change{ID: d.at.UnixNano()}.Applying(ctx), d.request); err != nil && !isRefusal(err) {
			return err
		}
	}
	return nil
}

// reconfigure applies the config again to the subjects of the changes that are older than it.
func (s *Service) reconfigure(ctx context.Context, applied []brokerlist.Change) error {
	s.mu.Lock()
	at := s.configuredAt.UnixNano()
	s.mu.Unlock()
	ctx = brokerlist.Change{ID: at}.Applying(ctx)
	codes := []protocol.Code{protocol.CodeCreateTopic, protocol.CodeDeleteTopic, protocol.CodeDeleteGroup, protocol.CodeUpdateSubscription}
	for _, c := range applied {
		if request, err := c.Request(); err == nil && c.ID <= at && slices.Contains(codes, c.Code) {
			if err := s.applyInOrder(ctx, request, func() error { return s.broker.Reconfigure(c.Topic, c.Group) }); err != nil {
				return err
			}
		}
	}
	return nil
}

// recentGroups returns the consumer groups with a recent change, which the others may have yet to get.
func (s *Service) recentGroups() map[string]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := make(map[string]bool)
	for _, d := range s.recent {
		if info := d.request.Info(); info.Code == protocol.CodeDeleteGroup || info.Code == protocol.CodeUpdateGroup {
			changed[info.Group] = true
		}
	}
	return changed
}
