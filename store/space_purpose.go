package store

import "github.com/pocketmq/pocketmq/store/internal/space"

// Purpose is the reason for an append. It decides how much free space the append must leave.
type Purpose int

// Purposes, in the order in which a filling store refuses them.
const (
	// ForMessage is a new message. It must leave Config.MinFreeBytes, and the room that it takes to
	// deliver and move the records that Config.Rules and Config.Pins keep, itself included.
	ForMessage Purpose = Purpose(space.ForMessage)
	// ForOutcome is a copy of a kept record that may be kept as well, such as a retry.
	ForOutcome Purpose = Purpose(space.ForOutcome)
	// ForReplacement is such a copy, or a tombstone, that releases a record. It may be the larger
	// one, so it has the room of ForDelivery, but only while that is complete.
	ForReplacement Purpose = Purpose(space.ForReplacement)
	// ForDelivery is a record that takes the place of a kept one, or that is not kept itself.
	ForDelivery Purpose = Purpose(space.ForDelivery)
	// ForReceipt is a small record that ends or extends a delivery.
	ForReceipt Purpose = Purpose(space.ForReceipt)
	// ForCleaning is a record without which no space could be freed. It is accepted while the disk
	// has room for it at all, also above Config.MaxBytes.
	ForCleaning Purpose = Purpose(space.ForCleaning)
)
