package message

import "strings"

// maxLastError is the length in bytes to which the text of a failure is cut.
const maxLastError = 1024

// LastError returns the handler's last error for a retried message or a dead letter,
// truncated to 1 KiB. PocketMQ's push consumer records it. It is "" for other messages,
// after a failure in an official client, and with RocketMQ's brokers.
func (e *Ext) LastError() string { return e.Property(PropLastError) }

// WithLastError returns encoded properties with PropLastError set to a sanitized reason.
// It omits the property if reason is empty or the result would exceed MaxPropertiesLength.
func WithLastError(properties, reason string) string {
	text := AppendWithout(nil, properties, PropLastError)
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxLastError)], "?")
	reason = strings.NewReplacer("\x01", "?", "\x02", "?").Replace(reason)
	if reason != "" && len(text)+propertySize(PropLastError, reason) <= MaxPropertiesLength {
		text = AppendProperty(text, PropLastError, reason)
	}
	return string(text)
}
