// Package faulttarget matches the names in fault rules against nodes, and finds names
// that match none.
package faulttarget
