package brokerlist

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/protocol"
)

// Change is a deferred request.
type Change struct {
	ID    int64           `json:"id,omitempty"` // about its time, in Unix nanoseconds
	Code  protocol.Code   `json:"code"`
	Body  json.RawMessage `json:"body"`
	Topic string          `json:"topic,omitempty"` // as in Body
	Group string          `json:"group,omitempty"` // likewise

	// Partial limits a CreateTopicRequest to an existing topic, which keeps its order and the settings
	// that are zero. On an UpdateUserRequest it stands for a new secret key, which is not stored.
	Partial   bool   `json:"partial,omitempty"`
	Signature string `json:"signature,omitempty"`
	// BeforeFirstStart means that the list knew the group only by its directory, so the change is newer than that.
	BeforeFirstStart bool `json:"beforeFirstStart,omitempty"`
}

type madeAtKey struct{}

// Applying returns the context in which a broker applies the change.
func (c Change) Applying(ctx context.Context) context.Context {
	return context.WithValue(ctx, madeAtKey{}, time.Unix(0, c.ID))
}

// MadeAt returns when the deferred change that ctx applies was made, or the zero time for another request.
func MadeAt(ctx context.Context) time.Time {
	at, _ := ctx.Value(madeAtKey{}).(time.Time)
	return at
}

// NewChange returns the change for a request that holds no secret.
func NewChange(q protocol.Request, partial bool) Change {
	body, _ := json.Marshal(q) // requests hold only plain data
	return Change{Code: q.Info().Code, Body: body, Topic: q.Info().Topic, Group: q.Info().Group, Partial: partial}
}

// Request decodes the request. It fails for one that cannot be deferred.
func (c Change) Request() (protocol.Request, error) {
	for _, q := range []protocol.Request{
		new(protocol.CreateTopicRequest), new(protocol.DeleteTopicRequest), new(protocol.UpdateGroupRequest), new(protocol.DeleteGroupRequest),
		new(protocol.SetRequestModeRequest), new(protocol.UpdateSubscriptionRequest),
		new(protocol.UpdateUserRequest), new(protocol.DeleteUserRequest),
		new(protocol.CreateACLRequest), new(protocol.UpdateACLRequest), new(protocol.DeleteACLRequest),
	} {
		if q.Info().Code == c.Code && json.Unmarshal(c.Body, q) == nil {
			return q, nil
		}
	}
	return nil, protocol.Errorf(protocol.InvalidParameter, "a change with request code %d is malformed or cannot be deferred", c.Code)
}

// Sign returns the signature of the change for the entry with a key.
func (c Change) Sign(key string, secret acl.Secret) string {
	return secret.Sign(fmt.Appendf(nil, "deferred change %q %d %d %t %q %q ", key, c.ID, c.Code, c.Partial, c.Topic, c.Group), c.Body)
}

// Misses reports whether the entry has a change of the settings of a topic, or else of a consumer group.
func (e Entry) Misses(topic, group string) bool {
	return slices.ContainsFunc(e.Changes, func(c Change) bool {
		return c.Code != protocol.CodeUpdateSubscription && c.Group == group && (group != "" || c.Topic == topic)
	})
}

// Deletes reports whether the entry has a deletion of a topic.
func (e Entry) Deletes(topic string) bool {
	return slices.ContainsFunc(e.Changes, func(c Change) bool { return c.Code == protocol.CodeDeleteTopic && c.Topic == topic })
}

// Supersedes reports whether the entry has a change that replaces a subscription's record of some time.
func (e Entry) Supersedes(group, topic string, at time.Time) bool {
	return slices.ContainsFunc(e.Changes, func(c Change) bool {
		replaces := c.Code == protocol.CodeDeleteGroup || c.Code == protocol.CodeUpdateSubscription && c.Topic == topic
		return replaces && c.Group == group && !time.Unix(0, c.ID).Before(at)
	})
}

// HasDefaults reports whether a consumer group has the settings of its first use, apart from its request modes.
func HasDefaults(c protocol.GroupConfig) bool {
	c.RequestModes = nil
	c.Subscribed = protocol.LastSubscription{}
	c.Records = nil
	return reflect.DeepEqual(c, protocol.DefaultGroupConfig(c.Name))
}
