// Package msgtrace writes and reads RocketMQ's message traces: records of a message's
// producer and consumers, stored in a topic. mqadmin queryMsgTraceById reads them too.
//
//	t, err := msgtrace.New(plainProducer, msgtrace.Config{})
//	defer t.Shutdown(ctx)
//	producerConfig.Interceptors = []pocketmq.SendInterceptor{t.Send}
//	consumerConfig.Interceptors = []pocketmq.ConsumeInterceptor{t.Consume}
//
// Applications need this package only if they read traces with RocketMQ's tools or the console.
//
// Tracing is best effort and never delays or fails a message. One-way sends, failed sends,
// transaction checks and recalls are not traced.
package msgtrace
