package apache

import (
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Keys of RocketMQ's broker that are false by default.
const (
	KeyPropertyFilter = "enablePropertyFilter"
	KeyRecall         = "recallMessageEnable"
)

// Keys lists the keys that turn on a feature in strict mode.
func Keys() []string { return []string{KeyPropertyFilter, KeyRecall} }

// Policy is the behaviour of a broker in one mode. A true switch means RocketMQ's behaviour.
type Policy struct {
	// Defaults of settings.
	MaxPullMessages                      int
	TransactionScan, TransactionImmunity time.Duration

	NoSQLFilters bool
	NoRecall     bool

	InvalidBody         protocol.Code // for a send whose body is empty, or whose batch is too large
	DropEmptyProperties bool
	IgnoreDelayInBatch  bool // of one of its messages
	IgnoreWritePerm     bool // of a topic: only its route stops producers
	KeepReadQueues      bool // after a send to a write queue beyond them
	RefuseLateCommit    bool // of a transaction, after its own immunity time

	GroupFilter          bool // the group's newest subscription filters the pulls of all members
	OnlyCodes            bool // only the hashes of a subscription select tags
	ListConnections      bool // a consumer list has a client ID once per connection
	NoOffsetInEmptyQueue bool
	NegativeCommitErases bool
	DropOverduePops      bool // whose poll time has ended by the client's clock
	AcceptInvalidAck     bool // it succeeds without effect
}

// PolicyOf returns the policy of a mode. enabled is a subset of Keys.
func PolicyOf(strict bool, enabled []string) Policy {
	if !strict {
		return Policy{MaxPullMessages: 1024, TransactionScan: time.Minute, TransactionImmunity: time.Minute, InvalidBody: protocol.MessageIllegal}
	}
	return Policy{
		MaxPullMessages: 32, TransactionScan: 30 * time.Second, TransactionImmunity: 6 * time.Second,
		NoSQLFilters: !slices.Contains(enabled, KeyPropertyFilter), NoRecall: !slices.Contains(enabled, KeyRecall),
		InvalidBody: protocol.SystemError, DropEmptyProperties: true, IgnoreDelayInBatch: true, IgnoreWritePerm: true, KeepReadQueues: true, RefuseLateCommit: true,
		GroupFilter: true, OnlyCodes: true, ListConnections: true, NoOffsetInEmptyQueue: true, NegativeCommitErases: true, DropOverduePops: true, AcceptInvalidAck: true,
	}
}
