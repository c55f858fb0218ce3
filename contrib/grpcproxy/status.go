package grpcproxy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/pocketmq/pocketmq/contrib/grpcproxy/internal/proxy"
	"github.com/pocketmq/pocketmq/internal/text/advice"
	"github.com/pocketmq/pocketmq/internal/text/truncate"
	"github.com/pocketmq/pocketmq/protocol"
)

const maxStatusText = 2048

// refusal is an error with its status code.
type refusal struct {
	code pb.Code
	text string
}

func (r *refusal) Error() string { return r.text }

func refuse(code pb.Code, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// statusOf returns the status of a response. Failures travel in it, with the gRPC status OK.
func statusOf(err error) *pb.Status {
	if err == nil {
		return &pb.Status{Code: pb.Code_OK, Message: "OK"}
	}
	return &pb.Status{Code: codeOf(err), Message: strings.ToValidUTF8(truncate.To(advice.ReplaceGoNames(err.Error()), maxStatusText), "?")}
}

func codeOf(err error) pb.Code {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code
	}
	for _, c := range [...]struct {
		is   error
		code pb.Code
	}{
		{protocol.ErrAccessDenied, pb.Code_UNAUTHORIZED},
		{protocol.ErrInvalidReceipt, pb.Code_INVALID_RECEIPT_HANDLE},
		{proxy.ErrMessageType, pb.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE},
		{proxy.ErrLiteGroup, pb.Code_ILLEGAL_CONSUMER_GROUP},
		{proxy.ErrLiteParent, pb.Code_ILLEGAL_TOPIC},
		{&protocol.Error{Code: protocol.LightQueueQuotaExceeded}, pb.Code_LITE_TOPIC_QUOTA_EXCEEDED},
		{&protocol.Error{Code: protocol.LiteQuotaExceeded}, pb.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED},
		{proxy.ErrTransaction, pb.Code_INVALID_TRANSACTION_ID},
		{protocol.ErrFlushDiskTimeout, pb.Code_MASTER_PERSISTENCE_TIMEOUT},
		{protocol.ErrFlushSlaveTimeout, pb.Code_SLAVE_PERSISTENCE_TIMEOUT},
		{protocol.ErrSlaveNotAvailable, pb.Code_HA_NOT_AVAILABLE},
		{protocol.ErrNotEnoughReplicas, pb.Code_HA_NOT_AVAILABLE},
		{protocol.ErrMessageTooLarge, pb.Code_MESSAGE_BODY_TOO_LARGE},
		{protocol.ErrNoPermission, pb.Code_FORBIDDEN},
		{proxy.ErrNoRoom, pb.Code_TOO_MANY_REQUESTS},
		{protocol.ErrBrokerBusy, pb.Code_TOO_MANY_REQUESTS},
		{protocol.ErrNotSupported, pb.Code_NOT_IMPLEMENTED},
		{&protocol.Error{Code: protocol.TopicNotExist}, pb.Code_TOPIC_NOT_FOUND},
		{&protocol.Error{Code: protocol.SubscriptionGroupNotExist}, pb.Code_CONSUMER_GROUP_NOT_FOUND},
		{&protocol.Error{Code: protocol.SubscriptionParseFailed}, pb.Code_ILLEGAL_FILTER_EXPRESSION},
		{protocol.ErrIllegalMessage, pb.Code_BAD_REQUEST},
		{protocol.ErrIllegalName, pb.Code_BAD_REQUEST},
		{protocol.ErrTimeout, pb.Code_PROXY_TIMEOUT},
		{context.DeadlineExceeded, pb.Code_PROXY_TIMEOUT},
		{protocol.ErrUnreachable, pb.Code_INTERNAL_SERVER_ERROR},
		{protocol.ErrNoRoute, pb.Code_FORBIDDEN}, // no writable queue
	} {
		if errors.Is(err, c.is) {
			return c.code
		}
	}
	return pb.Code_INTERNAL_SERVER_ERROR
}

// merged returns the outer status of a response with one more entry. As at Apache's proxy, its
// text has the code's name, because the SDKs show only this status.
func merged(outer, entry *pb.Status) *pb.Status {
	switch {
	case outer == nil && entry.Code == pb.Code_OK:
		return entry
	case outer == nil:
		return &pb.Status{Code: entry.Code, Message: entry.Code.String() + ": " + entry.Message}
	case outer.Code == entry.Code:
		return outer
	}
	return &pb.Status{Code: pb.Code_MULTIPLE_RESULTS, Message: "MULTIPLE_RESULTS: the entries have different results"}
}
