// Package testenv sizes this module's tests and tunes their processes. Only tests import it.
//
// go test runs every test at a quick size. With POCKETMQ_LONG=1, which .ci/long sets, the same
// tests use their full sizes and repeats.
package testenv
