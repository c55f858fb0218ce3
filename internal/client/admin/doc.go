// Package admin implements the operations of pocketmq.Admin with requests to name servers
// and brokers. It also works with RocketMQ's servers. Java: DefaultMQAdminExtImpl.
//
// The command and the console reach it only through pocketmq.Admin. The root validates the
// arguments, documents the behavior, and limits the time of most calls. A query returns the
// results that it has with the errors of the other masters. A change must stay within one cluster.
//
// # Design
//
//   - A topic's order is written to the name servers after its brokers have the topic, and
//     is removed before they change. A broker that registers meanwhile marks the topic again.
//   - A query by key continues below the last position, because one millisecond may hold more
//     messages than one response. At RocketMQ's broker it continues by time.
//   - A lookup by ID compares the record's store host with the ID. It cannot verify more,
//     because positions are reused after a truncation.
//
// Black-box tests: test/admin_*_test.go.
package admin
