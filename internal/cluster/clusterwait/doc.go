// Package clusterwait implements Cluster.WaitConsumed and Cluster.FastForward on the masters of
// one process. Both must know when a consumer group has finished its messages.
//
// Official clients commit only every 5 s, but also with each pull. The masters therefore
// end the group's long polls, which makes its members pull again and so report their
// progress. Requesting their offsets instead could crash the official Go client, which
// reads that table without a lock.
package clusterwait
