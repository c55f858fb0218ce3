// Package retain tells the store which messages of a queue must outlive their log files, and
// reports the messages that retention deletes too early. A slave applies the same rules to its
// copies of the topics and offsets, and deletes no file that its master still has. Only a master
// carries messages forward: see package compact.
//
// Black-box tests: test/retention*_test.go, test/keeping*_test.go, test/full/*_test.go.
package retain
