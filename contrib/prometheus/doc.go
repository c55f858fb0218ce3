// Package prometheus exports PocketMQ's metrics through prometheus/client_golang.
//
// Metrics that RocketMQ 5 also has use its names, labels and units (milliseconds), so its
// dashboards and alerts apply. The others begin with pocketmq_ and use seconds.
// docs/monitoring.md lists them.
//
// A collector takes a snapshot at each scrape and holds no state, so the series of
// deleted topics and groups disappear. Several collectors may share a registry, unless two
// of them cover the same server or client.
package prometheus
