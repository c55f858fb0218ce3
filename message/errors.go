package message

import "errors"

// Sentinel errors. Match them with errors.Is. The errors that wrap them give the invalid
// value and the fix.
var (
	// ErrIllegalMessage reports a message that brokers reject. Causes include a reserved
	// or empty property, a control character, two kinds of delay, oversized properties and
	// a malformed batch. Java: ResponseCode.MESSAGE_ILLEGAL (13).
	ErrIllegalMessage = errors.New("illegal message")

	// ErrMessageTooLarge reports a body that exceeds the size limit. Java: also
	// ResponseCode.MESSAGE_ILLEGAL.
	ErrMessageTooLarge = errors.New("message too large")

	// ErrIllegalName reports an invalid topic or group name.
	ErrIllegalName = errors.New("illegal name")

	// ErrBadRecord reports a stored record or compressed body that cannot be decoded.
	ErrBadRecord = errors.New("bad record")

	// ErrBadID reports a malformed message ID.
	ErrBadID = errors.New("bad message id")
)

// refusal is an error whose whole text is fixed by the reference
// implementation, because clients and operators know it.
type refusal struct {
	text string
	kind error
}

func (r *refusal) Error() string { return r.text }
func (r *refusal) Unwrap() error { return r.kind }
