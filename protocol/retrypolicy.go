package protocol

import "slices"

// Types of a RetryPolicy.
const (
	RetryCustomized  = "CUSTOMIZED"
	RetryExponential = "EXPONENTIAL"
)

// RetryPolicy is how long a gRPC push consumer waits before it retries a message, in the
// broker's file format. Times are in milliseconds. Java: GroupRetryPolicy.
type RetryPolicy struct {
	Type        string            `json:"type"`                             // selects one of the next two fields
	Customized  *CustomizedRetry  `json:"customizedRetryPolicy,omitempty"`  // nil = the delay levels
	Exponential *ExponentialRetry `json:"exponentialRetryPolicy,omitempty"` // nil = DefaultExponentialRetry
}

// CustomizedRetry lists the delay of each retry. Further retries use the last one.
type CustomizedRetry struct {
	Next []int64 `json:"next"`
}

// ExponentialRetry multiplies the delay at each retry, from Initial up to Max.
type ExponentialRetry struct {
	Initial    int64 `json:"initial"`
	Max        int64 `json:"max"`
	Multiplier int64 `json:"multiplier"`
}

// DefaultExponentialRetry returns RocketMQ's defaults: 5 s, doubling up to 2 h.
func DefaultExponentialRetry() ExponentialRetry { return ExponentialRetry{5000, 7_200_000, 2} }

// Clone returns a copy that shares no memory with p, or nil if p is the default policy.
func (p *RetryPolicy) Clone() *RetryPolicy {
	if p == nil || *p == (RetryPolicy{Type: RetryCustomized}) {
		return nil
	}
	own := *p
	if p.Customized != nil {
		own.Customized = &CustomizedRetry{slices.Clone(p.Customized.Next)}
	}
	if p.Exponential != nil {
		own.Exponential = new(*p.Exponential)
	}
	return &own
}
