// Package testenv sizes and seeds this module's tests, and tunes their processes. Only tests import it.
//
// go test runs every test at a quick size. With POCKETMQ_LONG=1, which .ci/long sets, the same
// tests use their full sizes and repeats.
//
// A seeded test that fails keeps a record: see [Record]. POCKETMQ_SEED replays it: see [Seeds].
package testenv
