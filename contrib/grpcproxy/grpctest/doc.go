// Package grpctest gives tests a gRPC endpoint. It is separate from mqtest, so that other
// tests do not link gRPC. Use it only in test files.
package grpctest
