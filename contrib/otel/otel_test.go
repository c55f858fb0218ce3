package otel_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/contrib/otel"
	"github.com/pocketmq/pocketmq/mqtest"
	"github.com/pocketmq/pocketmq/protocol"
)

type setup struct {
	c        *pocketmq.Cluster
	p        *pocketmq.Producer
	tracer   *otel.Tracer
	provider *sdk.TracerProvider
	spans    *tracetest.SpanRecorder
}

func start(t *testing.T) setup {
	s := setup{c: mqtest.Run(t, pocketmq.ClusterConfig{Topics: map[string]int{"T": 1}}), spans: tracetest.NewSpanRecorder()}
	s.provider = sdk.NewTracerProvider(sdk.WithSpanProcessor(s.spans))
	s.tracer = otel.New(otel.Config{TracerProvider: s.provider})
	var err error
	s.p, err = s.c.StartProducer(t.Context(), pocketmq.ProducerConfig{Interceptors: []pocketmq.SendInterceptor{s.tracer.Send}})
	require.NoError(t, err)
	return s
}

func (s setup) consume(t *testing.T, handler func(context.Context, []*pocketmq.MessageExt) error) {
	_, err := s.c.StartConsumer(t.Context(), pocketmq.ConsumerConfig{
		Group: "g", Subscriptions: map[string]pocketmq.Filter{"T": {}}, From: pocketmq.FromFirstOffset, BatchSize: 8,
		Interceptors: []pocketmq.ConsumeInterceptor{s.tracer.Consume}, Handler: handler,
	})
	require.NoError(t, err)
	mqtest.WaitConsumed(t, s.c, "g")
}

func TestASendAndItsHandlerShareATrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		ctx, root := s.provider.Tracer("app").Start(t.Context(), "request")
		res, err := s.p.Send(ctx, &pocketmq.Message{Topic: "T", Body: []byte("x"), Properties: map[string]string{"tracestate": "stale=1"}})
		require.NoError(t, err)
		var inHandler trace.SpanContext
		s.consume(t, func(ctx context.Context, _ []*pocketmq.MessageExt) error {
			inHandler = trace.SpanContextFromContext(ctx)
			return pocketmq.DeadLetter(errors.New("declined"))
		})

		spans := s.spans.Ended()
		require.Len(t, spans, 2)
		send, process := spans[0], spans[1]
		assert.Equal(t, []string{"send T", "process T"}, []string{send.Name(), process.Name()})
		assert.Equal(t, root.SpanContext(), send.Parent())
		assert.Equal(t, send.SpanContext().WithRemote(true), process.Parent())
		assert.Equal(t, process.SpanContext(), inHandler)
		assert.Equal(t, sdk.Status{Code: codes.Error, Description: "declined (dead letter)"}, process.Status())
		for _, span := range spans {
			assert.Contains(t, span.Attributes(), attribute.String("messaging.message.id", res.MsgID))
		}
		want := "00-" + root.SpanContext().TraceID().String() + "-" + send.SpanContext().SpanID().String() + "-01"
		assert.Equal(t, map[string]string{"traceparent": want}, mqtest.Messages(t, s.c, "T")[0].Properties)
	})
}

func TestABatchIsLinkedToItsSends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		for range 2 {
			_, err := s.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x")})
			require.NoError(t, err)
		}
		mqtest.Publish(t, s.c, &pocketmq.Message{Topic: "T", Body: []byte("untraced")})
		s.consume(t, func(context.Context, []*pocketmq.MessageExt) error { return nil })

		spans := s.spans.Ended()
		require.Len(t, spans, 3)
		assert.False(t, spans[2].Parent().IsValid())
		assert.Contains(t, spans[2].Attributes(), attribute.Int("messaging.batch.message_count", 3))
		require.Len(t, spans[2].Links(), 2)
		for i, link := range spans[2].Links() {
			assert.Equal(t, spans[i].SpanContext().SpanID(), link.SpanContext.SpanID())
		}
	})
}

func TestAFailedSendIsAFailedSpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		_, err := s.p.Send(t.Context(), &pocketmq.Message{Topic: "T"})
		require.ErrorIs(t, err, pocketmq.ErrIllegalMessage)
		assert.Equal(t, sdk.Status{Code: codes.Error, Description: err.Error()}, s.spans.Ended()[0].Status())
	})
}

func TestSpansHaveTheRequiredAttributes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := start(t)
		p, err := s.c.StartProducer(t.Context(), pocketmq.ProducerConfig{Namespace: "dev", Interceptors: []pocketmq.SendInterceptor{s.tracer.Send}})
		require.NoError(t, err)
		due := time.Now().Add(time.Second)
		_, err = s.p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), ShardingKey: "k", DeliverAt: due})
		require.NoError(t, err)
		s.c.Inject(pocketmq.Fault{Code: protocol.CodeSendMessage, Err: protocol.Errorf(protocol.NoPermission, "refused")})
		_, err = p.Send(t.Context(), &pocketmq.Message{Topic: "T", Body: []byte("x"), DelayLevel: 2})
		require.Error(t, err)
		time.Sleep(time.Second)
		s.consume(t, func(context.Context, []*pocketmq.MessageExt) error { return pocketmq.DeadLetter(io.EOF) })

		const prefix = "messaging.rocketmq."
		timer := []attribute.KeyValue{attribute.String(prefix+"namespace", ""), attribute.String(prefix+"message.group", "k"), attribute.Int64(prefix+"message.delivery_timestamp", due.UnixMilli())}
		spans := s.spans.Ended()
		require.Len(t, spans, 3)
		assert.Subset(t, spans[0].Attributes(), timer)
		assert.Subset(t, spans[1].Attributes(), []attribute.KeyValue{attribute.String(prefix+"namespace", "dev"), attribute.Int(prefix+"message.delay_time_level", 2), attribute.String("error.type", "16")})
		assert.Subset(t, spans[2].Attributes(), append(timer, attribute.String("error.type", "*errors.errorString")))
	})
}
