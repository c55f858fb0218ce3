package proxy

import (
	"time"

	"github.com/pocketmq/pocketmq/protocol"
)

// Limits of Apache's proxy. Java: ProxyConfig.
const (
	ApacheMinInvisible = 10 * time.Second
	ApacheMinWait      = 5 * time.Second
	ApacheMaxWait      = 20 * time.Second
	ApacheMaxDelay     = 24 * time.Hour
)

// Policy is the behaviour of an endpoint in one mode. A true switch means that of Apache's proxy.
type Policy struct {
	MinWait, MaxWait time.Duration // of a receive
	PushWait         time.Duration // the poll time in the settings of push consumers
	PushBatch        int           // their batch size, unless they are FIFO or lite

	RefuseMistakes bool // see Session.Tolerates
	// NeedDeclarations passes transaction checks only for the topics of a producer's settings.
	NeedDeclarations bool
	// NeedSettings serves heartbeats, receives and terminations only after a client's settings.
	NeedSettings bool
	// IgnoreSDKFaults does not shape settings and responses around the known faults of the SDKs.
	IgnoreSDKFaults bool
	// ApacheFields drops empty properties instead of refusing them, and gives a received message the
	// fields that it has there.
	ApacheFields bool

	JoinQueues         bool // a FIFO push consumer receives from all queues, not only that of its assignment
	JumpHash           bool // selects the queue of a message group
	LeavingUsesAttempt bool // of the messages that a push consumer holds when it shuts down
	CheckExpiry        bool // of a handle before its acknowledgement, which a strict broker would accept
	EndOnce            bool // the first decision on a transaction succeeds, even if it is too late to count, and a repeated one fails
}

// PolicyOf returns the policy of an endpoint. One that is strict alone has Apache's limits, but
// its other rules only with strict brokers.
func PolicyOf(strict, strictBrokers bool) Policy {
	if !strict && !strictBrokers {
		return Policy{MaxWait: 5 * time.Minute, PushWait: 2 * time.Second, PushBatch: 256} // the SDKs wait for their polls when they stop
	}
	p := Policy{MinWait: ApacheMinWait, MaxWait: ApacheMaxWait, PushWait: ApacheMaxWait, PushBatch: protocol.MaxPopMessages,
		RefuseMistakes: true, IgnoreSDKFaults: true, JoinQueues: true}
	if strictBrokers {
		p.NeedDeclarations = true
		p.NeedSettings = true
		p.ApacheFields = true
		p.JumpHash = true
		p.LeavingUsesAttempt = true
		p.CheckExpiry = true
		p.EndOnce = true
	}
	return p
}
