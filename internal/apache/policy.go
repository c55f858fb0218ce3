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
	KeyLightQueues    = "enableLmq"
)

// Keys lists the keys that enable a Feature.
func Keys() []string { return []string{KeyPropertyFilter, KeyRecall, KeyLightQueues} }

// Feature is the state of a feature that RocketMQ's broker has only with a key.
type Feature uint8

const (
	Enabled Feature = iota
	Warned          // it works, with a warning
	Disabled
)

// Policy is the behaviour of a broker in one mode. A true switch means RocketMQ's behaviour.
type Policy struct {
	// Defaults of settings.
	MaxPullMessages                      int
	TransactionScan, TransactionImmunity time.Duration

	SQLFilters, Recall, LightQueues Feature

	InvalidBody         protocol.Code // for a send whose body is empty, or whose batch is too large
	DropEmptyProperties bool
	IgnoreDelayInBatch  bool // of one of its messages
	IgnoreWritePerm     bool // of a topic: only its route stops producers
	KeepReadQueues      bool // after a send to a write queue beyond them
	RefuseLateDecision  bool // of a transaction, after its own immunity time

	GroupFilter          bool // the group's newest subscription filters the pulls of all members
	OnlyCodes            bool // only the hashes of a subscription select tags
	ListConnections      bool // a consumer list has a client ID once per connection
	ClientChoosesStart   bool // in a queue without an offset, unless that has its first message
	NegativeCommitErases bool
	DropOverduePops      bool // whose poll time has ended by the client's clock
	AcceptInvalidAck     bool // it succeeds without effect
}

// PolicyOf returns the policy of a mode. enabled is a subset of Keys.
func PolicyOf(strict bool, enabled []string) Policy {
	p, unset := Policy{MaxPullMessages: 1024, TransactionScan: time.Minute, TransactionImmunity: time.Minute, InvalidBody: protocol.MessageIllegal}, Warned
	if strict {
		p, unset = Policy{
			MaxPullMessages: 32, TransactionScan: 30 * time.Second, TransactionImmunity: 6 * time.Second,
			InvalidBody: protocol.SystemError, DropEmptyProperties: true, IgnoreDelayInBatch: true, IgnoreWritePerm: true, KeepReadQueues: true, RefuseLateDecision: true,
			GroupFilter: true, OnlyCodes: true, ListConnections: true, ClientChoosesStart: true, NegativeCommitErases: true, DropOverduePops: true, AcceptInvalidAck: true,
		}, Disabled
	}
	feature := func(key string) Feature {
		if slices.Contains(enabled, key) {
			return Enabled
		}
		return unset
	}
	p.SQLFilters, p.Recall, p.LightQueues = feature(KeyPropertyFilter), feature(KeyRecall), feature(KeyLightQueues)
	return p
}
