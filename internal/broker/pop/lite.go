package pop

import (
	"context"
	"time"

	"github.com/pocketmq/pocketmq/internal/broker/subscribers"
	"github.com/pocketmq/pocketmq/protocol"
)

// A lite pop is an ordered pop of the first of a client's lite topics that has a message. A group
// without an offset starts at the oldest one.

func (r *request) isLite() bool { return r.liteClient != "" }

func (r *request) subscriber() subscribers.Key {
	return subscribers.Key{Group: r.Group, ClientID: r.liteClient}
}

// line returns where the request waits.
func (r *request) line() lineKey {
	if r.isLite() {
		return lineKey{Key: lineOf(r.subscriber())}
	}
	return r.lineKey
}

// lineOf gives each client a line of its own. No topic has an @.
func lineOf(k subscribers.Key) Key { return Key{Group: k.Group, Topic: "@" + k.ClientID} }

// WakeLite wakes the lite pops of a client. It does not block.
func (s *Service) WakeLite(k subscribers.Key) { s.waiters.wake(lineOf(k), false) }

// hasLite reports whether a lite pop would find a message. It takes the lite topics without one
// off the client's list.
func (s *Service) hasLite(r *request) bool {
	for client := r.subscriber(); ; {
		one := *r
		one.Topic, one.Queue, one.liteClient, one.ordered = s.Lite.Next(client, ""), 0, "", true
		if one.Topic == "" {
			return false
		}
		at := s.visibleAt(&one, time.Now().UnixMilli())
		if s.Lite.Inspected(client, one.Topic, "", at); at == 0 {
			return true
		}
	}
}

// takeLite is take for a lite pop.
func (s *Service) takeLite(ctx context.Context, r *request, invisible time.Duration) (*protocol.PopMessageResponse, error) {
	for client := r.subscriber(); ; {
		one := *r
		one.Topic, one.Queue, one.liteClient = s.Lite.Next(client, r.attemptID), 0, ""
		if one.Topic == "" {
			return &protocol.PopMessageResponse{}, nil
		}
		var resp *protocol.PopMessageResponse
		var at int64
		err := s.lowerOffsets(&one)
		if err == nil {
			if at = s.visibleAt(&one, time.Now().UnixMilli()); at == 0 {
				resp, err = s.take(ctx, &one, invisible)
			}
		}
		if err == nil && at == 0 && len(resp.Records) > 0 {
			s.Lite.Inspected(client, one.Topic, r.attemptID, 0)
			return resp, nil
		}
		if s.Lite.Inspected(client, one.Topic, "", at); err != nil {
			return nil, err
		}
	}
}
