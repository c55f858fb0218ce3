package pocketmq

import (
	"context"
	"slices"

	"github.com/pocketmq/pocketmq/internal/client/produce"
)

// SendInterceptor runs on the caller's goroutine, once for all attempts of a send. An
// error cancels the send and is returned to the caller. Otherwise done, unless it is nil,
// runs once with the outcome: before the call returns, or before SendAsync's callback.
type SendInterceptor func(ctx context.Context, s SendInfo) (done func(SendOutcome), err error)

// SendInfo describes a send to a SendInterceptor.
type SendInfo struct {
	Group, ClientID string
	// Messages are copies that the interceptor may change; Properties is never nil. The
	// bytes of Body are the caller's: replace it rather than change it, and do not read it
	// in done. There are several only in SendBatch. A reply has no Topic.
	Messages      []*Message
	Namespace     string // of the producer
	Transactional bool   // done runs after the local transaction and its decision
}

// SendOutcome is the outcome of a send. For a Request it covers only storing the message.
type SendOutcome struct {
	Result *SendResult // nil after a failure or a one-way send
	Err    error
	// The broker reports these with a Result. TraceOn is false if it has tracing disabled.
	Region  string
	TraceOn bool
}

// chainSend combines interceptors. It returns nil for none.
func chainSend(list []SendInterceptor, group, clientID, ns string) produce.Interceptor {
	if len(list) == 0 {
		return nil
	}
	return func(ctx context.Context, ms []*Message, transactional bool) (produce.Observer, error) {
		var dones []func(SendOutcome)
		observer := func(r *produce.Result, err error) {
			var o SendOutcome
			o.Result, o.Err = sendResult(r, err)
			if r != nil {
				o.Region, o.TraceOn = r.Region, r.TraceOn
				if transactional {
					o.Result.TransactionID, o.Result.TransactionState = r.MsgID, r.State
				}
			}
			for _, done := range slices.Backward(dones) {
				done(o)
			}
		}
		for _, intercept := range list {
			done, err := intercept(ctx, SendInfo{Group: group, ClientID: clientID, Messages: ms, Namespace: ns, Transactional: transactional})
			if err != nil {
				observer(nil, err)
				return nil, err
			}
			if done != nil {
				dones = append(dones, done)
			}
		}
		return observer, nil
	}
}

// ConsumeInterceptor wraps a Handler call. It calls next, possibly with another context,
// and returns next's error or one of its own, which counts as the Handler's. Returning nil
// without calling next marks the messages consumed.
type ConsumeInterceptor func(ctx context.Context, c ConsumeInfo, next func(context.Context) error) error

// ConsumeInfo describes a Handler call to a ConsumeInterceptor.
type ConsumeInfo struct {
	Group, ClientID string
	Messages        []*MessageExt // those that the Handler gets
	Namespace       string        // of the consumer
}

// intercepted returns the Handler inside its interceptors.
func (cfg *ConsumerConfig) intercepted(clientID func() string) func(context.Context, []*MessageExt) error {
	handler := cfg.Handler
	group := cfg.Group
	ns := cfg.Namespace
	for _, intercept := range slices.Backward(cfg.Interceptors) {
		inner := handler
		handler = func(ctx context.Context, msgs []*MessageExt) error {
			info := ConsumeInfo{Group: group, ClientID: clientID(), Messages: msgs, Namespace: ns}
			return intercept(ctx, info, func(ctx context.Context) error { return inner(ctx, msgs) })
		}
	}
	return handler
}
