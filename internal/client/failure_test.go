package client

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

func TestEveryFailureHasItsCausesAndEffect(t *testing.T) {
	response := func(code protocol.Code, remark string) error {
		return fmt.Errorf("call: %w", &protocol.Error{Code: code, Remark: remark})
	}
	const noEffect, mayHaveEffect = false, true
	var failingOver []string
	for name, c := range map[string]struct {
		err  error
		want Failure
	}{
		"success":              {nil, Failure{}},
		"no known master":      {ErrNoMaster, Failure{NoKnownMaster | Unreachable, noEffect, noResponse}},
		"refused connection":   {protocol.ErrUnreachable, Failure{Unreachable, noEffect, noResponse}},
		"lost connection":      {protocol.ErrUnknownOutcome, Failure{ResponseLost, mayHaveEffect, noResponse}},
		"lost, then refused":   {errors.Join(protocol.ErrUnknownOutcome, protocol.ErrUnreachable), Failure{ResponseLost | Unreachable, mayHaveEffect, noResponse}},
		"timeout":              {protocol.ErrTimeout, Failure{TimedOut, mayHaveEffect, noResponse}},
		"deadline":             {context.DeadlineExceeded, Failure{TimedOut, mayHaveEffect, noResponse}},
		"cancelled":            {context.Canceled, Failure{0, mayHaveEffect, noResponse}},
		"starting":             {response(protocol.SystemError, protocol.RemarkStarting), Failure{NotMaster, noEffect, brokerFault}},
		"stopping":             {response(protocol.GoAway, ""), Failure{NotMaster, noEffect, brokerFault}},
		"slave":                {response(protocol.ServiceNotAvailable, protocol.RemarkRole), Failure{NotMaster, noEffect, brokerFault}},
		"slave, no send":       {response(protocol.SlaveNotAvailable, protocol.RemarkRole), Failure{NotMaster, noEffect, finalRefusal}},
		"lease lost":           {response(protocol.ServiceNotAvailable, "no lease"), Failure{NotMaster, mayHaveEffect, brokerFault}},
		"too few replicas":     {response(protocol.SystemError, protocol.RemarkInSync), Failure{TooFewReplicas, noEffect, brokerFault}},
		"full":                 {response(protocol.ServiceNotAvailable, protocol.RemarkDiskFull), Failure{DiskFull, noEffect, brokerFault}},
		"full, send-back":      {response(protocol.SystemError, protocol.RemarkDiskFull), Failure{DiskFull, noEffect, brokerFault}},
		"fenced":               {response(protocol.ServiceNotAvailable, protocol.RemarkFenced), Failure{0, mayHaveEffect, brokerFault}},
		"internal error":       {response(protocol.SystemError, "broken"), Failure{0, mayHaveEffect, brokerFault}},
		"busy":                 {response(protocol.SystemBusy, ""), Failure{Overloaded, noEffect, brokerRefusal}},
		"flow control":         {response(protocol.FlowControl, ""), Failure{Overloaded, noEffect, finalRefusal}},
		"too many polls":       {response(protocol.PollingFull, ""), Failure{Overloaded, noEffect, finalRefusal}},
		"no topic":             {response(protocol.TopicNotExist, ""), Failure{NoRoute, noEffect, brokerRefusal}},
		"read-only":            {response(protocol.NoPermission, ""), Failure{0, noEffect, brokerRefusal}},
		"denied":               {response(protocol.NoPermission, protocol.RemarkAccessDenied), Failure{0, noEffect, finalRefusal}},
		"denied by RocketMQ 4": {response(protocol.SystemError, "org.apache.rocketmq.acl.common.AclException"), Failure{0, noEffect, finalRefusal}},
		"too large":            {response(protocol.MessageIllegal, protocol.RemarkBodyTooBig), Failure{0, noEffect, finalRefusal}},
		"expired receipt":      {response(protocol.NoMessage, ""), Failure{0, noEffect, finalRefusal}},
	} {
		got := Classify(c.err)
		assert.Equal(t, c.want, got, name)
		if got.FailingOver() {
			failingOver = append(failingOver, name)
		}
	}
	assert.ElementsMatch(t, []string{"no known master", "starting", "stopping", "slave", "slave, no send", "too few replicas"}, failingOver)
}
