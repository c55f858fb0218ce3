// Package grpcproxy serves RocketMQ 5's gRPC API, so that the SDKs of
// github.com/apache/rocketmq-clients can use PocketMQ.
//
//	endpoint, err := grpcproxy.Start(ctx, cluster, grpcproxy.Config{})
//	// Give the SDK endpoint.Addr().
//
// Applications need this package only if gRPC clients connect to their embedded cluster.
//
// Topics and consumer groups are created on first use, and a topic without a message type
// accepts every type. docs/grpc.md has examples for the SDKs.
package grpcproxy
