// Package prometheus exports PocketMQ's metrics through prometheus/client_golang.
//
// Applications need this package only if they use Prometheus.
//
// Metrics that RocketMQ 5 also has use its names and units (milliseconds). The others begin
// with pocketmq_ and use seconds. docs/reference/metrics.md lists them.
//
// The labels are RocketMQ's, with these differences, to which a dashboard or alert that
// selects by them must be adapted:
//
//   - request_code and version hold numbers, not names.
//   - language is in upper case.
//   - The RPC histogram lacks response_code and result. pocketmq_rpc_failures_total counts
//     the requests that failed.
//
// A collector takes a snapshot at each scrape and holds no state, so the series of
// deleted topics and groups disappear. Several collectors may share a registry, unless two
// of them cover the same server or client.
package prometheus
