// Package groups tracks the members of a broker's consumer and producer groups, and the
// settings of consumer groups. Java: ConsumerManager, ProducerManager,
// SubscriptionGroupManager.
//
// A client joins a group with a heartbeat on a session (a connection). It leaves when it
// unregisters, the session closes or its heartbeats time out. One client ID is one member,
// represented by its newest live session. So a client that reconnects before the broker
// sees the old connection close stays in its groups without a rebalance.
//
// Methods return a Change for the caller to announce, so no callback runs under a lock.
// The caller supplies the time, and validates names for the Registry.
//
// Settings outlive members. A group has them from its first use until it is deleted, in
// config/subscriptionGroup.json. Explicit settings are saved at once. A group created on first
// use is saved with the next periodic save, change of any group or administrative change of
// offsets. If a crash comes first, its next use creates it again.
//
// Lock order: a change or save of the settings, then the table or its state file.
package groups
