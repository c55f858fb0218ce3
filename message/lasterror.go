package message

import "strings"

// maxLastError is the length in bytes to which the text of a failure is cut.
const maxLastError = 1024

// LastError returns why PocketMQ's push consumer last failed on a retried message or a dead
// letter: the handler's error, cut to 1 KiB. It is "" for other messages, after a failure
// in an official client, and at RocketMQ's brokers.
func (e *Ext) LastError() string { return e.Property(PropLastError) }

// WithLastError returns a properties text in which PropLastError is reason, made fit for a
// property. It has none if reason is empty or the text would exceed MaxPropertiesLength.
func WithLastError(properties, reason string) string {
	text := AppendWithout(nil, properties, PropLastError)
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxLastError)], "?")
	reason = strings.NewReplacer("\x01", "?", "\x02", "?").Replace(reason)
	if reason != "" && len(text)+propertySize(PropLastError, reason) <= MaxPropertiesLength {
		text = AppendProperty(text, PropLastError, reason)
	}
	return string(text)
}
