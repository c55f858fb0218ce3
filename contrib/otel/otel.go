package otel

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/pocketmq/pocketmq"
	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

const deliveryTime = "messaging.rocketmq.message.delivery_timestamp"

// Config configures a Tracer.
type Config struct {
	TracerProvider trace.TracerProvider          // nil = OpenTelemetry's global one
	Propagator     propagation.TextMapPropagator // nil = W3C trace context and baggage
}

// Tracer provides the interceptors. Safe for concurrent use.
type Tracer struct {
	tracer     trace.Tracer
	propagator propagation.TextMapPropagator
}

// New returns a Tracer.
func New(cfg Config) *Tracer {
	if cfg.TracerProvider == nil {
		cfg.TracerProvider = otel.GetTracerProvider()
	}
	if cfg.Propagator == nil {
		cfg.Propagator = propagation.NewCompositeTextMapPropagator(propagation.TraceContext{}, propagation.Baggage{})
	}
	return &Tracer{cfg.TracerProvider.Tracer("github.com/pocketmq/pocketmq/contrib/otel"), cfg.Propagator}
}

// Send is a pocketmq.SendInterceptor. It records one producer span per send and puts its
// context into each message. The parent is the span of ctx, or else the one that the
// first message already carries.
func (t *Tracer) Send(ctx context.Context, s pocketmq.SendInfo) (func(pocketmq.SendOutcome), error) {
	first := s.Messages[0]
	if !trace.SpanContextFromContext(ctx).IsValid() {
		ctx = t.propagator.Extract(ctx, propagation.MapCarrier(first.Properties))
	}
	name := "send " + first.Topic
	if first.Topic == "" {
		name = "send reply"
	}
	ctx, span := t.tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindProducer),
		trace.WithAttributes(attributes("send", s.ClientID, s.Namespace, first, len(s.Messages))...))
	if span.SpanContext().IsValid() {
		for _, m := range s.Messages {
			for _, field := range t.propagator.Fields() {
				delete(m.Properties, field) // of a forwarded message
			}
			t.propagator.Inject(ctx, propagation.MapCarrier(m.Properties))
		}
	}
	return func(o pocketmq.SendOutcome) {
		if r := o.Result; r != nil {
			span.SetAttributes(partition(r.Queue))
			if len(s.Messages) == 1 {
				span.SetAttributes(attribute.String("messaging.message.id", r.MsgID))
			}
		}
		fail(span, o.Err)
		span.End()
	}, nil
}

// Consume is a pocketmq.ConsumeInterceptor. It records one consumer span per Handler call,
// linked to the sends of its messages. The span of a single message is also a child of its
// send, so both are in one trace.
func (t *Tracer) Consume(ctx context.Context, c pocketmq.ConsumeInfo, next func(context.Context) error) error {
	first := c.Messages[0]
	attrs := append(attributes("process", c.ClientID, c.Namespace, &first.Message, len(c.Messages)),
		attribute.String("messaging.consumer.group.name", c.Group), partition(first.Queue))
	var links []trace.Link
	for _, m := range c.Messages {
		if link := trace.LinkFromContext(t.Extract(ctx, m)); link.SpanContext.IsRemote() {
			links = append(links, link)
		}
	}
	if len(c.Messages) == 1 {
		ctx = t.Extract(ctx, first)
		attrs = append(attrs, attribute.String("messaging.message.id", first.MsgID))
		if due, err := strconv.ParseInt(first.Property(message.PropTimerDeliverMs), 10, 64); err == nil {
			attrs = append(attrs, attribute.Int64(deliveryTime, due))
		}
	}
	ctx, span := t.tracer.Start(ctx, "process "+first.Topic, trace.WithSpanKind(trace.SpanKindConsumer),
		trace.WithAttributes(attrs...), trace.WithLinks(links...))
	returned := false
	defer func() {
		if !returned {
			span.SetAttributes(attribute.String("error.type", "panic"))
			span.SetStatus(codes.Error, "the handler panicked")
		}
		span.End()
	}()
	err := next(ctx)
	returned = true
	fail(span, err)
	return err
}

// Extract returns ctx with the trace context of m. Use it with consumers that have no
// Handler, such as PullConsumer.
func (t *Tracer) Extract(ctx context.Context, m *pocketmq.MessageExt) context.Context {
	return t.propagator.Extract(ctx, propagation.MapCarrier(m.Properties))
}

// attributes describes an operation on count messages, of which m is the first.
func attributes(operation, clientID, namespace string, m *pocketmq.Message, count int) []attribute.KeyValue {
	attrs := []attribute.KeyValue{
		attribute.String("messaging.system", "rocketmq"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.client.id", clientID),
		attribute.String("messaging.rocketmq.namespace", namespace),
	}
	if m.Topic != "" {
		attrs = append(attrs, attribute.String("messaging.destination.name", m.Topic))
	}
	if count > 1 {
		return append(attrs, attribute.Int("messaging.batch.message_count", count))
	}
	if m.Tag != "" {
		attrs = append(attrs, attribute.String("messaging.rocketmq.message.tag", m.Tag))
	}
	if len(m.Keys) > 0 {
		attrs = append(attrs, attribute.StringSlice("messaging.rocketmq.message.keys", m.Keys))
	}
	if m.ShardingKey != "" {
		attrs = append(attrs, attribute.String("messaging.rocketmq.message.group", m.ShardingKey))
	}
	switch {
	case !m.DeliverAt.IsZero():
		attrs = append(attrs, attribute.Int64(deliveryTime, m.DeliverAt.UnixMilli()))
	case m.Delay > 0:
		attrs = append(attrs, attribute.Int64(deliveryTime, time.Now().Add(m.Delay).UnixMilli()))
	case m.DelayLevel > 0:
		attrs = append(attrs, attribute.Int("messaging.rocketmq.message.delay_time_level", m.DelayLevel))
	}
	return append(attrs, attribute.Int("messaging.message.body.size", len(m.Body)))
}

func partition(q pocketmq.MessageQueue) attribute.KeyValue {
	return attribute.String("messaging.destination.partition.id", q.BrokerName+"/"+strconv.Itoa(q.QueueID))
}

func fail(span trace.Span, err error) {
	if err != nil {
		span.RecordError(err)
		span.SetAttributes(attribute.String("error.type", errorType(err)))
		span.SetStatus(codes.Error, err.Error())
	}
}

// errorType returns a broker's response code, or else the Go type of the innermost error.
func errorType(err error) string {
	if e, ok := errors.AsType[*protocol.Error](err); ok {
		return strconv.Itoa(int(e.Code))
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "timeout"
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err)
}
