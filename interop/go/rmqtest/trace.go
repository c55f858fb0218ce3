package rmqtest

import (
	"sync"
	"sync/atomic"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"github.com/pocketmq/pocketmq"
)

// TraceTopic receives the traces of official clients. It always exists, with one queue.
const TraceTopic = "RMQ_SYS_TRACE_TOPIC"

// Trace returns the argument of producer.WithTrace and consumer.WithTrace for this package's
// clients. Traces go to [TraceTopic] in the client's cluster.
//
// With tracing, the official client refuses asynchronous and oneway sends. It also starts one
// shared trace client, which runs until the process exits.
func Trace() *primitive.TraceConfig {
	return &primitive.TraceConfig{Access: primitive.Local, Resolver: &tracing}
}

// tracing makes the one client that sends the traces of a process usable for
// every cluster: the official client refuses to share it between different name
// servers, and finds no difference while all of them have one resolver.
var tracing traceResolver

type traceResolver struct {
	making sync.Mutex               // held while a client is made, and its trace part with it
	last   atomic.Pointer[[]string] // the name servers of the client made last
}

// during calls create, which makes a client of c.
func (r *traceResolver) during(c *pocketmq.Cluster, create func()) {
	r.making.Lock()
	defer r.making.Unlock()
	addrs := c.NameServerAddrs()
	r.last.Store(&addrs)
	create()
}

func (r *traceResolver) Resolve() []string {
	if addrs := r.last.Load(); addrs != nil {
		return append([]string(nil), *addrs...) // the official client sorts what it gets
	}
	return nil
}

func (r *traceResolver) Description() string {
	return "the name servers of a PocketMQ cluster, for traces"
}
