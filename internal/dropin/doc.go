// Package dropin passes from the command mqbroker to its broker what only a replacement for Apache
// RocketMQ's container needs. It travels in the context of the start, and so adds no public API.
package dropin
