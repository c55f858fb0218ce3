package protocol

// Request codes for the records of subscriptions. They are PocketMQ's own.
const (
	CodeUpdateSubscription Code = 31_060
	CodeListSubscriptions  Code = 31_061
)

// SubscriptionState is the state of a SubscriptionRecord.
type SubscriptionState string

// States of a subscription.
const (
	SubscriptionActive   SubscriptionState = "active"   // begun by a consumer or a commit
	SubscriptionDeclared SubscriptionState = "declared" // by an operator; it never expires
	SubscriptionExpired  SubscriptionState = "expired"  // it keeps only earlier durable messages; other deletions are reported
	SubscriptionDeleted  SubscriptionState = "deleted"  // by an operator
)

// SubscriptionRecord says whether a consumer group keeps a topic. Its JSON encoding is part of
// the storage format.
type SubscriptionRecord struct {
	Topic string            `json:"topic"`
	State SubscriptionState `json:"state"`
	// FromStart makes a queue without a committed offset start at its oldest message. It is set
	// for a subscription that was declared, or is older than its topic.
	FromStart bool `json:"fromStart,omitempty"`
	// Since is when the subscription began, in Unix milliseconds, or 0 if that is unknown. A queue
	// without a committed offset starts no later than at its first message after that.
	Since int64 `json:"since,omitempty"`
	// WasBound records that the group's binding to this parent has ended. The expiry of its lite
	// topics deletes the offsets that would show what it has finished there.
	WasBound bool `json:"wasBound,omitempty"`
	// UnusedMillis is how long the group's consumers have run since one of them read the topic.
	UnusedMillis int64 `json:"unusedMillis,omitempty"`
	// Version is the time of the last change in Unix milliseconds, raised above every earlier
	// version. It is 0 for a record that is derived from offsets and not saved yet.
	Version int64 `json:"version"`
}

// UpdateSubscriptionRequest gives a subscription a state at a master. The topic need not exist.
// A consumer may request SubscriptionActive, which leaves a declared subscription as it is. The
// other states need an admin. Ending a subscription that a connected member has fails with
// IllegalOperation.
type UpdateSubscriptionRequest struct {
	Group, Topic string
	State        SubscriptionState
	FromStart    bool // sets SubscriptionRecord.FromStart; it needs an admin
	// Deferred puts the state into force, and leaves its save to the next request without Deferred or
	// to the broker's periodic save. Each save writes all records of the group.
	Deferred bool
}

func (*UpdateSubscriptionRequest) response(*UpdateSubscriptionResponse) {}
func (q *UpdateSubscriptionRequest) Info() Info {
	return Info{Code: CodeUpdateSubscription, Group: q.Group, Topic: q.Topic}
}

// UpdateSubscriptionResponse acknowledges an UpdateSubscriptionRequest.
type UpdateSubscriptionResponse struct{}

// ListSubscriptionsRequest lists the subscriptions of a consumer group, or with "" of all.
type ListSubscriptionsRequest struct{ Group string }

func (*ListSubscriptionsRequest) response(*ListSubscriptionsResponse) {}
func (q *ListSubscriptionsRequest) Info() Info {
	return Info{Code: CodeListSubscriptions, Group: q.Group}
}

// ListSubscriptionsResponse is sorted by group and topic. It omits deleted subscriptions, and
// expired ones whose backlog is gone.
type ListSubscriptionsResponse struct{ Subscriptions []SubscriptionBacklog }

// SubscriptionBacklog is a subscription and its unfinished messages at one broker.
type SubscriptionBacklog struct {
	Group   string
	Record  SubscriptionRecord
	Backlog int64
}
