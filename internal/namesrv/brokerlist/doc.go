// Package brokerlist is the list of broker groups with their deferred changes, as name servers and
// brokers store and merge it. See docs/internals/broker-groups.md.
package brokerlist
