// Package admin serves the commands of tools and of other brokers: topics, groups,
// offsets, message queries, statistics, settings and replication status. It has no state
// of its own.
// Java: AdminBrokerProcessor, QueryMessageProcessor.
//
// Black-box tests: test/admin_*_test.go, test/mqadmin_test.go.
package admin
