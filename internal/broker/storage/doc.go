// Package storage holds a broker's current store, reopens it when replication has
// to truncate or clear the log, and converts store errors to wire errors.
//
// Black-box tests: test/storage_*_test.go.
package storage
