// Package stats counts a broker's traffic, in total and by topic and consumer group. The
// counts begin at zero with each start. Java: BrokerStatsManager, BrokerMetricsManager.
package stats
