package grpcproxy

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pocketmq/pocketmq/protocol"
)

// retryPolicy returns a group's policy in a form that the SDK follows. With the policy as it
// is, Node and Python would use up a message's attempts within seconds.
func (s *service) retryPolicy(group protocol.GroupConfig, sdk *pb.UA) *pb.RetryPolicy {
	attempts := int32(min(max(group.RetryMaxTimes, 0), math.MaxInt32-1) + 1)
	policy := cmp.Or(group.RetryPolicy, new(protocol.RetryPolicy))
	var delays []int64 // in milliseconds; empty if e applies
	e := *cmp.Or(policy.Exponential, new(protocol.DefaultExponentialRetry()))
	switch {
	case policy.Type == protocol.RetryExponential:
	case policy.Customized != nil:
		delays = slices.Clone(policy.Customized.Next)
	default:
		for _, d := range s.retryDelays {
			delays = append(delays, min(d, maxInvisible).Milliseconds())
		}
	}
	switch {
	case s.policy.IgnoreSDKFaults:
	case sdk.GetLanguage() == pb.Language_PYTHON: // it follows only a list, and cuts to whole seconds
		if len(delays) == 0 {
			delays = delaysOf(e)
		}
		for i, ms := range delays {
			delays[i] = max((ms+999)/1000, 1) * 1000
		}
	case readsSecondsAsMilliseconds(sdk): // it also ignores a list, and then the attempts
		if len(delays) > 0 {
			e, delays = exponentialOf(delays), nil
		}
		e.Initial, e.Max = e.Initial*1000, e.Max*1000
	}
	if len(delays) == 0 {
		return exponential(attempts, e)
	}
	backoff := new(pb.CustomizedBackoff)
	for _, ms := range delays {
		backoff.Next = append(backoff.Next, milliseconds(ms))
	}
	return &pb.RetryPolicy{MaxAttempts: attempts, Strategy: &pb.RetryPolicy_CustomizedBackoff{CustomizedBackoff: backoff}}
}

// readsSecondsAsMilliseconds reports whether the SDK is Node's, up to version 1.0.8.
func readsSecondsAsMilliseconds(sdk *pb.UA) bool {
	v := make([]int, 3)
	_, err := fmt.Sscanf(sdk.GetVersion(), "%d.%d.%d", &v[0], &v[1], &v[2])
	return sdk.GetLanguage() == pb.Language_NODE_JS && err == nil && slices.Compare(v, []int{1, 0, 8}) <= 0
}

// delaysOf lists the delays of e until they stop growing.
func delaysOf(e protocol.ExponentialRetry) []int64 {
	delays := []int64{e.Initial}
	for ms := e.Initial; ms > 0 && ms < e.Max && e.Multiplier > 1; delays = append(delays, ms) {
		ms = min(ms*e.Multiplier, e.Max)
	}
	return delays
}

// exponentialOf returns the back-off that begins with the first delay and has reached the
// longest by the time that the list has.
func exponentialOf(delays []int64) protocol.ExponentialRetry {
	e := protocol.ExponentialRetry{Initial: max(delays[0], 1), Max: max(slices.Max(delays), 1), Multiplier: 1}
	if steps := slices.Index(delays, e.Max); steps > 0 {
		const rounding = 1e-9
		e.Multiplier = int64(math.Ceil(math.Pow(float64(e.Max)/float64(e.Initial), 1/float64(steps)) - rounding))
	}
	return e
}

func exponential(attempts int32, e protocol.ExponentialRetry) *pb.RetryPolicy {
	return &pb.RetryPolicy{MaxAttempts: attempts, Strategy: &pb.RetryPolicy_ExponentialBackoff{ExponentialBackoff: &pb.ExponentialBackoff{
		Initial: milliseconds(e.Initial), Max: milliseconds(e.Max), Multiplier: float32(e.Multiplier),
	}}}
}

func milliseconds(ms int64) *durationpb.Duration {
	return durationpb.New(time.Duration(ms) * time.Millisecond)
}
