// Package oneport runs pocketmq serve -listen behind a forwarded port, for the tests of official clients.
package oneport
