// Package statemark encodes how a record changes state that is derived from the log.
//
// The mark is stored in the record's PreparedTransactionOffset, which clients cannot set
// and retry copies do not inherit. It names the kind of state and the entry that the
// record closes. A record with the prepared flag also opens an entry.
//
// Black-box tests: test/logstate*_test.go.
package statemark
