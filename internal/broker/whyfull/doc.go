// Package whyfull writes the part of ErrDiskFull's text that names the largest holder of space and
// what frees it. It only reads: neither the text nor its cache decides what is kept or deleted.
//
// Black-box tests: test/why_full*_test.go.
package whyfull
