package grpcproxy

import (
	"context"
	"slices"
	"sync/atomic"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pocketmq/pocketmq/internal/listen"
)

// HTTP/2 interleaves requests, so a burst of large sends would be in memory all at once. A
// connection therefore reads only maxReads at a time. Each other one holds at most streamWindow.
const (
	maxReads         = 16
	streamWindow     = 64 << 10
	connectionWindow = 4 << 20
)

// connection is the state of a client's connection, which gRPC passes to each of its calls.
type connection struct {
	credentials.AuthInfo
	id       uint64
	activity *listen.Activity
	reads    chan struct{} // a slot for each request that is being read
	unread   atomic.Int64  // bytes of the messages in running receives
}

func connectionOf(ctx context.Context) *connection {
	p, _ := peer.FromContext(ctx) // a server's calls have one
	return p.AuthInfo.(*connection)
}

// limitedService returns the API's description with maxReads applied to the unary calls. All
// calls count as the activity of their connection.
func limitedService() *grpc.ServiceDesc {
	desc := pb.MessagingService_ServiceDesc
	desc.Methods = slices.Clone(desc.Methods)
	for i, method := range desc.Methods {
		desc.Methods[i].Handler = func(srv any, ctx context.Context, read func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			conn := connectionOf(ctx)
			conn.activity.Begin()
			defer conn.activity.End()
			return method.Handler(srv, ctx, func(request any) error {
				select {
				case conn.reads <- struct{}{}:
					defer func() { <-conn.reads }()
					return read(request)
				case <-ctx.Done():
					return status.FromContextError(ctx.Err()).Err()
				}
			}, interceptor)
		}
	}
	desc.Streams = slices.Clone(desc.Streams)
	for i, method := range desc.Streams {
		desc.Streams[i].Handler = func(srv any, stream grpc.ServerStream) error {
			activity := connectionOf(stream.Context()).activity
			activity.Begin()
			defer activity.End()
			return method.Handler(srv, stream)
		}
	}
	return &desc
}
