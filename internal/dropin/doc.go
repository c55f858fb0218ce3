// Package dropin passes from mqbroker and mqnamesrv to their servers what only a replacement for Apache
// RocketMQ's container needs. It travels in the context of the start, and so adds no public API.
package dropin
