package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/pocketmq/pocketmq/message"
	"github.com/pocketmq/pocketmq/protocol"
)

// RetryAfter wraps err so that the failed messages are redelivered after the delay of level. 1 is
// the first of Timings.DelayLevels, a level above the last means the last, and one below 1 is
// ignored. It returns nil for nil. Java: ConsumeConcurrentlyContext's delayLevelWhenNextConsume.
func RetryAfter(err error, level int) error {
	if err == nil {
		return nil
	}
	return &retryAfter{err: err, level: level}
}

// RetryIn wraps err so that the failed messages are redelivered after wait, which is clamped to
// the range from 1 ms to protocol.MaxRetryWait. It returns nil for nil.
func RetryIn(err error, wait time.Duration) error {
	if err == nil {
		return nil
	}
	return &retryAfter{err: err, wait: min(max(wait, time.Millisecond), protocol.MaxRetryWait)}
}

// DeadLetter wraps err so that the failed messages get no further attempt. nil
// stays nil. Java: delayLevelWhenNextConsume of -1.
func DeadLetter(err error) error {
	if err == nil {
		return nil
	}
	return &deadLetter{err: err}
}

// DeadLetterFirst is DeadLetter for the first failed message. The later ones count as not tried.
func DeadLetterFirst(err error) error {
	if err == nil {
		return nil
	}
	return &deadLetter{err: err, onlyFirst: true}
}

// Done reports that the first n messages of a call are consumed and the others failed with err.
// The others fail even if err is nil. Java: ConsumeConcurrentlyContext.setAckIndex(n - 1).
func Done(n int, err error) error { return &done{err, n} }

// EachMessage returns a handler that calls handle for each message until one fails, or nil for nil.
//
//go:noinline
func EachMessage(handle func(context.Context, *message.Ext) error) func(context.Context, []*message.Ext) error {
	if handle == nil {
		return nil
	}
	return func(ctx context.Context, msgs []*message.Ext) error {
		for i, m := range msgs {
			switch err := handle(ctx, m); {
			case err != nil && i > 0:
				return Done(i, err)
			case err != nil:
				return err
			}
		}
		return nil
	}
}

// IsEachMessage reports whether EachMessage has returned a handler. All such handlers share their
// code, as long as EachMessage is not inlined.
func IsEachMessage(handler func(context.Context, []*message.Ext) error) bool {
	sample := EachMessage(func(context.Context, *message.Ext) error { return nil })
	return reflect.ValueOf(handler).Pointer() == reflect.ValueOf(sample).Pointer()
}

type retryAfter struct {
	err   error
	level int
	wait  time.Duration // replaces level unless it is 0
}

func (e *retryAfter) Error() string {
	if e.wait > 0 {
		return fmt.Sprintf("%v (retry in %v)", e.err, e.wait)
	}
	return fmt.Sprintf("%v (retry at delay level %d)", e.err, e.level)
}
func (e *retryAfter) Unwrap() error { return e.err }

type deadLetter struct {
	err       error
	onlyFirst bool
}

func (e *deadLetter) Error() string { return fmt.Sprintf("%v (dead letter)", e.err) }
func (e *deadLetter) Unwrap() error { return e.err }

type done struct {
	err error // nil: none was given
	n   int
}

func (e *done) Error() string {
	switch {
	case e.n <= 0 && e.err == nil:
		return "the handler consumed no message"
	case e.n <= 0:
		return fmt.Sprint(e.err)
	case e.err == nil:
		return fmt.Sprintf("the messages after the first %d are not consumed", e.n)
	}
	return fmt.Sprintf("%v (after %d consumed messages)", e.err, e.n)
}
func (e *done) Unwrap() error { return e.err }

// verdict is what the error of a handler means for the messages of its call.
type verdict struct {
	done  int       // number of leading messages that are consumed
	level int       // requested for the others; 0 derives it from their attempts
	dead  bool      // the others become dead letters
	due   time.Time // of their retry; zero leaves it to level

	untried int // number of trailing messages that have not failed, and are redelivered at once

	unhandled bool // no handler got the messages, so a group without retry queues must not drop them
}

// wait returns the time until the retry that the handler has requested, or 0 without such a request.
func (v verdict) wait() time.Duration {
	if v.due.IsZero() {
		return 0
	}
	return max(time.Until(v.due), time.Millisecond)
}

// brokerLevel returns the delay level of a send-back. A wait is rounded up to a level, for brokers
// that know only those.
func (v verdict) brokerLevel(levels []time.Duration) int {
	switch wait := v.wait(); {
	case v.dead:
		return -1
	case wait > 0:
		if i := slices.IndexFunc(levels, func(d time.Duration) bool { return d >= wait }); i >= 0 {
			return i + 1
		}
		return len(levels)
	}
	return v.level
}

// isFinal reports whether a failed message that has had the given retries becomes a dead letter.
// After a send-back, the broker applies the same rule.
func (v verdict) isFinal(retries, limit int) bool { return v.dead || retries >= limit }

// retryAttr describes the delay of a send-back, for a record with the given retries.
func (v verdict) retryAttr(retries int) slog.Attr {
	if wait := v.wait(); wait > 0 {
		return slog.Duration("delay", wait.Round(time.Millisecond))
	}
	return slog.Int("delayLevel", delayLevel(v.level, retries))
}

// delayLevel returns the requested level, or for 0 the one that a broker chooses after retries.
func delayLevel(requested, retries int) int {
	const firstRetryLevel = 3
	return cmp.Or(requested, firstRetryLevel+retries)
}

// judge reads err for a call of n messages. The order in which DeadLetter,
// RetryAfter and Done are nested does not matter: Done(2, DeadLetter(err)) and
// DeadLetter(Done(2, err)) both mean two consumed messages and the others dead
// letters. DeadLetter outweighs RetryAfter and RetryIn, which are of one kind. So are DeadLetter
// and DeadLetterFirst. Of two of the same kind the outer one counts.
// A count outside of 0 to n is the nearest within.
func judge(err error, n int) verdict {
	if err == nil {
		return verdict{done: n}
	}
	var v verdict
	if d, ok := errors.AsType[*done](err); ok {
		v.done = min(max(d.n, 0), n)
	}
	var dead *deadLetter
	var after *retryAfter
	switch {
	case errors.As(err, &dead):
		v.dead = true
		if dead.onlyFirst {
			v.untried = max(n-v.done-1, 0)
		}
	case errors.As(err, &after):
		v.level = max(after.level, 0)
		if after.wait > 0 {
			v.due = time.Now().Add(after.wait).Round(0) // on the wall clock, which also counts a suspend
		}
	}
	return v
}

// reasonOf returns the text of a handler's error, without what this file's wrappers add.
func reasonOf(err error) string {
	for {
		switch e := err.(type) {
		case nil:
			return ""
		case *retryAfter:
			err = e.err
		case *deadLetter:
			err = e.err
		case *done:
			if err = e.err; err == nil {
				return e.Error()
			}
		default:
			return fmt.Sprintf("%.1024v", err) // also survives a nil pointer's Error method
		}
	}
}
