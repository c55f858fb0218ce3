package proxy

import "time"

// Limits of Apache's proxy. Java: ProxyConfig.
const (
	ApacheMinInvisible = 10 * time.Second
	ApacheMinWait      = 5 * time.Second
	ApacheMaxWait      = 20 * time.Second
	ApacheMaxDelay     = 24 * time.Hour
)

// Policy is the behaviour of an endpoint in one mode.
type Policy struct {
	// Lenient serves the requests that only Apache's proxy refuses. It creates missing topics,
	// and lets a topic without a type accept every type.
	Lenient bool
	// AvoidSDKFaults shapes settings and responses so that known faults of the SDKs do no harm.
	AvoidSDKFaults bool
	// SeparateQueues limits a FIFO push consumer's receive to the queue of its assignment.
	SeparateQueues bool

	MinWait, MaxWait time.Duration // of a receive
	PushWait         time.Duration // that push consumers are told to use
}

// PolicyOf returns the policy of a mode.
func PolicyOf(strict bool) Policy {
	if strict {
		return Policy{MinWait: ApacheMinWait, MaxWait: ApacheMaxWait, PushWait: ApacheMaxWait}
	}
	// PushWait is short because the SDKs wait for their polls when they stop.
	return Policy{Lenient: true, AvoidSDKFaults: true, SeparateQueues: true, MaxWait: 5 * time.Minute, PushWait: 2 * time.Second}
}
