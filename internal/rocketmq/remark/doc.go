// Package remark has the parts of a broker's remarks that stand for a kind of error, where the code
// does not tell it. Released clients match them, so they never change. Package protocol has the others.
package remark

const (
	// Corrupt marks a read of corrupt data, with SystemError.
	Corrupt = "stored data is damaged"
	// InLog follows Corrupt if a record is corrupt. Otherwise only an index is.
	InLog = ": commit log"
	// Replicas precedes the size of the broker group and "]", if the broker knows it.
	Replicas = "[REPLICAS="
	// NoAutoGroup marks SubscriptionGroupNotExist from a broker that will not create the group.
	NoAutoGroup = "autoCreateSubscriptionGroup is false"
)

// NoRoom follows the broker's name in a refusal for space that names only what the request would add.
const NoRoom = "has no room for the"

// Oversized follows the broker's name in the refusal of a send that would never fit.
const Oversized = "refuses this send, also when it is empty"

// OutsideQueue is part of the refusal of a reset to an offset that is deleted, counts as deleted, or is beyond the end.
const OutsideQueue = "is outside of topic"
