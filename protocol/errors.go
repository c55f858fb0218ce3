package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pocketmq/pocketmq/message"
)

// Sentinel errors. Every library error that a caller may need to distinguish matches one
// of these with errors.Is. Package pocketmq re-exports them.
var (
	ErrClosed            = errors.New("closed")
	ErrNotStarted        = errors.New("not started")
	ErrInvalidConfig     = errors.New("invalid config")
	ErrNoRoute           = errors.New("no route")
	ErrNoPermission      = errors.New("no permission")
	ErrAccessDenied      = errors.New("access denied")
	ErrNotMaster         = errors.New("not the master")
	ErrNotEnoughReplicas = errors.New("not enough in-sync replicas")
	ErrBrokerBusy        = errors.New("broker busy")
	ErrTimeout           = errors.New("timeout")
	ErrUnreachable       = errors.New("unreachable")
	ErrUnknownOutcome    = errors.New("unknown outcome")
	ErrIllegalMessage    = message.ErrIllegalMessage
	ErrIllegalName       = message.ErrIllegalName
	ErrMessageTooLarge   = message.ErrMessageTooLarge
	ErrFlushDiskTimeout  = errors.New("stored, but not flushed to disk in time")
	ErrFlushSlaveTimeout = errors.New("stored, but not acknowledged by a slave in time")
	ErrSlaveNotAvailable = errors.New("stored, but no slave is available")
	ErrOffsetOutOfRange  = errors.New("offset out of range")
	ErrNotFound          = errors.New("not found")
	ErrFenced            = errors.New("store fenced")
	ErrDiskFull          = errors.New("disk full")
	ErrHandlersRunning   = errors.New("handlers still running")
	ErrDuplicateClient   = errors.New("duplicate client")
	ErrNotSupported      = errors.New("not supported")
	ErrIllegalOperation  = errors.New("illegal operation")
	ErrInvalidReceipt    = errors.New("invalid or expired receipt")
)

// Remark prefixes that refine a code, because there are fewer codes than sentinels.
const (
	RemarkDiskFull   = "[DISK_FULL]"
	RemarkFenced     = "[FENCED]"
	RemarkBodyTooBig = "[BODY_TOO_LARGE]"                    // with MessageIllegal
	RemarkBadName    = "[ILLEGAL_NAME]"                      // with InvalidParameter
	RemarkInSync     = "the in-sync replicas are not enough" // with SystemError: Java's PutMessageStatus.IN_SYNC_REPLICAS_NOT_ENOUGH
	RemarkRole       = "[NOT_MASTER]"                        // with ServiceNotAvailable: nothing is stored; with SlaveNotAvailable outside sends
	RemarkStarting   = "the broker is starting, try again"   // with SystemError: nothing is stored
	RemarkNoMessage  = "can not find message by the offset," // with SystemError, for ViewMessage; RocketMQ's text

	RemarkAccessDenied = "[ACCESS_DENIED]"                     // with NoPermission
	RemarkNoRequester  = "push reply message fail, channel of" // with SystemError, for SendReply; RocketMQ's text
)

// remarkInSyncJava is a RocketMQ broker's text for RemarkInSync.
// Java: SendMessageProcessor.handlePutMessageResult.
const remarkInSyncJava = "in-sync replicas not enough"

// diskFullJava reports whether a RocketMQ broker's ServiceNotAvailable is due to its disk.
// The remark is the same for every cause, but includes the used share of each volume.
// Java: SendMessageProcessor.diskUtil.
func diskFullJava(remark string) bool {
	const full = 0.85 // a full broker accepts sends again below it (diskSpaceCleanForciblyRatio)
	_, usage, _ := strings.Cut(remark, "disk is full [")
	usage, _, _ = strings.Cut(usage, "]")
	for field := range strings.FieldsSeq(strings.ReplaceAll(usage, ",", ".")) { // the JVM's locale picks the separator
		if used, err := strconv.ParseFloat(field, 64); err == nil && used >= full {
			return true
		}
	}
	return false
}

// accessDenied reports whether access control has refused the request, rather than the
// settings of a topic or group. RocketMQ 4 responds with the text of an exception.
// Java: AuthenticationException, AuthorizationException, AclException.
func (e *Error) accessDenied() bool {
	if e.Code == SystemError {
		return strings.HasPrefix(e.Remark, "org.apache.rocketmq.acl.common.AclException")
	}
	prefixes := [...]string{RemarkAccessDenied, "User:", "check signature failed", "username cannot be null", "Authentication failed", "Authorization failed"}
	return e.Code == NoPermission && slices.ContainsFunc(prefixes[:], func(p string) bool { return strings.HasPrefix(e.Remark, p) })
}

// Error is an unsuccessful response. On every transport, an error wraps an *Error if and
// only if a server responded with it.
type Error struct {
	Code   Code
	Remark string
	Broker string // name of the responding server
}

func (e *Error) Error() string {
	switch {
	case e.Broker == "":
		return fmt.Sprintf("%s (code %d)", e.Remark, e.Code)
	default:
		return fmt.Sprintf("%s: %s (code %d)", e.Broker, e.Remark, e.Code)
	}
}

// Is reports whether target is the sentinel of e's code, or an *Error with the
// same code. IllegalOperation also matches the more specific ErrIllegalOperation, and
// a refusal by access control ErrAccessDenied.
func (e *Error) Is(target error) bool {
	if t, ok := target.(*Error); ok {
		return t.Code == e.Code
	}
	matchesSpecific := target == ErrIllegalOperation && e.Code == IllegalOperation || target == ErrAccessDenied && e.accessDenied()
	return target == e.Sentinel() || matchesSpecific
}

// Sentinel returns the sentinel for e's code and remark, or nil.
func (e *Error) Sentinel() error {
	switch e.Code {
	case SystemError:
		switch {
		case strings.HasPrefix(e.Remark, RemarkNoMessage), strings.HasPrefix(e.Remark, RemarkNoRequester):
			return ErrNotFound
		case strings.HasPrefix(e.Remark, RemarkInSync), strings.HasPrefix(e.Remark, remarkInSyncJava):
			return ErrNotEnoughReplicas
		case strings.HasPrefix(e.Remark, RemarkStarting):
			return ErrNotMaster
		case strings.HasPrefix(strings.TrimPrefix(e.Remark, "SERVICE_NOT_AVAILABLE: "), RemarkDiskFull): // a metadata change or a send-back
			return ErrDiskFull
		case e.accessDenied():
			return ErrNoPermission
		}
	case NoMessage:
		return ErrInvalidReceipt
	case SystemBusy, FlowControl, PollingFull:
		return ErrBrokerBusy
	case RequestCodeNotSupported:
		return ErrNotSupported
	case FlushDiskTimeout:
		return ErrFlushDiskTimeout
	case SlaveNotAvailable:
		if strings.HasPrefix(e.Remark, RemarkRole) {
			return ErrNotMaster
		}
		return ErrSlaveNotAvailable
	case FlushSlaveTimeout:
		return ErrFlushSlaveTimeout
	case MessageIllegal:
		if strings.HasPrefix(e.Remark, RemarkBodyTooBig) {
			return ErrMessageTooLarge
		}
		return ErrIllegalMessage
	case ServiceNotAvailable:
		switch {
		case strings.HasPrefix(e.Remark, RemarkDiskFull), diskFullJava(e.Remark):
			return ErrDiskFull
		case strings.HasPrefix(e.Remark, RemarkFenced):
			return ErrFenced
		}
		return ErrNotMaster
	case GoAway:
		return ErrNotMaster
	case NoPermission:
		return ErrNoPermission
	case TopicNotExist:
		return ErrNoRoute
	case PullOffsetMoved:
		return ErrOffsetOutOfRange
	case QueryNotFound, SubscriptionGroupNotExist:
		return ErrNotFound
	case InvalidParameter:
		if strings.HasPrefix(e.Remark, RemarkBadName) {
			return ErrIllegalName
		}
		return ErrIllegalMessage
	case IllegalOperation:
		return ErrIllegalMessage
	}
	return nil
}

// Errorf returns an *Error with a formatted remark. The responding server sets Broker.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Remark: fmt.Sprintf(format, args...)}
}

// AsError returns the *Error in err's chain, or else a SystemError with err's text, so
// that every response has a code.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: SystemError, Remark: err.Error()}
}

// BadName converts a name validation error from package message to a response. It matches
// ErrIllegalName on every transport.
func BadName(err error) *Error {
	if e, ok := err.(interface{ Remark() string }); ok {
		err = errors.New(e.Remark()) // RocketMQ's wording
	}
	return Errorf(InvalidParameter, "%s %v", RemarkBadName, err)
}

// Tagged returns an error with exactly the given text that wraps each error in is.
func Tagged(text string, is ...error) error { return &tagged{text, is} }

type tagged struct {
	text string
	is   []error
}

func (e *tagged) Error() string   { return e.text }
func (e *tagged) Unwrap() []error { return e.is }
