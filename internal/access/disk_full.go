package access

import (
	"strings"

	"github.com/pocketmq/pocketmq/internal/rocketmq/remark"
	"github.com/pocketmq/pocketmq/protocol"
)

// Redact returns the error of a request as the caller may see it. A full broker's explanation
// names its directory, and the topics and groups of other accounts, so only an administrator gets it.
// A nil Caller gets every error unchanged.
func (c *Caller) Redact(err error) error {
	if c == nil || err == nil || c.current().IsAdmin() {
		return err
	}
	response := protocol.AsError(err)
	before, explanation, isFull := strings.Cut(response.Remark, protocol.RemarkDiskFull+" ")
	_, afterBrokerName, _ := strings.Cut(explanation, " ")
	switch {
	case !isFull, strings.HasPrefix(afterBrokerName, remark.NoRoom):
		return err
	case strings.HasPrefix(afterBrokerName, remark.Oversized):
		explanation = "the broker " + remark.Oversized + ": send less at once, or have an admin give it more space"
	default:
		explanation = "the broker is full: try again later, or have an admin read the cause in its log or status"
	}
	return &protocol.Error{Code: response.Code, Remark: before + protocol.RemarkDiskFull + " " + explanation, Broker: response.Broker}
}
