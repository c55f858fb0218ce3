package protocol_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/pocketmq/pocketmq/protocol"
)

// all sentinels, so that a code is known not to match any other.
var all = []error{
	protocol.ErrClosed, protocol.ErrNotStarted, protocol.ErrInvalidConfig, protocol.ErrNoRoute, protocol.ErrNoPermission, protocol.ErrNotMaster, protocol.ErrNotEnoughReplicas, protocol.ErrBrokerBusy, protocol.ErrTimeout,
	protocol.ErrUnreachable, protocol.ErrUnknownOutcome, protocol.ErrIllegalMessage, protocol.ErrIllegalName, protocol.ErrMessageTooLarge, protocol.ErrFlushDiskTimeout,
	protocol.ErrFlushSlaveTimeout, protocol.ErrSlaveNotAvailable, protocol.ErrOffsetOutOfRange, protocol.ErrNotFound, protocol.ErrFenced, protocol.ErrDiskFull,
	protocol.ErrHandlersRunning, protocol.ErrDuplicateClient, protocol.ErrNotSupported, protocol.ErrInvalidReceipt,
}

func TestEveryCodeMatchesItsSentinelAndNoOther(t *testing.T) {
	for _, c := range []struct {
		code   protocol.Code
		remark string
		want   error
	}{
		{protocol.SystemError, "x", nil},
		{protocol.SystemError, protocol.RemarkNoMessage + " 7", protocol.ErrNotFound},
		{protocol.SystemError, protocol.RemarkInSync + ": x", protocol.ErrNotEnoughReplicas},
		{protocol.SystemError, "in-sync replicas not enough", protocol.ErrNotEnoughReplicas}, // RocketMQ's
		{protocol.SystemBusy, "x", protocol.ErrBrokerBusy},
		{protocol.PollingFull, "x", protocol.ErrBrokerBusy},
		{protocol.NoMessage, "x", protocol.ErrInvalidReceipt},
		{protocol.RequestCodeNotSupported, "x", protocol.ErrNotSupported},
		{protocol.FlushDiskTimeout, "x", protocol.ErrFlushDiskTimeout},
		{protocol.SlaveNotAvailable, "x", protocol.ErrSlaveNotAvailable},
		{protocol.SlaveNotAvailable, protocol.RemarkRole + " x", protocol.ErrNotMaster},
		{protocol.FlushSlaveTimeout, "x", protocol.ErrFlushSlaveTimeout},
		{protocol.MessageIllegal, "x", protocol.ErrIllegalMessage},
		{protocol.MessageIllegal, protocol.RemarkBodyTooBig + " x", protocol.ErrMessageTooLarge},
		{protocol.ServiceNotAvailable, "x", protocol.ErrNotMaster},
		{protocol.ServiceNotAvailable, protocol.RemarkRole + " x", protocol.ErrNotMaster},
		{protocol.ServiceNotAvailable, protocol.RemarkDiskFull + " x", protocol.ErrDiskFull},
		{protocol.ServiceNotAvailable, protocol.RemarkFenced + " x", protocol.ErrFenced},
		{protocol.ServiceNotAvailable, "the broker's disk is full [CL:  0.40 CQ:  0.93 INDEX:  0.40], messages are put to the slave", protocol.ErrDiskFull}, // RocketMQ's
		{protocol.ServiceNotAvailable, "the broker's disk is full [CL:  0,93 CQ:  0,40 INDEX:  0,40], messages are put to the slave", protocol.ErrDiskFull},
		{protocol.ServiceNotAvailable, "the broker's disk is full [CL:  0.40 CQ:  0.40 INDEX: -1.00], messages are put to the slave", protocol.ErrNotMaster},
		{protocol.GoAway, "please go away", protocol.ErrNotMaster},
		{protocol.FlowControl, "x", protocol.ErrBrokerBusy},
		{protocol.NoPermission, "x", protocol.ErrNoPermission},
		{protocol.TopicNotExist, "x", protocol.ErrNoRoute},
		{protocol.PullOffsetMoved, "x", protocol.ErrOffsetOutOfRange},
		{protocol.QueryNotFound, "x", protocol.ErrNotFound},
		{protocol.SubscriptionGroupNotExist, "x", protocol.ErrNotFound},
		{protocol.InvalidParameter, "x", protocol.ErrIllegalMessage},
		{protocol.InvalidParameter, protocol.RemarkBadName + " x", protocol.ErrIllegalName},
		{protocol.IllegalOperation, "x", protocol.ErrIllegalMessage},
		{9999, "x", nil},
	} {
		err := fmt.Errorf("wrapped: %w", &protocol.Error{Code: c.code, Remark: c.remark, Broker: "broker-a"})
		for _, s := range all {
			assert.Equal(t, s == c.want, errors.Is(err, s), "%d %q is %v", c.code, c.remark, s)
		}
		assert.Equal(t, c.code == protocol.IllegalOperation, errors.Is(err, protocol.ErrIllegalOperation), "%d", c.code)
		assert.ErrorIs(t, err, &protocol.Error{Code: c.code})
		assert.NotErrorIs(t, err, &protocol.Error{Code: c.code + 1})
	}
}

func TestErrorsThatAreNotResponsesGetACode(t *testing.T) {
	cause := errors.New("disk on fire")
	assert.Equal(t, &protocol.Error{Code: protocol.SystemError, Remark: "disk on fire"}, protocol.AsError(cause))
	e := protocol.Errorf(protocol.NoPermission, "topic %s", "T")
	assert.Same(t, e, protocol.AsError(fmt.Errorf("wrapped: %w", e)))
	assert.Equal(t, "topic T (code 16)", e.Error())
	e.Broker = "broker-a"
	assert.Equal(t, "broker-a: topic T (code 16)", e.Error())
}

func TestATaggedErrorMatchesWhatItsTextDoesNotName(t *testing.T) {
	answer := &protocol.Error{Code: protocol.NoPermission, Remark: "x"}
	err := protocol.Tagged("all is lost", protocol.ErrTimeout, answer)
	assert.EqualError(t, err, "all is lost")
	assert.ErrorIs(t, err, protocol.ErrTimeout)
	assert.ErrorIs(t, err, protocol.ErrNoPermission)
	assert.NotErrorIs(t, err, protocol.ErrClosed)
	var got *protocol.Error
	assert.ErrorAs(t, err, &got)
	assert.Same(t, answer, got)
}
