// Package dropin has what only a replacement for Apache RocketMQ's container needs. The settings of
// mqbroker and mqnamesrv travel in the context of the start, and so add no public API.
package dropin
