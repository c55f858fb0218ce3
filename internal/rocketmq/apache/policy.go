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
	KeyMixedType      = "enableMixedMessageType"
	KeyLightQueues    = "enableLmq"
	KeyMultiDispatch  = "enableMultiDispatch" // light queues need it too
)

// OldTemplate is the name of message.AutoCreateTopic in Java client 4.3.0.
const OldTemplate = "AUTO_CREATE_TOPIC_KEY"

// Keys lists the keys that enable a Feature.
func Keys() []string {
	return []string{KeyPropertyFilter, KeyRecall, KeyLightQueues, KeyMultiDispatch, KeyMixedType}
}

// Feature is the state of a feature that a default RocketMQ lacks.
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

	SQLFilters, Recall, LightQueues, MixedType Feature

	// Administration.
	FixedQueueType       bool    // only the creation of a topic may name queue.type
	KnownGroupAttributes bool    // others are refused
	KeepDeletedRoutes    bool    // a registration removes no topic from the routes
	MissingFields        Feature // see WithMissingField

	// Sends.
	MalformedSend                         protocol.Code // for an empty body, a malformed or too large batch, and a delay level that is no number
	DropEmptyProperties                   bool          // outside a batch
	PlainBatches                          bool          // the delay or transaction of a batch's message is ignored
	IgnoreWritePerm                       bool          // of a topic: only its route stops producers
	KeepReadQueues                        bool          // after a send to a write queue beyond them
	RefuseLateDecision                    bool          // of a transaction, after its own immunity time
	EmptyReplies, RepliesWithoutHeartbeat Feature       // no key enables these
	LargeProperties                       Feature       // that leave no room for those that RocketMQ adds
	OldTemplate                           Feature       // a send may create its topic from OldTemplate

	// Consumers.
	LongGroups           Feature // names beyond message.MaxGroupLength; see ValidateLongGroup
	GroupFilter          bool    // the group's newest subscription filters the pulls of all members
	OnlyCodes            bool    // only the hashes of a subscription select tags
	ListConnections      bool    // a consumer list has a client ID once per connection
	ClientChoosesStart   bool    // in a queue without an offset, unless that has its first message
	NegativeCommitErases bool
	AlwaysForceReset     bool // also a reset that should only move backward

	// POP.
	DropOverduePops   bool // whose poll time has ended by the client's clock
	AcceptInvalidAck  bool // it succeeds without effect, except for an ordered pop that was not repeated
	EndlessRedelivery bool // unless a pop names its retry limit
	NoPrefetch        bool // a pop has at most its MaxMessages
	CountUntried      bool // each message of an ordered pop uses up an attempt

	// POP of a topic with priorities.
	ReversePriorities bool // 0 is the highest
	HidePriorities    bool // routes do not show the type, so producers spread messages without a priority
	// RetriesFirst is the percentage of pops that read retries first, or -1 if all read them last.
	// With 0, a retry keeps its priority.
	RetriesFirst int
}

// PolicyOf returns the policy of a mode. enabled is a subset of Keys.
func PolicyOf(strict bool, enabled []string) Policy {
	p, unset := Policy{
		MaxPullMessages: 1024, TransactionScan: time.Minute, TransactionImmunity: time.Minute,
		MalformedSend: protocol.MessageIllegal, EmptyReplies: Warned, RepliesWithoutHeartbeat: Warned, OldTemplate: Warned, LongGroups: Warned,
		MissingFields: Warned, LargeProperties: Warned,
	}, Warned
	if strict {
		p, unset = Policy{
			MaxPullMessages: 32, TransactionScan: 30 * time.Second, TransactionImmunity: 6 * time.Second,
			MalformedSend: protocol.SystemError, EmptyReplies: Disabled, RepliesWithoutHeartbeat: Disabled, OldTemplate: Disabled, LongGroups: Disabled,
			MissingFields: Disabled, LargeProperties: Disabled,
			DropEmptyProperties: true, PlainBatches: true, IgnoreWritePerm: true, KeepReadQueues: true, RefuseLateDecision: true,
			GroupFilter: true, OnlyCodes: true, ListConnections: true, ClientChoosesStart: true, NegativeCommitErases: true, AlwaysForceReset: true,
			FixedQueueType: true, KnownGroupAttributes: true, KeepDeletedRoutes: true, HidePriorities: true,
			DropOverduePops: true, AcceptInvalidAck: true, EndlessRedelivery: true, NoPrefetch: true, CountUntried: true, RetriesFirst: -1,
		}, Disabled
	}
	feature := func(keys ...string) Feature {
		for _, key := range keys {
			if !slices.Contains(enabled, key) {
				return unset
			}
		}
		return Enabled
	}
	p.SQLFilters, p.Recall, p.MixedType = feature(KeyPropertyFilter), feature(KeyRecall), feature(KeyMixedType)
	p.LightQueues = feature(KeyLightQueues, KeyMultiDispatch)
	return p
}
