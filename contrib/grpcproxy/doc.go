// Package grpcproxy serves RocketMQ 5's gRPC API, so that the SDKs of
// github.com/apache/rocketmq-clients can use PocketMQ.
//
//	endpoint, err := grpcproxy.Start(ctx, cluster, grpcproxy.Config{})
//	// Give the SDK endpoint.Addr().
//
// Topics and consumer groups are created on first use, and a topic without a message type
// accepts every type. docs/grpc.md describes the behaviour and the limits.
package grpcproxy
