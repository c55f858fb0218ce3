// Package grpc tests PocketMQ's gRPC endpoint with the unmodified SDKs of
// github.com/apache/rocketmq-clients. The tests run in real time, because the SDKs' intervals
// are fixed.
package grpc
