// Package stats counts a broker's traffic, in total and by topic and consumer group. The
// counts begin at zero with each start. Java: BrokerStatsManager, BrokerMetricsManager.
//
// A send passes its store time to the meters instead of reading the clock. A group's pull offset
// belongs to the session that pulls (groups.Pullers), so nothing stays in flight when it ends.
//
// Black-box tests: test/metrics_test.go.
package stats
