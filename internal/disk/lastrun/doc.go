// Package lastrun records whether all clients of a broker live in its process. If they do, they end
// with it, and the next run need not wait for their deliveries and transactions. A run lasts from
// StartCluster to Close, across restarts of its brokers. See docs/internals/restarts.md.
package lastrun
