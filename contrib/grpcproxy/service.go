package grpcproxy

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/hex"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/pocketmq/pocketmq/acl"
	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/message"
)

const (
	maxCalls   = 32768 // running calls and open streams of all clients
	maxID      = 255   // bytes of a client's, a message's or a transaction's ID
	maxEntries = 1024  // messages or acknowledgements in a request
)

// service implements the API. The pull calls are unimplemented, as in Apache's proxy.
type service struct {
	pb.UnimplementedMessagingServiceServer
	proxy       *proxy.Proxy
	policy      proxy.Policy
	maxBody     int
	retryDelays []time.Duration // of a group without a retry policy
	log         *slog.Logger
	closing     context.Context // ends when Close begins

	calls, sendBytes, unread atomic.Int64   // in flight
	readers                  sync.WaitGroup // of telemetry streams; each ends with its stream
}

// serve runs f with the caller's session. f's context ends shortly before the caller's
// deadline, so that the caller learns the cause.
func (s *service) serve(ctx context.Context, f func(context.Context, *proxy.Session) error) error {
	defer s.calls.Add(-1)
	if s.calls.Add(1) > maxCalls {
		return errTooManyCalls()
	}
	id, err := identityOf(ctx)
	if err != nil {
		return err
	}
	session, err := s.proxy.Enter(id)
	if err != nil {
		return err
	}
	defer session.Leave()
	if at, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, at.Add(-min(time.Until(at)/20, 100*time.Millisecond)))
		defer cancel()
	}
	return session.Redact(f(ctx, session))
}

func errTooManyCalls() error {
	return refuse(pb.Code_TOO_MANY_REQUESTS, "the endpoint is serving %d calls, which is the limit; try again later", maxCalls)
}

// header returns the last value, because Go's SDK repeats every header when it resends.
func header(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[len(values)-1]
	}
	return ""
}

// addrOf returns the client's address, which is invalid unless it has connected over TCP.
func addrOf(ctx context.Context) netip.Addr {
	if p, ok := peer.FromContext(ctx); ok {
		if tcp, ok := p.Addr.(*net.TCPAddr); ok {
			return tcp.AddrPort().Addr().Unmap()
		}
	}
	return netip.Addr{}
}

func identityOf(ctx context.Context) (proxy.Identity, error) {
	id := proxy.Identity{Addr: addrOf(ctx), ClientID: header(ctx, "x-mq-client-id"), Language: truncate.To(header(ctx, "x-mq-language"), 32)}
	if p, ok := peer.FromContext(ctx); ok {
		id.From = p.Addr.String()
	}
	if isBlank(id.ClientID) || len(id.ClientID) > maxID {
		return id, refuse(pb.Code_CLIENT_ID_REQUIRED, "the header x-mq-client-id has %d bytes, must be a client ID of 1 to %d", len(id.ClientID), maxID)
	}
	// MQv2-HMAC-SHA1 Credential=KEY[/...], SignedHeaders=x-mq-date-time, Signature=HEX
	var signature string
	for field := range strings.FieldsSeq(header(ctx, "authorization")) {
		switch name, value, _ := strings.Cut(strings.TrimSuffix(field, ","), "="); name {
		case "Credential":
			id.AccessKey, _, _ = strings.Cut(value, "/")
		case "Signature":
			signature = value
		}
	}
	id.Signed = func(secret acl.Secret) bool {
		mac := hmac.New(sha1.New, []byte(secret.Reveal()))
		mac.Write([]byte(header(ctx, "x-mq-date-time")))
		sum, err := hex.DecodeString(signature)
		return err == nil && hmac.Equal(sum, mac.Sum(nil))
	}
	return id, nil
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

func checkTopic(topic *pb.Resource) error {
	name := topic.GetName()
	if err := message.ValidateTopic(name); err != nil {
		return refuse(pb.Code_ILLEGAL_TOPIC, "%v", err)
	}
	if message.IsSystemTopic(name, "", "") || message.IsNotSendable(name) || message.IsLightQueue(name) {
		return refuse(pb.Code_ILLEGAL_TOPIC, "%s is a system topic or a light queue: use another name", name)
	}
	return nil
}

func checkGroup(group *pb.Resource) error {
	if err := message.ValidateGroup(group.GetName()); err != nil {
		return refuse(pb.Code_ILLEGAL_CONSUMER_GROUP, "%v", err)
	}
	if message.IsSystemGroup(group.Name) {
		return refuse(pb.Code_ILLEGAL_CONSUMER_GROUP, "%s is a system group: use another name", group.Name)
	}
	return nil
}

func checkClientType(kind pb.ClientType) error {
	if kind == pb.ClientType_CLIENT_TYPE_UNSPECIFIED || kind == pb.ClientType_PRODUCER || isConsumer(kind) {
		return nil
	}
	return refuse(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "client type %v is not supported: use a producer, a push consumer or a simple consumer", kind)
}

// checkSender checks that a client's settings have arrived, and that a consumer names its group.
func checkSender(session *proxy.Session, group *pb.Resource) error {
	switch session.Role() {
	case proxy.Undeclared:
		return errNoSettings(pb.Code_UNRECOGNIZED_CLIENT_TYPE)
	case proxy.Consumer, proxy.LitePushConsumer, proxy.LiteSimpleConsumer:
		return checkGroup(group)
	}
	return nil
}

func errNoSettings(code pb.Code) error {
	return refuse(code, "the endpoint has no settings of this client: send them on the telemetry stream first")
}

func (s *service) Heartbeat(ctx context.Context, q *pb.HeartbeatRequest) (*pb.HeartbeatResponse, error) {
	return &pb.HeartbeatResponse{Status: statusOf(s.serve(ctx, func(_ context.Context, session *proxy.Session) error {
		session.WarnIfUnchecked()
		switch {
		case s.policy.NeedSettings:
			return checkSender(session, q.Group)
		case q.ClientType == pb.ClientType_LITE_PUSH_CONSUMER && session.Role() == proxy.Undeclared:
			session.Declare(proxy.LitePushConsumer) // after a restart of the endpoint, Go's settings take minutes
			return checkGroup(q.Group)
		case isConsumer(q.ClientType):
			return checkGroup(q.Group)
		}
		return checkClientType(q.ClientType)
	}))}, nil
}

func isConsumer(kind pb.ClientType) bool {
	return kind == pb.ClientType_PUSH_CONSUMER || kind == pb.ClientType_SIMPLE_CONSUMER || consumerRole(kind).IsLite()
}

func consumerRole(kind pb.ClientType) proxy.Role {
	switch kind {
	case pb.ClientType_LITE_PUSH_CONSUMER:
		return proxy.LitePushConsumer
	case pb.ClientType_LITE_SIMPLE_CONSUMER:
		return proxy.LiteSimpleConsumer
	}
	return proxy.Consumer
}

func (s *service) NotifyClientTermination(ctx context.Context, q *pb.NotifyClientTerminationRequest) (*pb.NotifyClientTerminationResponse, error) {
	return &pb.NotifyClientTerminationResponse{Status: statusOf(s.serve(ctx, func(_ context.Context, session *proxy.Session) (err error) {
		if s.policy.NeedSettings {
			err = checkSender(session, q.Group)
		}
		return cmp.Or(err, session.Terminate())
	}))}, nil
}
