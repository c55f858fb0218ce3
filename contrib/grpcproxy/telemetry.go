package grpcproxy

import (
	"context"
	"errors"
	"io"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/rocketmq/lite"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

// Telemetry responds to a client's settings and forwards transaction checks and takeovers. Only this
// goroutine writes to the stream.
func (s *service) Telemetry(stream pb.MessagingService_TelemetryServer) error {
	defer s.calls.Add(-1)
	if s.calls.Add(1) > maxCalls {
		return streamError(errTooManyCalls())
	}
	ctx, cancel := s.untilClose(stream.Context())
	defer cancel()
	var checks *proxy.Stream
	if err := s.serve(ctx, func(ctx context.Context, session *proxy.Session) error {
		checks = session.OpenStream(ctx)
		return nil
	}); err != nil {
		return s.refuseStream(stream, err)
	}
	defer func() {
		if s.closing.Err() == nil {
			checks.Lost(context.WithoutCancel(ctx))
		}
	}()
	settings, failed := make(chan *pb.Settings), make(chan error, 1) // 1: the reader never blocks on it
	s.readers.Go(func() { failed <- readSettings(ctx, stream, settings) })
	for {
		reply := &pb.TelemetryCommand{Status: statusOf(nil)}
		select {
		case <-ctx.Done():
			return status.Error(codes.Unavailable, "the endpoint is closing")
		case <-checks.Ended():
			return nil
		case err := <-failed:
			return err
		case set := <-settings:
			if err := s.serve(ctx, func(ctx context.Context, session *proxy.Session) error { return s.complete(ctx, session, set) }); err != nil {
				return s.refuseStream(stream, err)
			}
			reply.Command = &pb.TelemetryCommand_Settings{Settings: set}
		case <-checks.Takeovers():
			name := checks.NextTakeover()
			if name == "" {
				continue
			}
			reply.Command = &pb.TelemetryCommand_NotifyUnsubscribeLiteCommand{NotifyUnsubscribeLiteCommand: &pb.NotifyUnsubscribeLiteCommand{LiteTopic: name}}
		case check := <-checks.Checks():
			m, err := checks.Decode(check)
			if err != nil {
				s.log.Warn("the message of a transaction check cannot be decoded", "topic", check.Topic, "err", err)
				continue
			}
			reply.Command = &pb.TelemetryCommand_RecoverOrphanedTransactionCommand{RecoverOrphanedTransactionCommand: &pb.RecoverOrphanedTransactionCommand{
				Message: s.messageOf(m, header(ctx, "x-mq-namespace")), TransactionId: check.TransactionID,
			}}
		}
		if err := stream.Send(reply); err != nil {
			return err
		}
	}
}

// readSettings returns when the stream ends. Other commands respond to requests that the
// endpoint never makes.
func readSettings(ctx context.Context, stream pb.MessagingService_TelemetryServer, settings chan<- *pb.Settings) error {
	for {
		command, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if set := command.GetSettings(); set != nil {
			select {
			case settings <- set:
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// untilClose returns a context that also ends when the server begins to close.
func (s *service) untilClose(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.closing, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// refuseStream also logs the cause, because some SDKs report only that the stream has ended.
func (s *service) refuseStream(stream pb.MessagingService_TelemetryServer, err error) error {
	s.log.Warn("the settings of a gRPC client are refused", "client", truncate.Name(header(stream.Context(), "x-mq-client-id")), "err", err)
	return streamError(err)
}

func streamError(err error) error {
	st, code := statusOf(err), codes.Unavailable
	switch {
	case st.Code == pb.Code_UNAUTHORIZED:
		code = codes.PermissionDenied
	case st.Code == pb.Code_TOO_MANY_REQUESTS:
		code = codes.ResourceExhausted
	case st.Code == pb.Code_NOT_IMPLEMENTED:
		code = codes.Unimplemented
	case st.Code < pb.Code_INTERNAL_ERROR:
		code = codes.InvalidArgument
	}
	return status.Errorf(code, "%s (%d): %s", st.Code, st.Code, st.Message)
}

// complete registers a client, and adds the server's part to its settings.
func (s *service) complete(ctx context.Context, session *proxy.Session, set *pb.Settings) error {
	if err := checkClientType(set.GetClientType()); err != nil {
		return err
	}
	set.Metric = &pb.Metric{}
	switch {
	case set.GetPublishing() != nil:
		return s.completeProducer(ctx, session, set)
	case set.GetSubscription() != nil:
		return s.completeConsumer(ctx, session, set)
	}
	return refuse(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "the settings have neither a publishing nor a subscription part")
}

func (s *service) completeProducer(ctx context.Context, session *proxy.Session, set *pb.Settings) error {
	publishing := set.GetPublishing()
	var topics []string
	for _, topic := range publishing.Topics {
		if err := checkTopic(topic); err != nil {
			return err
		}
		topics = append(topics, topic.Name)
	}
	// The endpoint checks types in any case. A client that does so too would refuse the first
	// message with a priority, and would take 30 s to see a changed type.
	publishing.MaxBodySize, publishing.ValidateMessageType = int32(s.maxBody), s.policy.RefuseMistakes
	set.BackoffPolicy = exponential(3, protocol.ExponentialRetry{Initial: 10, Max: 1000, Multiplier: 2})
	if err := session.Publish(ctx, topics...); err != nil {
		return err
	}
	session.Declare(proxy.Producer)
	return nil
}

func (s *service) completeConsumer(ctx context.Context, session *proxy.Session, set *pb.Settings) error {
	subscription := set.GetSubscription()
	if err := checkGroup(subscription.Group); err != nil {
		return err
	}
	if s.policy.NeedSettings && !isConsumer(set.GetClientType()) {
		return refuse(pb.Code_UNRECOGNIZED_CLIENT_TYPE, "the settings have a subscription, but the client type %v", set.GetClientType())
	}
	var subs []protocol.Subscription
	var topic string
	for _, entry := range subscription.Subscriptions {
		sub, err := subscriptionOf(entry.GetTopic(), entry.GetExpression())
		if err != nil {
			return err
		}
		subs, topic = append(subs, sub), sub.Topic
	}
	role := consumerRole(set.GetClientType())
	session.Declare(role) // before any call to a broker, as at Apache: an SDK may already be receiving
	session.WarnIfGroupIsMissing(ctx, subscription.Group.Name, topic)
	group, err := session.CheckBinding(ctx, subscription.Group.Name, topic, role.IsLite())
	if err != nil {
		return err
	}
	push := set.GetClientType() == pb.ClientType_PUSH_CONSUMER || role == proxy.LitePushConsumer
	if err := session.Subscribe(ctx, subscription.Group.Name, push, true, subs...); err != nil {
		return err
	}
	subscription.LiteSubscriptionQuota, subscription.MaxLiteTopicSize = new(int32(lite.GroupOf(group.Attributes).Limit())), new(int32(lite.MaxName))
	subscription.Fifo, subscription.ReceiveBatchSize = &group.ConsumeMessageOrderly, new(int32(protocol.MaxPopMessages))
	if push && !role.IsLite() && !group.ConsumeMessageOrderly {
		subscription.ReceiveBatchSize = new(int32(s.policy.PushBatch))
	}
	subscription.LongPollingTimeout = durationpb.New(s.policy.PushWait)
	set.BackoffPolicy = s.retryPolicy(group, set.UserAgent)
	return nil
}
