// Package dropin has what only a replacement for Apache RocketMQ's container needs. mqbroker and
// mqnamesrv select it through package startopt.
package dropin
