// Package grpc tests PocketMQ's gRPC endpoint with the unmodified SDKs of
// github.com/apache/rocketmq-clients. The tests run in real time, because the SDKs' intervals
// are fixed.
//
// .ci/long grpc runs one table of scenarios with each of the four SDKs, unmodified, and counts the
// delivered messages. It covers every message type, recall, filters, both consumers, invisible
// time, retries, dead letters, credentials, remoting clients, a restart and a failover.
//
// APACHE=1 .ci/long grpc runs the table against Apache RocketMQ 5.5.0. It skips the failover, and
// names the scenarios that fail there because of an SDK's pitfall. STRICT=1 runs it in strict mode,
// and skips those that fail there for the same reasons.
package grpc
