package listen

import (
	"sync/atomic"
	"time"
)

// EvictRest is how long a connection must be idle before it can be closed to make room for a
// new one. A recently used connection is likely to be used again.
const EvictRest = time.Second

// Activity counts the calls and streams of a gRPC connection. Safe for concurrent use.
type Activity struct {
	opened  time.Time
	running atomic.Int64
	ended   atomic.Int64 // the end of the latest call, as the time since opened
}

// Tracked is a connection from Port.GRPC. The port may close it unless the calls on it are reported.
type Tracked interface{ Activity() *Activity }

// NewActivity returns the Activity of a connection that has just opened.
func NewActivity() *Activity { return &Activity{opened: time.Now()} }

// Begin reports a call. End must follow.
func (a *Activity) Begin() { a.running.Add(1) }

// End reports the end of a call.
func (a *Activity) End() {
	a.ended.Store(int64(time.Since(a.opened)))
	a.running.Add(-1)
}

// Idle returns for how long the connection has had no call.
func (a *Activity) Idle() time.Duration {
	if a.running.Load() > 0 {
		return 0
	}
	return time.Since(a.opened) - time.Duration(a.ended.Load())
}
