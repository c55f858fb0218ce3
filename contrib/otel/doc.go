// Package otel traces sends and handlers with OpenTelemetry. The trace context travels in
// message properties, by default as W3C traceparent, tracestate and baggage.
//
//	t := otel.New(otel.Config{})
//	producerConfig.Interceptors = []pocketmq.SendInterceptor{t.Send}
//	consumerConfig.Interceptors = []pocketmq.ConsumeInterceptor{t.Consume}
//
// Applications need this package only if they use OpenTelemetry.
//
// Span names and attributes follow OpenTelemetry's conventions for messaging.
package otel
