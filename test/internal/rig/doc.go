// Package rig has the helpers that the black-box tests in test, test/full and test/replication share.
// A helper that only one of those packages needs stays there.
//
// Most tests call [Bubble] for virtual time, [Run] for a cluster, and [Producer] and [Consumer] for its
// clients. Unless a helper takes those names, it works on queue 0 of the topic T at the broker group broker-a.
package rig
