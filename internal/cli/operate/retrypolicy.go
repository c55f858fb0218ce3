package operate

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/pocketmq/pocketmq"
)

// parseRetryPolicy reads the value of --retry-policy. The default policy is nil.
func parseRetryPolicy(text string) (*pocketmq.RetryPolicy, error) {
	list, exponential := strings.CutPrefix(strings.ToLower(strings.TrimSpace(text)), "exponential")
	policy, invalid := new(pocketmq.RetryPolicy), errors.New("want delays such as 1s,10s,1m, or exponential:1s,1m,2, or default")
	fields := strings.Fields(strings.ReplaceAll(strings.TrimPrefix(list, ":"), ",", " "))
	switch {
	case !exponential && list == "default":
		return nil, nil
	case exponential && list == "":
		return policy, nil
	case exponential && len(fields) == 3:
		policy.Multiplier, _ = strconv.Atoi(fields[2])
		fields = fields[:2]
		if policy.Multiplier < 1 {
			return nil, invalid
		}
	case exponential || len(fields) == 0:
		return nil, invalid
	}
	for _, field := range fields {
		d, err := time.ParseDuration(field)
		if err != nil || d <= 0 {
			return nil, invalid
		}
		policy.Delays = append(policy.Delays, d)
	}
	if exponential {
		policy.Initial = policy.Delays[0]
		policy.Max = policy.Delays[1]
		policy.Delays = nil
	}
	return policy, nil
}

// formatRetryPolicy is the inverse of parseRetryPolicy, with "" for nil.
func formatRetryPolicy(p *pocketmq.RetryPolicy) string {
	if p == nil {
		return ""
	}
	if p.Delays == nil {
		return fmt.Sprintf("exponential:%v,%v,%d", p.Initial, p.Max, p.Multiplier)
	}
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(p.Delays), "[]"), " ", ",")
}
