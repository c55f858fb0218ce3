// Package fastforward records fast-forwards. Each is a state record that makes everything
// stored before it due earlier, so it is replicated and survives a restart.
//
// Black-box tests: test/fastforward*_test.go.
package fastforward
