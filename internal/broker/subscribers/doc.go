// Package subscribers holds a master's subscriptions to lite topics, in memory. For each client it
// lists the queues that may have a message, so idle lite topics cost a pop nothing. The list is only
// a hint: POP decides what is delivered. Java: LiteSubscriptionRegistry, LiteEventDispatcher.
package subscribers
